package keys

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/revocation"
)

// revoke writes the file as the directory's process does.
func revoke(t *testing.T, path, inst string) {
	t.Helper()
	data, err := revocation.Marshal([]member.Revoked{{Inst: inst, HW: id("b"), Name: "n", Address: loopback}})
	if err == nil {
		err = durable.WriteFile(path, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestRevokedFollowsTheFile: a list that becomes unreadable stays as it was; a server
// that starts with such a one does not open its ports.
func TestRevokedFollowsTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "revoked.json")
	log := slog.New(slog.DiscardHandler)
	b, err := openRevocations(path, log)
	if err != nil {
		t.Fatal(err)
	}
	revoke(t, path, id("a"))
	if err := b.read(); err != nil || b.list.Check(id("a")) == nil {
		t.Errorf("the list was written: %v", err)
	}
	if err := os.WriteFile(path, []byte(`{"version":1,"rev`), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 { // it is told as long as it lasts
		if err := b.read(); err == nil || !strings.Contains(err.Error(), "remove it") || b.list.Check(id("a")) == nil {
			t.Errorf("a damaged list: %v", err)
		}
	}
	if _, err := openRevocations(path, log); err == nil {
		t.Error("a server starts with a damaged list")
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := b.read(); err != nil || b.list.Check(id("a")) == nil {
		t.Errorf("the list is gone: %v; what is revoked stays", err)
	}
	revoke(t, path, id("c"))
	if err := b.read(); err != nil || b.list.Check(id("c")) == nil {
		t.Errorf("another list: %v", err)
	}
}
