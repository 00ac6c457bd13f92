package bootstrap

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/status"
	"github.com/mustermetal/muster/pkg/member"
)

// deleteNode is kubectl delete node.
func (w *world) deleteNode(name string) {
	s := w.named(name)
	w.mu.Lock()
	defer w.mu.Unlock()
	s.nodeDeleted = true
}

func (w *world) returnedOf(name string) []string {
	s := w.named(name)
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(s.returned)
}

func TestDeletedNodeComesBack(t *testing.T) {
	inCluster(t, 3, 1, func(t *testing.T, w *world, all []string) {
		for name, role := range map[string]string{"w1": "worker", "cp2": "control-plane"} {
			w.deleteNode(name)
			w.awaitStage(t, w.named(name), func(_ *world, s *testServer) bool { return s.agent().session.Board.Read().Waiting != "" })
			w.says(name, member.Waiting, "node "+name+" to be recreated after it was deleted; to remove a server permanently, run bootstrap leave on it")
			w.formed(10*time.Second, all...)
			if got := w.returnedOf(name); !slices.Equal(got, []string{name + " " + role}) {
				t.Errorf("%s came back as %q", name, got)
			}
		}
	})
}

// One control plane alone asks its own directory.
func TestDeletedNodeOfTheOnlyServerComesBack(t *testing.T) {
	inCluster(t, 1, 0, func(t *testing.T, w *world, _ []string) {
		w.deleteNode("cp1")
		w.pass(30 * time.Second)
		w.formed(time.Second, "cp1")
		if got := w.returnedOf("cp1"); len(got) != 1 {
			t.Errorf("cp1 came back %d times", len(got))
		}
	})
}

// A server that was taken out, or of which nobody can say whether it was, stays out.
func TestNodeOfRemovedServerStaysOut(t *testing.T) {
	inCluster(t, 1, 1, func(t *testing.T, w *world, _ []string) {
		w.powerOff("cp1")
		w.deleteNode("w1")
		w.pass(time.Minute)
		w.says("w1", member.Waiting, "a control plane to confirm that this server is still a member")
		w.boot("cp1")
		w.formed(time.Minute, "cp1", "w1")

		if _, err := (fakeDirectory{w.named("cp1")}).Remove(t.Context(), "w1", true); err != nil {
			t.Fatal(err)
		}
		w.deleteNode("w1")
		w.pass(10 * time.Minute)
		w.says("w1", member.Waiting, "an operator to reset this server, which was removed from the cluster; to rejoin")
		if got := w.returnedOf("w1"); len(got) != 1 {
			t.Errorf("w1 came back %d times, expected once, before it was removed", len(got))
		}
	})
}

// Whoever leaves has its node deleted, and does not come back for that.
func TestLeavingServerDoesNotComeBack(t *testing.T) {
	inCluster(t, 3, 1, func(t *testing.T, w *world, _ []string) {
		for _, name := range []string{"w1", "cp2"} {
			if _, err := w.named(name).server().Leaving(t.Context(), true, OrderLeave); err != nil {
				t.Fatal(err)
			}
			w.deleteNode(name)
			w.awaitLeft(name)
			w.pass(time.Minute)
			if got := w.returnedOf(name); len(got) > 0 {
				t.Errorf("%s came back", name)
			}
		}
	})
}

// A full etcd cannot even be told that a node is not Ready any more.
func TestStatusSaysThatEtcdIsFull(t *testing.T) {
	inCluster(t, 1, 0, func(t *testing.T, w *world, _ []string) {
		full := func(yes bool) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.named("cp1").etcdFull = yes
		}
		full(true)
		w.pass(20 * time.Second)
		w.says("cp1", member.Waiting, "free space in etcd: the database is full (alarm NOSPACE)")
		full(false)
		w.formed(5*time.Second, "cp1")
	})
}

// Nobody can run kubectl where etcd has no majority.
func TestStatusSaysWhomEtcdMisses(t *testing.T) {
	inCluster(t, 3, 0, func(t *testing.T, w *world, _ []string) {
		w.powerOff("cp2")
		unreachable := errors.New("the API server answered 500: etcdserver: request timed out")
		a := w.named("cp1").agent()
		if got, _ := a.status.Node.NotReady(t.Context(), unreachable); got != status.WaitingForAPI {
			t.Errorf("with two of three: %s", got)
		}
		w.powerOff("cp3")
		const want = "etcd quorum: 1 of 3 members responding, 2 required; power on cp2, cp3"
		if got, _ := a.status.Node.NotReady(t.Context(), unreachable); got != want {
			t.Errorf("with one of three: %s", got)
		}
	})
}
