package screen

import (
	"fmt"
	"strings"
	"testing"
)

func TestScreen(t *testing.T) {
	for name, c := range map[string]struct {
		width func() int
		want  string
	}{
		"a log gets only the lines that stay": {nil, "first\nsecond\n"},
		"a terminal redraws the block": {func() int { return 6 }, "first\n" + "a\nb\n" +
			"\x1b[2A\x1b[J" + "too l…\n" +
			"\x1b[1A\x1b[J" + "second\n" + "too l…\n" +
			"\x1b[1A\x1b[J"},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			s := New(&out)
			s.width = c.width
			fmt.Fprintln(s, "first")
			s.Show("a\nb\n")
			s.Show("too long")
			fmt.Fprintln(s, "second")
			s.Show("")
			if out.String() != c.want {
				t.Errorf("wrote %q, want %q", out.String(), c.want)
			}
		})
	}
}
