package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/member"
)

// fakeLocalEndpoint is a server's hosts file and balancer. They persist across reboots.
type fakeLocalEndpoint struct {
	mu    sync.Mutex
	state localEndpointState
}

type localEndpointState struct {
	plan    localendpoint.Plan
	hosts   string
	balance bool
	applies int
	err     error
}

func (e *fakeLocalEndpoint) change(f func(*localEndpointState)) localEndpointState {
	e.mu.Lock()
	defer e.mu.Unlock()
	f(&e.state)
	return e.state
}

func (e *fakeLocalEndpoint) read() localEndpointState { return e.change(func(*localEndpointState) {}) }

func (e *fakeLocalEndpoint) Stored() []netip.Addr { return e.read().plan.ControlPlanes }

func (e *fakeLocalEndpoint) Resolves(p localendpoint.Plan) bool { return p.InHosts(e.read().hosts) }

func (e *fakeLocalEndpoint) Apply(_ context.Context, p localendpoint.Plan, balance bool) error {
	time.Sleep(300 * time.Millisecond)
	return e.change(func(s *localEndpointState) {
		if s.applies++; s.err == nil {
			s.plan, s.hosts, s.balance = p, p.Hosts(s.hosts), balance
		}
	}).err
}

func (e *fakeLocalEndpoint) Remove(context.Context) error {
	e.change(func(s *localEndpointState) { *s = localEndpointState{hosts: localendpoint.WithoutEntries(s.hosts)} })
	return nil
}

func inLocalWorld(t *testing.T, controlPlanes, workers int, test func(t *testing.T, w *world)) {
	inWorld(t, controlPlanes, workers, func(t *testing.T, w *world) {
		w.cluster.Spec.Network = cluster.Network{}
		w.cluster.Spec.Kubernetes.Endpoint = cluster.Endpoint{Address: "api.lab.internal:6443", Local: true}
		test(t, w)
	})
}

// resolves waits until the name leads to the given control planes on a server.
func (w *world) resolves(server string, controlPlanes ...string) {
	w.t.Helper()
	want := localendpoint.NewPlan("api.lab.internal", w.named(server).address, nil)
	for _, name := range controlPlanes {
		want.ControlPlanes = append(want.ControlPlanes, w.named(name).address)
	}
	w.until(30*time.Second, fmt.Sprintf("%s to list %v", server, controlPlanes), func() error {
		if s := w.named(server).localEndpoint.read(); !want.InHosts(s.hosts) || s.balance != (server[0] == 'w') {
			return fmt.Errorf("it has %+v", s)
		}
		return nil
	})
}

func TestLocalEndpointFollowsReplacements(t *testing.T) {
	inLocalWorld(t, 3, 2, func(t *testing.T, w *world) {
		planes := []string{"cp1", "cp2", "cp3"}
		for _, name := range w.form() {
			w.resolves(name, planes...)
		}
		ca := w.named("w1").agent().session.Fence.Decree().Leader.CAHash
		w.powerOff("w2")
		for _, next := range []string{"cp4", "cp5", "cp6"} {
			w.powerOff(planes[0])
			w.pass(time.Minute)
			w.resolves("w1", planes...) // a control plane that is off remains listed
			if _, err := w.named(planes[1]).server().Replace(t.Context(), true, planes[0]); err != nil {
				t.Fatal(err)
			}
			planes = planes[1:]
			w.resolves("w1", planes...)
			w.joiner(next, ca)
			w.boot(next)
			planes = append(planes, next)
			w.formed(10*time.Minute, planes...)
			for _, name := range append(slices.Clone(planes), "w1") {
				w.resolves(name, planes...)
			}
		}
		w.boot("w2")
		w.resolves("w2", planes...)
	})
}

func TestLocalEndpointKeepsListWithoutDirectory(t *testing.T) {
	inLocalWorld(t, 3, 1, func(t *testing.T, w *world) {
		all := w.form()
		w.resolves("w1", "cp1", "cp2", "cp3")
		for _, name := range all {
			w.powerOff(name)
		}
		w.named("w1").localEndpoint.change(func(s *localEndpointState) { s.hosts = "" })
		w.boot("w1")
		w.pass(time.Hour)
		w.resolves("w1", "cp1", "cp2", "cp3")
	})
}

func TestLocalEndpointIgnoresGossipClaims(t *testing.T) {
	inLocalWorld(t, 1, 2, func(t *testing.T, w *world) {
		w.form()
		w.resolves("w1", "cp1")
		before := w.named("w1").localEndpoint.read().applies
		w.named("w2").agent().session.SetFlags(func(f *Flags) { f.ControlPlane = true })
		w.pass(time.Hour)
		if s := w.named("w1").localEndpoint.read(); s.applies != before {
			t.Errorf("the plan was applied again: %+v", s)
		}
	})
}

func TestLocalEndpointPrecedesKubeadm(t *testing.T) {
	inLocalWorld(t, 1, 1, func(t *testing.T, w *world) {
		e := &w.named("w1").localEndpoint
		e.change(func(s *localEndpointState) { s.err = errors.New("/etc/hosts is read-only") })
		w.boot("cp1", "w1")
		w.formed(5*time.Minute, "cp1")
		w.pass(time.Minute)
		status := w.named("w1").agent().session.Board.Read()
		if _, joins := w.ledger(); len(joins) > 0 || status.Phase == member.Ready || status.Problem != "updating the local endpoint: /etc/hosts is read-only" {
			t.Errorf("joins %v, status %+v", joins, status)
		}
		e.change(func(s *localEndpointState) { s.err = nil })
		w.formed(5*time.Minute, "cp1", "w1")

		e.change(func(s *localEndpointState) { s.hosts = "127.0.0.1 localhost\n" })
		w.resolves("w1", "cp1")
	})
}

func TestLocalEndpointIsRemovedOnLeave(t *testing.T) {
	inLocalWorld(t, 3, 1, func(t *testing.T, w *world) {
		w.form()
		for _, name := range []string{"cp3", "w1"} {
			if _, err := w.named(name).server().Leaving(t.Context(), true, OrderLeave); err != nil {
				t.Fatal(err)
			}
			w.awaitLeft(name)
			w.resolves("cp1", "cp1", "cp2")
			if s := w.named(name).localEndpoint.read(); s.hosts != "" || s.balance {
				t.Errorf("%s still has %+v", name, s)
			}
		}
	})
}

func TestOtherEndpointsLeaveHostsAlone(t *testing.T) {
	inCluster(t, 1, 1, func(t *testing.T, w *world, all []string) {
		for _, name := range all {
			if s := w.named(name).localEndpoint.read(); s.applies > 0 {
				t.Errorf("%s has %+v", name, s)
			}
		}
	})
}
