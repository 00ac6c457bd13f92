package session

import (
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
)

// Two machines with one hardware id: the one that lives keeps its place.
func TestReplacesNobodyInSight(t *testing.T) {
	var x absences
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
		inst    string
		silent  time.Duration
		inSight bool
	}{
		{"a", 0, true},                 // it was away for a minute
		{"b", 14 * time.Minute, false}, // since the sixth
		{"c", 20 * time.Minute, false}, // never seen: since the agent began
	} {
		silent, inSight := x.Silence(c.inst, began.Add(20*time.Minute))
		if silent != c.silent || inSight != c.inSight {
			t.Errorf("%s: silent for %s, in sight %t; expected %s, %t", c.inst, silent, inSight, c.silent, c.inSight)
		}
	}
}
