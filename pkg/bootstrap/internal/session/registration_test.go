package session

import (
	"strings"
	"testing"
	"unicode/utf8"
)

// A long message is truncated to fit into a row, and remains valid UTF-8.
func TestLongDetailIsCut(t *testing.T) {
	long := strings.Repeat("ä", 2000)
	if got := truncateDetail(long); len(got) > 1024 || !strings.HasPrefix(long, strings.TrimSuffix(got, "…")) || !utf8.ValidString(got) {
		t.Errorf("%d bytes: %q", len(got), got)
	}
	if got := truncateDetail("short"); got != "short" {
		t.Errorf("%q", got)
	}
}
