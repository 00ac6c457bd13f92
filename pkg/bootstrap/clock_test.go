package bootstrap

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// TestClockSteps: clocks that jump by days in either direction, at any moment of
// the formation, grant nothing and hinder nothing.
func TestClockSteps(t *testing.T) {
	for seed := range uint64(20) {
		inWorld(t, 3, 2, func(t *testing.T, w *world) {
			dice := rand.New(rand.NewPCG(seed, 0))
			names := []string{"cp1", "cp2", "cp3", "w1", "w2"}
			w.boot(names...)
			for range 200 {
				w.pass(time.Duration(dice.Int64N(int64(400 * time.Millisecond))))
				s := w.named(names[dice.IntN(len(names))])
				s.skew.Store(dice.Int64N(int64(96*time.Hour)) - int64(48*time.Hour))
			}
			w.formed(10*time.Minute, names...)
			if inits, joins := w.ledger(); len(inits) != 1 || len(joins) != 4 {
				t.Errorf("seed %d: %v initialised, %v joined", seed, inits, joins)
			}
		})
	}
}

// TestWrongClockDoesNotLead: where peers decide, a server whose clock is away from
// the others' is not fit for GO, and another one leads, whatever NTP says.
func TestWrongClockDoesNotLead(t *testing.T) {
	for name, unsynced := range map[string]bool{"without NTP": true, "with NTP": false} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, 0, func(t *testing.T, w *world) {
				w.cluster.Spec.Time.Require, w.clockUnsynced = cluster.TimePeers, unsynced
				w.named("cp1").skew.Store(int64(time.Hour))
				w.boot("cp1", "cp2", "cp3")
				w.formed(30*time.Minute, "cp2", "cp3")
				w.named("cp1").skew.Store(0) // else it does not join
				w.formed(time.Minute, "cp1")
				if inits, _ := w.ledger(); len(inits) != 1 || inits[0] == "cp1" {
					t.Errorf("%v initialised, expected one whose clock is right", inits)
				}
			})
		})
	}
}

// A server whose clock is wrong does not join before it is right, and says so; it does
// not hold the turn to join meanwhile.
func TestWrongClockDoesNotJoin(t *testing.T) {
	for _, late := range []string{"cp3", "w1"} {
		inWorld(t, 3, 1, func(t *testing.T, w *world) {
			w.cluster.Spec.Time.Require, w.clockUnsynced = cluster.TimeAuto, true
			s := w.named(late)
			s.skew.Store(-int64(time.Hour))
			w.boot("cp1", "cp2", "cp3", "w1")
			others := slices.DeleteFunc([]string{"cp1", "cp2", "cp3", "w1"}, func(name string) bool { return name == late })
			w.formed(10*time.Minute, others...)
			st := s.agent().session.Board.Read()
			if !strings.Contains(st.Waiting, "this server's clock to be synchronised") || !strings.Contains(st.Problem, "the clock differs by 1h0m0s from the median of") {
				t.Errorf("%s: phase %s waits for %q, problem %q", late, st.Phase, st.Waiting, st.Problem)
			}
			s.skew.Store(0)
			w.formed(time.Minute, late)
		})
	}
}

// The server that makes up the quorum is also the one whose clock was missing: GO
// waits for a few round trips then, not for the next look at the clocks.
func TestClocksAreComparedWhenTheQuorumIsHere(t *testing.T) {
	inWorld(t, 3, 2, func(t *testing.T, w *world) {
		w.cluster.Spec.Time.Require, w.clockUnsynced = cluster.TimePeers, true
		w.boot("cp1", "cp2", "w1")
		w.pass(time.Minute + 300*time.Millisecond)
		w.says("cp1", member.RollCall, "4 of 5 votes needed, 3 present")
		w.boot("w2")
		began := time.Now()
		w.awaitStage(t, w.named("cp1"), func(_ *world, s *testServer) bool { return s.state.GoDecided() })
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("GO came %s after the fourth server, expected at most 0.1 s", took)
		}
	})
}

// A worker compares its clock with those of the control planes: a thousand workers do so
// at once where all were off for a year.
func TestWorkersAskControlPlanesForTheTime(t *testing.T) {
	inWorld(t, 1, 3, func(t *testing.T, w *world) {
		names := []string{"cp1", "w1", "w2", "w3"}
		w.certify(time.Hour, names...)
		w.boot(names...)
		w.formed(10*time.Minute, names...)
		w.named("w2").skew.Store(int64(10 * time.Minute))
		w.named("w3").skew.Store(int64(10 * time.Minute))
		before := w.seals.on["w1"].serving
		w.pass(59 * time.Minute)
		if c := w.status("w1").Certificates; !w.seals.on["w1"].serving.After(before) {
			t.Errorf("w1 has its former certificate, and says %+v", c)
		}
	})
}
