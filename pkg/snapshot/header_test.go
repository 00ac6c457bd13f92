package snapshot

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEndlessInputIsNotASnapshot(t *testing.T) {
	if err := Unpack("/dev/zero", filepath.Join(t.TempDir(), "out"), Key{}); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, expected %v", err, ErrDamaged)
	}
	zero, err := os.Open("/dev/zero")
	if err != nil {
		t.Fatal(err)
	}
	defer zero.Close()
	for _, start := range []string{"", "-> X25519 ", "--- "} {
		if _, err := CheckHeader(io.MultiReader(strings.NewReader("age-encryption.org/v1\n"+start), zero)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: got %v, expected %v", start, err, ErrDamaged)
		}
	}
}
