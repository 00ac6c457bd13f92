package session

import (
	"strings"
	"testing"
	"unicode/utf8"
)

// What a row can hold of a long sentence is in the row.
func TestLongDetailIsCut(t *testing.T) {
	long := strings.Repeat("ä", 2000)
	if got := cut(long); len(got) > 1024 || !strings.HasPrefix(long, strings.TrimSuffix(got, "…")) || !utf8.ValidString(got) {
		t.Errorf("%d bytes: %q", len(got), got)
	}
	if got := cut("short"); got != "short" {
		t.Errorf("%q", got)
	}
}
