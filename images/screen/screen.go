// Package screen shows progress: lines that stay and, on a terminal, a block below them that
// is redrawn in place.
package screen

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Screen may be used from several goroutines.
type Screen struct {
	out   io.Writer
	width func() int // nil unless out is a terminal

	mu    sync.Mutex
	block string // as it was last drawn
}

// New returns a screen that writes to out.
func New(out io.Writer) *Screen {
	s := &Screen{out: out}
	f, ok := out.(*os.File)
	if !ok || os.Getenv("TERM") == "dumb" {
		return s
	}
	if _, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS); err != nil {
		return s
	}
	s.width = func() int {
		size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
		if err != nil || size.Col == 0 {
			return 80
		}
		return int(size.Col)
	}
	return s
}

// Terminal reports whether Show draws anything.
func (s *Screen) Terminal() bool { return s.width != nil }

// Write writes whole lines above the block.
func (s *Screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := fmt.Fprint(s.out, s.erase(), string(p), s.block); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Show replaces the block. An empty one removes it.
func (s *Screen) Show(block string) {
	if !s.Terminal() {
		return
	}
	// A line that wraps would be erased only in part.
	var cut strings.Builder
	width := s.width()
	for line := range strings.Lines(block) {
		runes := []rune(strings.TrimRight(line, " \n"))
		if len(runes) > width {
			runes = append(runes[:width-1], '…')
		}
		cut.WriteString(string(runes) + "\n")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprint(s.out, s.erase(), cut.String())
	s.block = cut.String()
}

// erase moves the cursor to the start of the block and clears the screen from there.
func (s *Screen) erase() string {
	if s.block == "" {
		return ""
	}
	return fmt.Sprintf("\x1b[%dA\x1b[J", strings.Count(s.block, "\n"))
}
