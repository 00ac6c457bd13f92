package session

import (
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
)

// If two machines share a hardware ID, the one that is still reachable must not be replaced.
func TestAbsences(t *testing.T) {
	var x Absences
	began := time.Now()
	at := func(minutes int, insts ...string) {
		var peers []seam.Peer
		for _, inst := range insts {
			peers = append(peers, seam.Peer{Inst: inst})
		}
		x.Observe(peers, began.Add(time.Duration(minutes)*time.Minute))
	}
	at(0, "a")
	at(5, "a", "b")
	at(6, "a")
	at(7)
	at(8, "a")
	for _, c := range []struct {
		inst      string
		silent    time.Duration
		reachable bool
	}{
		{"a", 0, true},                 // was unreachable for one minute
		{"b", 14 * time.Minute, false}, // since minute 6
		{"c", 20 * time.Minute, false}, // never seen, so counted from the agent's start
	} {
		silent, reachable := x.Silence(c.inst, began.Add(20*time.Minute))
		if silent != c.silent || reachable != c.reachable {
			t.Errorf("%s: silent for %s, reachable %t; expected %s, %t", c.inst, silent, reachable, c.silent, c.reachable)
		}
	}
}
