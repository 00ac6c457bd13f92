package images

import (
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/mustermetal/muster/images/screen"
)

// cost estimates the work for a package, in bytes of source. The compiler also reads what
// the package depends on, and a program is linked.
func cost(size int64, deps int, program bool) int64 {
	const perImport, perLink = 100, 2000
	if program {
		return size + int64(deps)*perLink
	}
	return size + int64(deps)*perImport
}

// meter reads the package names that go build -v prints, and shows how much of the build
// is done: in place on a terminal, elsewhere at every tenth.
type meter struct {
	screen      *screen.Screen
	log         io.Writer // gets the other lines, so that package names do not bury an error
	work        map[string]int64
	start       time.Time
	total, done int64
	tenths      int64  // reported so far
	rest        string // of an incomplete line
}

func newMeter(s *screen.Screen, log io.Writer, work map[string]int64) *meter {
	m := &meter{screen: s, log: log, work: work, start: time.Now()}
	for _, cost := range work {
		m.total += cost
	}
	return m
}

func (m *meter) Write(p []byte) (int, error) {
	lines := strings.Split(m.rest+string(p), "\n")
	m.rest = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		cost, isPackage := m.work[line]
		m.done += cost
		if !isPackage {
			fmt.Fprintln(m.log, line)
		}
	}
	elapsed := time.Since(m.start)
	// The first seconds say little about the rest, and a short build needs no estimate.
	if m.done == 0 || elapsed < 5*time.Second {
		return len(p), nil
	}
	left := time.Duration(float64(elapsed) * float64(m.total-m.done) / float64(m.done))
	line := fmt.Sprintf("image: compiled %d%%, %s left\n", 100*m.done/m.total, roughly(left))
	if m.done == m.total { // a name is printed when the work on it begins
		line = "image: linking\n"
	}
	if m.screen.Terminal() {
		m.screen.Show(line)
	} else if tenths := 10 * m.done / m.total; tenths > m.tenths && tenths < 10 {
		m.tenths = tenths
		fmt.Fprint(m.screen, line)
	}
	return len(p), nil
}

func roughly(d time.Duration) string {
	if d > 90*time.Second {
		return fmt.Sprintf("about %.0f min", d.Minutes())
	}
	return fmt.Sprintf("about %.0f s", 10*max(1, math.Ceil(d.Seconds()/10)))
}
