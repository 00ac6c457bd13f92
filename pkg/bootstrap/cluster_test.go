package bootstrap

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/formation"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// quiet is a run that writes no journal.
func quiet(m Machine) *Agent {
	m.Log, m.Notify = slog.New(slog.DiscardHandler), func(string) {}
	if m.Now == nil {
		m.Now = time.Now
	}
	return New(m)
}

// inWorld runs a test in virtual time, with servers that are off.
func inWorld(t *testing.T, controlPlanes, workers int, test func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, controlPlanes, workers)
		defer w.shutdown()
		test(t, w)
	})
}

// inCluster is inWorld with all servers in a cluster.
func inCluster(t *testing.T, controlPlanes, workers int, test func(t *testing.T, w *world, all []string)) {
	t.Helper()
	inWorld(t, controlPlanes, workers, func(t *testing.T, w *world) {
		test(t, w, w.form())
	})
}

// everyKind is inCluster for each kind of server: the first control plane, another one, a
// worker.
func everyKind(t *testing.T, test func(t *testing.T, w *world, all []string, name string)) {
	for _, c := range []struct {
		who string
		is  func(w *world, name string) bool
	}{
		{"the first control plane", func(w *world, name string) bool { return name == w.inits[0] }},
		{"another control plane", func(w *world, name string) bool { return name[0] == 'c' && name != w.inits[0] }},
		{"a worker", func(_ *world, name string) bool { return name == "w1" }},
	} {
		t.Run(c.who, func(t *testing.T) {
			inCluster(t, 3, 1, func(t *testing.T, w *world, all []string) {
				test(t, w, all, all[slices.IndexFunc(all, func(n string) bool { return c.is(w, n) })])
			})
		})
	}
}

// form boots all servers and waits until they are a cluster.
func (w *world) form() (all []string) {
	w.t.Helper()
	for _, s := range w.servers {
		all = append(all, s.name)
	}
	slices.Sort(all) // control planes first
	w.boot(all...)
	w.formed(5*time.Minute, all...)
	return all
}

// boot powers servers on.
func (w *world) boot(names ...string) {
	for _, name := range names {
		w.powerOn(w.named(name))
	}
}

func (w *world) powerOn(s *testServer) {
	spec := w.cluster
	if s.expect > 0 {
		spec.Spec.Servers.Expect = s.expect
	}
	spec.Spec.Join.CA, spec.Spec.Join.Invitation = s.joinCA, s.invitation
	ctx, stop := context.WithCancel(context.Background())
	s.done, s.stop, s.health = make(chan error, 1), stop, make(chan bool, 16)
	w.start(s, s.follows(spec))
	go func() {
		err := s.agent().Run(ctx, w.watchStatus)
		for (errors.Is(err, formation.ErrSuperseded) || errors.Is(err, membership.ErrLeft) || errors.Is(err, rollout.ErrRevised)) && ctx.Err() == nil { // as systemd does
			if errors.Is(err, membership.ErrLeft) {
				w.mu.Lock()
				s.running, s.flags = false, Flags{}
				w.mu.Unlock()
				w.gossip()
			}
			w.start(s, s.follows(spec))
			err = s.agent().Run(ctx, w.watchStatus)
		}
		s.done <- err
	}()
}

// start begins a run of a server's agent.
func (w *world) start(s *testServer, spec cluster.Cluster) {
	w.mu.Lock()
	s.starts++
	w.mu.Unlock()
	trials := fakeTrials{fakeUpkeep{s}, spec, false}
	spec = trials.begin()
	if w.onStart != nil {
		w.onStart(s, spec)
	}
	m := Machine{
		Cluster: spec, Log: slog.New(slog.DiscardHandler), Notify: func(string) {}, Now: s.now,
		Metadata: s, Network: s, Firewall: fakeFirewall{s}, Host: s, Journal: s, Kubernetes: s, Authority: fakeAuthority{s}, Addons: fakeAddons{s}, Assigner: fakeAssigner{}, Directory: fakeDirectory{s}, Speaker: fakeSpeaker{s}, Link: fakeLink{s}, Health: s, Clock: s, Outward: &s.outside, Revisions: fakeRevisions{s, spec}, Encryption: fakeEncryption{s}, Upkeep: s.upkeep(), TPM: fakeTPM{s}, Allowlist: fakeAllowlist{s}, Doctor: &s.doctor,
		Settle: func(d device.Device) (Settled, error) {
			if s.settleFails > 0 {
				s.settleFails--
				return Settled{}, errors.New("the disk says no")
			}
			node, err := plan.MemberFor(w.cluster, d, netip.Addr{})
			eligible, _ := plan.Eligible(w.cluster.Spec.Servers.Eligible, d)
			return Settled{Self: Self{Inst: s.inst, HW: s.state.Hardware.HW, Node: node, Device: d, Eligible: eligible},
				State: s.state, Origin: election.Kept, Boot: "boot", Text: s.origin, Evidence: s.traces, Buried: s.buried}, err
		},
		Connect: func(_ context.Context, _ Self, server *Server) (Fabric, error) {
			if s.connectFails > 0 {
				s.connectFails--
				return Fabric{}, errors.New("the address is not on this server yet")
			}
			w.mu.Lock()
			s.connected.Store(server)
			s.running = true
			s.flags.Joining = spec.Spec.Join.CA != ""
			w.mu.Unlock()
			w.gossip()
			return Fabric{Gossip: s, Search: noSearch{}, Calls: fakeCalls{w, s}, Trust: s, Keys: &s.keys, State: s, Restore: fakeRestore{fakeUpkeep{s}},
				GoStands: func(epoch uint64) error {
					w.mu.Lock()
					defer w.mu.Unlock()
					s.stands, s.standsEpoch = true, epoch
					return nil
				},
				Run: func(ctx context.Context) error { <-ctx.Done(); return nil }}, nil
		},
	}
	m.LocalEndpoint = &s.localEndpoint
	if !s.released {
		m.Trials, m.HostTester = trials, fakeHostTester{s}
	}
	if w.shelf != nil {
		m.Program = fakeProgram{s}
	}
	if w.seals != nil {
		m.Certificates = fakeCertificates{s}
	}
	a := New(m)
	a.turns.Gate.Probes.Probe = gateProber{s}.Verify
	s.currentRun.Store(a)
}

// watchStatus asks a server for the status of all from its first moment on, as
// a person does.
func (w *world) watchStatus(ctx context.Context, s *Server) error {
	// Ever less often: all asking all is most of what these tests cost.
	for pause := 500 * time.Millisecond; session.Sleep(ctx, max(w.watchEvery, pause)) == nil; pause += pause / 4 {
		s.Servers(ctx)
		if err := s.Alive(); err != nil {
			return err
		}
	}
	return nil
}

// powerOff stops a server between two instructions of its own.
func (w *world) powerOff(name string) {
	s := w.named(name)
	w.mu.Lock()
	s.running, s.healthy, s.stands, s.addresses, s.flags = false, false, false, nil, Flags{}
	w.mu.Unlock()
	w.gossip()
	s.stop()
	if err := <-s.done; err != nil {
		w.t.Errorf("%s ended with %v", name, err)
	}
	s.stop = nil
}

func (w *world) shutdown() {
	for _, s := range w.servers {
		if s.stop != nil {
			w.powerOff(s.name)
		}
	}
}

// formed waits in virtual time until the named servers are ready, then stops all.
func (w *world) formed(limit time.Duration, names ...string) {
	w.t.Helper()
	deadline := time.Now().Add(limit)
	for {
		var waiting []string
		for _, name := range names {
			if s := w.named(name); s.agent() == nil || s.agent().session.Board.Read().Phase != member.Ready {
				waiting = append(waiting, name)
			}
		}
		if len(waiting) == 0 {
			synctest.Wait() // for what a node does beside becoming ready
			return
		}
		if time.Now().After(deadline) {
			for _, name := range names {
				st := w.named(name).agent().session.Board.Read()
				w.t.Logf("%s: %s waits for %q problem %q", name, st.Phase, st.Waiting, st.Problem)
			}
			w.t.Fatalf("after %s still waiting: %v", limit, waiting)
		}
		w.pass(100 * time.Millisecond)
	}
}

// until looks in virtual time until there is no error.
func (w *world) until(limit time.Duration, what string, look func() error) {
	w.t.Helper()
	for began := time.Now(); ; w.pass(100 * time.Millisecond) {
		w.mu.Lock()
		err := look()
		w.mu.Unlock()
		if err == nil {
			return
		}
		if time.Since(began) > limit {
			w.t.Fatalf("after %s still waiting for %s: %v", limit, what, err)
		}
	}
}
