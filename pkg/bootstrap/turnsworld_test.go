package bootstrap

import (
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// turnsWorld is what the tests of turns add to a world.
type turnsWorld struct {
	calls     atomic.Int64 // between agents
	slow      atomic.Int64 // one call in so many takes longer than a survey waits; 0: none
	oldPlanes atomic.Bool  // control planes refuse to coordinate, as 6396cf5 does
	quiet     atomic.Bool  // gossip wakes nobody, which would cost n³ as n agents restart
	overlay   sync.Map     // name to the member.UpkeepStatus that the server shows
	faults    pathFaults

	// Under world.mu.
	atWork         map[string]member.Task
	allowed, atMax int // how many may be at work together (0: one), and how many were
}

func (t *turnsWorld) latency() time.Duration {
	if t.calls.Add(1); t.slow.Load() > 0 && rand.N(t.slow.Load()) == 0 {
		return 5 * time.Second
	}
	return time.Millisecond
}

func (t *turnsWorld) shown(s member.Status) member.Status {
	if u, found := t.overlay.Load(s.Name); found {
		s.Upkeep, _ = u.(member.UpkeepStatus)
	}
	return s
}

// begins fails the test unless a server may begin beside those at work. The caller holds w.mu.
func (w *world) begins(s *testServer, task member.Task) {
	t := &w.turns
	maps.DeleteFunc(t.atWork, func(name string, _ member.Task) bool { return w.named(name).journal[StepLeaving] != "" }) // it abandons its task
	for name, other := range t.atWork {
		if len(t.atWork) >= max(1, t.allowed) || other != task || name[0] == 'c' || s.name[0] == 'c' {
			w.t.Errorf("%s begins its %s while these are at work: %v", s.name, task, t.atWork)
			break
		}
	}
	if t.atWork == nil {
		t.atWork = map[string]member.Task{}
	}
	t.atWork[s.name] = task
	t.atMax = max(t.atMax, len(t.atWork))
}

func (f fakeUpkeep) SpaceNeeded() (string, int64) { return "/etc/kubernetes", 2 << 30 }

// CheckSpace finds one GiB on a disk under pressure.
func (f fakeUpkeep) CheckSpace(_ string, bytes int64) error {
	if f.get().diskPressure && bytes > 1<<30 {
		return errors.New("not enough disk space")
	}
	return nil
}
