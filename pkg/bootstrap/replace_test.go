package bootstrap

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/plan"
)

// graves are the former lives of servers, which etcd still knows, and what left
// etcd and Kubernetes.
type graves struct {
	buried      []*testServer
	departed    []string
	expelled    []string                 // instances whose rows were removed
	answersLost map[agent.LeaveStep]bool // what was done comes through, the answer does not
	pods        map[string][]plan.Pod    // on a node
}

// reborn gives a server that is off another life under the same name, address and
// hardware.
func (w *world) reborn(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.named(name)
	delete(w.servers, old.inst)
	w.graves.buried = append(w.graves.buried, old)
	i := int(old.address.As4()[3] / 2)
	w.add(name, i)
	s := w.named(name)
	delete(w.servers, s.inst)
	s.inst = fmt.Sprintf("%032x", 900+i)
	s.key += "-anew"
	s.state, _, _ = election.Settle(nil, election.FromSpec(w.cluster.Spec), s.state.Hardware, s.inst)
	w.servers[s.inst] = s
}

// etcdAnswers says whether the etcd of former lives runs, which gossip cannot see.
func (w *world) etcdAnswers(yes bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.graves.buried {
		s.running = yes
	}
}

// note writes into the list of what left.
func (w *world) note(text string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.graves.departed = append(w.graves.departed, text)
	return nil
}

// A server that was wiped waits for its name, and gets it back when an operator
// replaces its former life: any control plane, the first one too, and a worker.
func TestReplace(t *testing.T) {
	everyKind(t, func(t *testing.T, w *world, all []string, victim string) {
		others := slices.DeleteFunc(slices.Clone(all), func(n string) bool { return n == victim })
		operator := w.named(others[0]).server()
		replace := func(yes bool) (string, error) {
			told, err := operator.Replace(t.Context(), yes, victim)
			return strings.Join(told, "\n"), err
		}
		if _, err := replace(true); !errors.Is(err, agent.ErrRefused) || !strings.Contains(err.Error(), "is still reachable") {
			t.Fatalf("while it runs: %v", err)
		}
		w.powerOff(victim)
		w.reborn(victim)
		w.boot(victim)
		w.until(5*time.Minute, "the new one to wait for its name", func() error {
			if st := w.named(victim).agent().session.Board.Read(); !strings.Contains(st.Problem, "name is already in use") {
				return fmt.Errorf("it says %+v", st)
			}
			return nil
		})
		if victim[0] == 'c' {
			w.etcdAnswers(true)
			if _, err := replace(true); !errors.Is(err, agent.ErrRefused) || !strings.Contains(err.Error(), "etcd on "+victim) {
				t.Errorf("while its etcd answers, out of gossip's sight: %v", err)
			}
			w.etcdAnswers(false)
		}
		told, err := replace(false)
		if err != nil || !strings.Contains(told, "its Node and directory entry will be deleted") || strings.Contains(told, "remaining voters: 2") != (victim[0] == 'c') {
			t.Errorf("the plan: %v\n%s", err, told)
		}
		if len(w.graves.departed) > 0 {
			t.Fatalf("the plan did %q", w.graves.departed)
		}
		if _, err := replace(true); err != nil {
			t.Fatal(err)
		}
		want := []string{"node " + victim}
		if victim[0] == 'c' {
			want = []string{"etcd of " + victim, "node " + victim}
		}
		if diff := cmp.Diff(want, w.graves.departed); diff != "" {
			t.Errorf("what left (-want +got):\n%s", diff)
		}
		w.formed(5*time.Minute, all...)
		if planes, workers := w.roles(); planes != 3 || workers != 1 {
			t.Errorf("%d control planes and %d workers, expected 3 and 1", planes, workers)
		}
		if len(w.inits) != 1 {
			t.Errorf("kubeadm init ran on %q", w.inits)
		}
	})
}

// An operator's replacement takes the turn to join, as the one by itself does: nobody
// else changes etcd's members meanwhile.
func TestReplaceTakesTheTurn(t *testing.T) {
	inCluster(t, 3, 1, func(t *testing.T, w *world, _ []string) {
		w.powerOff("cp3")
		turn := func(inst string) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.holder = inst
		}
		turn(w.named("w1").inst)
		operator := w.named("cp1").server()
		_, err := operator.Replace(t.Context(), true, "cp3")
		if !errors.Is(err, agent.ErrNotReady) || !strings.HasPrefix(err.Error(), "w1 is joining, and only one etcd membership change can run at a time") {
			t.Errorf("while another joins: %v", err)
		}
		if got := w.departedNow(); len(got) > 0 {
			t.Errorf("%q left while another joins", got)
		}
		turn("")
		if _, err := operator.Replace(t.Context(), true, "cp3"); err != nil || w.holder != "" {
			t.Errorf("replaced: %v; the turn is with %q", err, w.holder)
		}
		if diff := cmp.Diff([]string{"etcd of cp3", "node cp3"}, w.departedNow()); diff != "" {
			t.Errorf("what left (-want +got)\n%s", diff)
		}
	})
}

// With another control plane off, etcd would lose its majority.
func TestReplaceKeepsEtcd(t *testing.T) {
	inCluster(t, 3, 1, func(t *testing.T, w *world, _ []string) {
		w.powerOff("cp2")
		w.powerOff("cp3")
		_, err := w.named("cp1").server().Replace(t.Context(), true, "cp3")
		if !errors.Is(err, agent.ErrRefused) || !strings.Contains(err.Error(), "1 healthy, 2 required); start cp2 first") {
			t.Errorf("%v, expected a refusal for etcd's sake", err)
		}
		if len(w.graves.departed) > 0 {
			t.Errorf("%q left", w.graves.departed)
		}
	})
}
