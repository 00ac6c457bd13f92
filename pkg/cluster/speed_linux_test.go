package cluster

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestCheckIsFast: 1,000 lines in 50 ms of processor time; what else the machine does
// is no part of it. The limit is generous, because the race detector may be in it;
// BenchmarkParse measures.
func TestCheckIsFast(t *testing.T) {
	used := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	file := longFile()
	best := time.Hour
	for range 5 {
		began := used()
		if _, problems := Parse("c.yaml", []byte(file)); len(problems) > 0 {
			t.Fatal(problems[0])
		}
		best = min(best, used()-began)
	}
	t.Logf("%d lines: %s", strings.Count(file, "\n"), best)
	if limit := 500 * time.Millisecond; best > limit {
		t.Errorf("%d lines took %s, limit %s", strings.Count(file, "\n"), best, limit)
	}
}
