package faults

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Status of a hundred members, and with half of them off. All share the machine's cores, which
// real ones do not; so only the limit of three seconds is demanded, and the times are told.
func TestHundred(t *testing.T) {
	if !long() {
		t.Skip("a hundred servers are for RUNS=100 or more")
	}
	names := []string{"cp1"}
	for i := range 99 {
		names = append(names, fmt.Sprint("w", i+1))
	}
	r := begin(t, 3, 1, names...)
	r.ctx = t.Context()
	r.on(names[:3]...)
	r.formed(names[:3]...)
	r.plan.Join = r.sealedCA("cp1")
	for some := range slices.Chunk(names[3:], 8) {
		for _, name := range some {
			r.bootWith(name, r.plan)
		}
		for _, name := range some {
			r.until(name, "it is ready", func(s member.Status) bool { return s.Phase == member.Ready })
		}
	}
	for _, off := range [][]string{nil, names[50:]} {
		if off != nil {
			r.powerCut(off...)
		}
		var took []time.Duration
		for range 9 {
			r.pause(3 * time.Second) // until the checks are due again
			out, err := r.by["cp1"].Exec(r.ctx, "bash", "-c", `TIMEFORMAT=%R; { time bootstrap status > /run/status; } 2>&1; grep -c " silent " /run/status; true`)
			r.must(err)
			seconds, silent, _ := strings.Cut(strings.TrimSpace(out), "\n")
			d, err := time.ParseDuration(seconds + "s")
			if took = append(took, d); err != nil || silent != fmt.Sprint(len(off)) {
				t.Errorf("with %d off: %q", len(off), out)
			}
		}
		slices.Sort(took)
		if t.Logf("%d of 100 are off: status takes %v", len(off), took); took[len(took)/2] > 3*time.Second {
			t.Error("that is too long")
		}
	}
}
