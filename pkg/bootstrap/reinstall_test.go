package bootstrap

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/door"
)

// awaitProblem waits until a server says what it waits for.
func (w *world) awaitProblem(name, text string) {
	w.until(time.Minute, name+" to say "+text, func() error {
		if st := w.named(name).agent().session.Board.Read(); !strings.Contains(st.Problem, text) {
			return fmt.Errorf("it says %+v", st)
		}
		return nil
	})
}

// A server that was reinstalled gets its former place after ten minutes without
// anybody's order, not earlier: the first control plane, another, a worker.
func TestReplacesItself(t *testing.T) {
	everyKind(t, func(t *testing.T, w *world, all []string, name string) {
		w.powerOff(name)
		off := time.Now()
		w.reborn(name)
		w.boot(name)
		w.awaitProblem(name, "will be replaced automatically once it has been unreachable")
		w.pass(door.ReplaceAfter - time.Since(off) - 10*time.Second)
		if got := w.departedNow(); len(got) > 0 {
			t.Fatalf("%q left before its time", got)
		}
		w.formed(3*time.Minute, all...)
		took := time.Since(off)
		if took < door.ReplaceAfter || took > door.ReplaceAfter+time.Minute {
			t.Errorf("it is back after %s, expected soon after %s", took, door.ReplaceAfter)
		}
		want := []string{"node " + name}
		if name[0] == 'c' {
			want = []string{"etcd of " + name, "node " + name}
		}
		if diff := cmp.Diff(want, w.departedNow()); diff != "" {
			t.Errorf("what left (-want +got)\n%s", diff)
		}
		if planes, workers := w.roles(); planes != 3 || workers != 1 || w.holder != "" {
			t.Errorf("%d control planes and %d workers, expected 3 and 1; the turn to join is with %q", planes, workers, w.holder)
		}
	})
}

// While another member of etcd is off it waits and says for whom, and while the
// operator decides, for him.
func TestReplacesItselfLater(t *testing.T) {
	inCluster(t, 5, 0, func(t *testing.T, w *world, all []string) {
		w.powerOff("cp2")
		w.powerOff("cp3")
		w.reborn("cp2")
		w.boot("cp2")
		w.pass(door.ReplaceAfter)
		w.awaitProblem("cp2", "all other etcd members are healthy; waiting for cp3")
		w.pass(10 * time.Minute)
		if got := w.departedNow(); len(got) > 0 {
			t.Fatalf("%q left while cp3 is off", got)
		}
		w.boot("cp3")
		w.formed(2*time.Minute, all...)
	})
}
