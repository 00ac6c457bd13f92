package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/services"
)

// speaking is the BGP speaker of a server, with its plan.
type speaking struct {
	plan  *plan.Announcement // nil while it does not run
	old   bool               // it knows no Services
	plans int                // times that it got one
	began []time.Time        // when it was started anew
}

// hanging is a speaker that takes connections and says nothing.
type hanging struct{ *noting }

func (hanging) State(ctx context.Context) (SpeakerState, error) {
	<-ctx.Done()
	return SpeakerState{}, ctx.Err()
}

// TestHangingSpeaker: a server that leaves ends it all the same.
func TestHangingSpeaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 0)
		n := &noting{testServer: w.named("cp1")}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := quiet(Machine{Cluster: w.cluster, Speaker: hanging{n}}).routing.Announcer.Stop(ctx); err != nil || !slices.Equal(n.told, []string{"stop"}) || ctx.Err() != nil {
			t.Errorf("%v, told %q, %v", err, n.told, ctx.Err())
		}
	})
}

// sessionsBack is how long after its start a speaker has its sessions.
const sessionsBack = 8 * time.Second

// balancers is what Kubernetes tells a server of Services and of its node.
type balancers struct {
	mu       sync.Mutex
	version  int
	services []services.Service
	labels   map[string]string
	away     bool // the API does not answer
}

func (b *balancers) change(f func(*balancers)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(b)
	b.version++
}

// follow looks each moment, as a watch hears.
func (b *balancers) follow(ctx context.Context, changed func(), lost func(error)) {
	seen := -1
	for ctx.Err() == nil {
		b.mu.Lock()
		version, away := b.version, b.away
		b.mu.Unlock()
		switch {
		case version == seen:
		case away:
			lost(errors.New("connection refused"))
		default:
			changed()
		}
		seen = version
		_ = session.Sleep(ctx, 50*time.Millisecond) // virtual
	}
}

func (s *testServer) FollowServices(ctx context.Context, changed func([]services.Service), lost func(error)) {
	s.balancers.follow(ctx, func() {
		s.balancers.mu.Lock()
		list := slices.Clone(s.balancers.services)
		s.balancers.mu.Unlock()
		changed(list)
	}, lost)
}

func (s *testServer) FollowLabels(ctx context.Context, node string, changed func(map[string]string, bool), lost func(error)) {
	s.balancers.follow(ctx, func() {
		s.balancers.mu.Lock()
		labels := s.balancers.labels
		s.balancers.mu.Unlock()
		changed(labels, node == s.name)
	}, lost)
}

// balanced is inWorld with services: builtin. The servers are off.
func balanced(t *testing.T, controlPlanes, workers int, test func(t *testing.T, w *world)) {
	t.Helper()
	inWorld(t, controlPlanes, workers, func(t *testing.T, w *world) {
		w.cluster.Spec.Network.BGP.Services = cluster.ServicesBuiltin
		w.cluster.Spec.Network.LoadBalancer.Pools = []cluster.Pool{{Name: "public", Addresses: []netip.Prefix{netip.MustParsePrefix("147.75.40.8/29")}}}
		w.cluster.Spec.Kubernetes.ServiceSubnets = []netip.Prefix{netip.MustParsePrefix("10.96.0.0/12")}
		for _, s := range w.servers {
			s.device.BGPNeighbors = []device.Neighbor{{Family: 4, CustomerAS: 65000, PeerAS: 65530, PeerIPs: []netip.Addr{netip.MustParseAddr("169.254.255.1")}, Multihop: true}}
			if s.name[0] == 'c' {
				s.balancers.labels = map[string]string{"node.kubernetes.io/exclude-from-external-load-balancers": ""}
			}
		}
		test(t, w)
	})
}

// expose gives the cluster one Service for each address.
func (w *world) expose(addresses ...string) {
	var list []services.Service
	for i, a := range addresses {
		list = append(list, services.Service{Namespace: "default", Name: fmt.Sprint("web", i), Created: time.Unix(int64(i), 0), Addresses: []netip.Addr{netip.MustParseAddr(a)}})
	}
	for _, s := range w.servers {
		s.balancers.change(func(b *balancers) { b.services = list })
	}
}

// announced is what the speaker of a server may announce for Services.
func (w *world) announced(name string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.named(name).speaking.plan
	if p == nil {
		return "no speaker"
	}
	var out []string
	for _, s := range p.Services {
		out = append(out, strings.TrimSuffix(s.Prefix.String(), "/32")+s.HealthURL)
	}
	return strings.Join(out, " ")
}

func (w *world) expect(step string, want map[string]string) {
	w.t.Helper()
	got := map[string]string{}
	for name := range want {
		got[name] = w.announced(name)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		w.t.Errorf("%s (-want +got):\n%s", step, diff)
	}
}

func TestServicesAreAnnounced(t *testing.T) {
	balanced(t, 3, 2, func(t *testing.T, w *world) {
		w.form()
		w.pass(time.Second)
		w.expect("no Service", map[string]string{"cp1": "", "w1": "", "w2": ""})
		p := w.named("w1").speaking.plan
		if len(p.Prefixes) > 0 || p.HealthURL != "" || p.ServiceURL != "https://10.96.0.1:443/readyz" {
			t.Errorf("the plan of a worker: %+v", p)
		}
		if p := w.named("cp1").speaking.plan; len(p.Prefixes) != 1 || p.HealthURL == "" {
			t.Errorf("the plan of a control plane has no Elastic IP: %+v", p)
		}
		if got := w.named("w1").strays; len(got) != 1 || got[0].To.String() != "147.75.40.8/29" {
			t.Errorf("packets that no Service takes: %v", got)
		}

		w.expose("147.75.40.9", "147.75.40.10")
		w.pass(time.Second)
		w.expect("for less than 2 s", map[string]string{"w1": ""})
		w.pass(1500 * time.Millisecond)
		both := "147.75.40.9 147.75.40.10"
		w.expect("after 2 s", map[string]string{"cp1": "", "w1": both, "w2": both})
		w.named("w1").balancers.change(func(b *balancers) {
			b.labels = map[string]string{"node.kubernetes.io/exclude-from-external-load-balancers": ""}
		})
		w.named("cp1").balancers.change(func(b *balancers) { b.labels = nil })
		w.named("w2").balancers.change(func(b *balancers) {
			b.services = slices.Clone(b.services)
			b.services[0].Local, b.services[0].HealthPort = true, 31999
		})
		w.pass(time.Second)
		w.expect("other labels, and policy Local", map[string]string{"cp1": both, "w1": "", "w2": "147.75.40.9http://10.0.0.9:31999/healthz 147.75.40.10"})
		silent := func(step string) {
			if got := w.named("w2").strays; len(got) != 2 || got[1].To.String() != "147.75.40.9/32" || !got[1].Silent {
				t.Errorf("%s, packets that no Service takes: %v", step, got)
			}
		}
		silent("policy Local")
		w.powerOff("w2") // the agent alone
		w.named("w2").balancers.change(func(b *balancers) { b.away = true })
		w.boot("w2")
		w.pass(10 * time.Second)
		silent("a new agent without the API")

		status := w.named("w1").server().Status(t.Context()).Network.Services
		if status == nil || status.InUse != 2 || status.Addresses != 8 || !strings.Contains(status.Excluded, "exclude-from-external") {
			t.Errorf("status of w1: %+v", status)
		}
	})
}

// A server that lost the API keeps what it had, also through a restart of its agent, and
// says since when. So does a control plane whose own API server does not answer.
func TestServicesOutliveTheAPI(t *testing.T) {
	balanced(t, 1, 1, func(t *testing.T, w *world) {
		w.form()
		for _, s := range w.servers {
			s.balancers.change(func(b *balancers) { b.labels = nil })
		}
		w.expose("147.75.40.9")
		w.pass(5 * time.Second)
		both := map[string]string{"cp1": "147.75.40.9", "w1": "147.75.40.9"}
		w.expect("before", both)
		for _, s := range w.servers {
			s.balancers.change(func(b *balancers) { b.away = true })
		}
		lost := time.Now()
		w.pass(time.Minute)
		w.expect("without the API", both)
		for _, name := range []string{"w1", "cp1"} {
			s := w.named(name)
			before := s.speaking.plans
			w.powerOff(name) // the speaker runs on, as when the agent alone ends
			w.boot(name)
			w.until(time.Minute, name+" to say that the API is lost", func() error {
				if st := s.agent().session.Board.Read().Network.Services; st == nil || !strings.Contains(st.Lost, "refused") || st.LostSince.Before(lost) {
					return fmt.Errorf("it says %+v", st)
				}
				return nil
			})
			w.pass(5 * time.Second)
			w.expect("after a restart of "+name, both)
			if n := s.speaking.plans - before; n != 1 {
				t.Errorf("%s: the speaker got %d plans, expected the one that it has", name, n)
			}
		}
		w.named("w1").balancers.change(func(b *balancers) { b.away = false })
		w.pass(time.Second)
		w.expect("with the API again", both)
		if st := w.named("w1").agent().session.Board.Read().Network.Services; !st.LostSince.IsZero() || st.Announced != 1 {
			t.Errorf("status of w1: %+v", st)
		}
		w.named("w1").balancers.change(func(b *balancers) { b.services = nil })
		w.pass(time.Second)
		w.expect("the Service is gone", map[string]string{"cp1": "147.75.40.9", "w1": ""})
	})
}

// Status claims no sessions and no Services of a speaker that does not answer.
func TestSilentSpeaker(t *testing.T) {
	balanced(t, 1, 1, func(t *testing.T, w *world) {
		w.form()
		w.expose("147.75.40.9")
		w.pass(6 * time.Second)
		speaks := func(p *plan.Announcement) member.NetworkStatus {
			w.mu.Lock()
			w.named("w1").speaking.plan = p
			w.mu.Unlock()
			w.pass(time.Minute)
			return w.named("w1").server().Status(t.Context()).Network
		}
		with := w.named("w1").speaking.plan
		if n := speaks(with); n.Services.Announced != 1 || len(n.Peers) != 1 || n.Peers[0].State != "established" {
			t.Errorf("it answers: %+v, %+v", n.Services, n.Peers)
		}
		n := speaks(nil)
		if n.Services.Announced != 0 || len(n.Peers) != 1 || n.Peers[0].State != "unknown" || n.Peers[0].Reason != "no answer" || time.Since(n.Peers[0].Since) < 50*time.Second {
			t.Errorf("it does not: %+v, %+v", n.Services, n.Peers)
		}
		if n := speaks(with); n.Services.Announced != 1 || n.Peers[0].State != "established" {
			t.Errorf("it does again: %+v, %+v", n.Services, n.Peers)
		}
	})
}

// Speakers from before the exchange of agents start anew, one after the other: the next one
// when the routers have the routes of the last one again.
func TestOldSpeakersTakeTurns(t *testing.T) {
	balanced(t, 3, 0, func(t *testing.T, w *world) {
		for _, s := range w.servers {
			s.speaking.plan, s.speaking.old = &plan.Announcement{}, true
			s.balancers.labels = nil
		}
		w.boot("cp1", "cp2", "cp3")
		w.formed(5*time.Minute, "cp1", "cp2", "cp3")
		w.expose("147.75.40.9")
		w.pass(5 * time.Minute)
		var began []time.Time
		for _, name := range []string{"cp1", "cp2", "cp3"} {
			s := w.named(name).speaking
			if len(s.began) != 1 || w.named(name).agent().session.Board.Read().Network.OldSpeaker {
				t.Fatalf("%s started its speaker anew at %v", name, s.began)
			}
			began = append(began, s.began[0])
		}
		if began[1].Sub(began[0]) < sessionsBack || began[2].Sub(began[1]) < sessionsBack {
			t.Errorf("at %v, expected one after the other", began)
		}
		w.expect("then", map[string]string{"cp1": "147.75.40.9", "cp2": "147.75.40.9", "cp3": "147.75.40.9"})
	})
}

func TestOldSpeakerOutlastsTheAgentsTrial(t *testing.T) {
	balanced(t, 1, 0, func(t *testing.T, w *world) {
		cp1 := w.named("cp1")
		cp1.balancers.labels = nil
		w.boot("cp1")
		w.formed(5*time.Minute, "cp1")
		w.pass(time.Minute)
		w.mu.Lock()
		cp1.speaking.old, cp1.speaking.began = true, nil
		w.mu.Unlock()
		for restarts, state := range []string{member.AgentTrial, ""} {
			cp1.agent().session.Board.Update(func(s *member.Status) { s.Agent.State = state })
			w.expose("147.75.40.9")
			w.pass(time.Minute)
			w.mu.Lock()
			if got := cp1.speaking.began; len(got) != restarts {
				t.Errorf("agent state %q: the speaker restarted at %v", state, got)
			}
			w.mu.Unlock()
		}
	})
}

// A server that leaves withdraws Services before its pods end; one whose cluster file
// names them no more stops the speaker.
func TestServicesAreWithdrawn(t *testing.T) {
	balanced(t, 1, 2, func(t *testing.T, w *world) {
		w.form()
		w.expose("147.75.40.9")
		w.pass(5 * time.Second)
		if _, err := w.named("w1").server().Leaving(t.Context(), true, OrderLeave); err != nil {
			t.Fatal(err)
		}
		w.awaitLeft("w1")
		if diff := cmp.Diff([]string{"Services of w1", "kubeadm reset of w1", "node w1"}, w.departedNow()); diff != "" {
			t.Errorf("what left (-want +got):\n%s", diff)
		}
		if got := w.named("w1").strays; got != nil {
			t.Errorf("rules are left: %v", got)
		}
		w.powerOff("w2")
		w.cluster.Spec.Network.BGP.Services = cluster.ServicesNone
		w.boot("w2")
		w.formed(time.Minute, "w2")
		w.expect("without the key", map[string]string{"w1": "no speaker", "w2": "no speaker"})
		if st := w.named("w2").server().Status(t.Context()); st.Phase != member.Ready || st.Network.Services != nil {
			t.Errorf("status of w2: %+v", st)
		}
	})
}

// A server that was removed announces nothing, wherever it learns of it: at its agent's
// start, also where that gets no further than its new certificate, or when its node goes.
func TestRemovedServerIsSilent(t *testing.T) {
	for _, c := range []struct {
		name          string
		off, enrolled bool
	}{
		{"while its agent was down", true, true},
		{"while its agent was down, and without a certificate", true, false},
		{"while its agent runs", false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			balanced(t, 1, 2, func(t *testing.T, w *world) {
				w.form()
				w.expose("147.75.40.9")
				w.pass(5 * time.Second)
				w.expect("before", map[string]string{"w1": "147.75.40.9", "w2": "147.75.40.9"})
				if c.off {
					w.powerOff("w1") // the speaker runs on
				}
				if _, err := (fakeDirectory{w.named("cp1")}).Remove(t.Context(), "w1", true); err != nil {
					t.Fatal(err)
				}
				if c.off {
					w.named("w1").enrolled.Store(c.enrolled)
					w.boot("w1")
				} else {
					w.deleteNode("w1")
				}
				w.pass(time.Minute)
				w.expect("after", map[string]string{"w1": "no speaker", "w2": "147.75.40.9"})
				if n := w.named("w1").server().Status(t.Context()).Network; len(n.Peers) > 0 || n.Services != nil && n.Services.Announced > 0 {
					t.Errorf("status: %+v, %+v", n.Peers, n.Services)
				}
			})
		})
	}
}
