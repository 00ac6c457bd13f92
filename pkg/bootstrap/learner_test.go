package bootstrap

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// A control plane dies for good while it joins: its learner makes room when its turn
// was taken over. It was not gone, after all: it comes back and joins anew.
func TestLearnerOfALostTurn(t *testing.T) {
	inWorld(t, 3, 0, func(t *testing.T, w *world) {
		w.boot("cp1", "cp2", "cp3")
		var dead *testServer
		w.until(5*time.Minute, "a learner", func() error {
			if dead = w.learner; dead == nil {
				return errors.New("there is none")
			}
			return nil
		})
		w.powerOff(dead.name)
		living := slices.DeleteFunc([]string{"cp1", "cp2", "cp3"}, func(n string) bool { return n == dead.name })
		w.pass(3 * time.Minute)
		w.mu.Lock()
		if w.learner != dead {
			t.Error("its learner left before its turn was over")
		}
		w.holder = "" // the directory takes the turn away; see its own tests
		w.mu.Unlock()
		w.formed(10*time.Minute, living...)
		if diff := cmp.Diff([]string{"learner of " + dead.name}, w.graves.departed); diff != "" {
			t.Errorf("what left (-want +got):\n%s", diff)
		}
		w.boot(dead.name)
		w.formed(10*time.Minute, "cp1", "cp2", "cp3")
		w.until(time.Minute, "three votes", func() error {
			if n := len(w.etcdVoters()); n != 3 || w.learner != nil {
				return fmt.Errorf("%d voters, learner %v", n, w.learner)
			}
			return nil
		})
	})
}

// That etcd knows no such member is asked before kubeadm runs, and counts only then: a
// kubeadm that outlived the agent may make one between question and answer.
func TestJoinThatOutlivedTheAgent(t *testing.T) {
	inWorld(t, 4, 0, func(t *testing.T, w *world) {
		w.boot("cp1", "cp2", "cp3")
		w.formed(5*time.Minute, "cp1", "cp2", "cp3")
		late := w.named("cp4")
		late.etcdData, late.outlived = true, true
		w.boot("cp4")
		w.until(2*time.Minute, "kubeadm to be waited for", func() error {
			if st := late.agent().session.Board.Read(); !strings.Contains(st.Problem, "permanently removed") {
				return fmt.Errorf("it says %+v", st)
			}
			return nil
		})
		w.mu.Lock()
		if w.learner != nil {
			t.Error("it was started over while its kubeadm ran")
		}
		late.outlived = false
		w.mu.Unlock()
		w.formed(2*time.Minute, "cp1", "cp2", "cp3", "cp4")
	})
}

// The etcd of the control plane that is asked is behind: it calls the last voter a
// learner, or has not heard of it. Neither takes a voter's etcd away.
func TestEtcdIsBehind(t *testing.T) {
	inCluster(t, 3, 0, func(t *testing.T, w *world, _ []string) {
		cp1, cp3 := w.named("cp1"), w.named("cp3")
		cp1.behind, cp1.knowsLearner = "cp3", true
		if err := cp1.agent().membership.Joins.DropLearners(t.Context(), member.Member{Name: "cp4", Address: netip.MustParseAddr("10.0.0.99")}); err != nil {
			t.Error(err)
		}
		cp1.knowsLearner = false
		for _, step := range []agent.LeaveStep{agent.LeaveEtcd, agent.LeaveEnd} {
			cp1.behind = "cp3"
			_, err := cp1.server().Leave(t.Context(), agent.Caller{Inst: cp3.inst}, agent.LeaveRequest{Step: step})
			if !errors.Is(err, agent.ErrNotReady) || !strings.Contains(err.Error(), "the local etcd member list is stale and does not include cp3 yet") {
				t.Errorf("%s: %v", step, err)
			}
		}
		if got := w.departedNow(); len(got) > 0 || len(w.etcdVoters()) != 3 {
			t.Errorf("%q left, %d voters", got, len(w.etcdVoters()))
		}
	})
}
