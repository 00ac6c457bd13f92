package kubeprobes

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/services"
)

var (
	front        = netip.MustParseAddrPort("192.0.2.10:80")
	back1, back2 = netip.MustParseAddrPort("10.244.1.5:8080"), netip.MustParseAddrPort("10.244.2.5:8080")
)

func web() services.Service {
	return services.Service{
		Namespace: "shop", Name: "web", Version: "1", Selector: map[string]string{"app": "web"}, Addresses: []netip.Addr{front.Addr()},
		Ports: []services.Port{{Protocol: "UDP", Number: 53}, {Protocol: "TCP", Number: 80}},
	}
}

// fakeNetwork is a Service with two backends, as seen from one server.
type fakeNetwork struct {
	probe.Sockets
	probes *loadBalancers

	mu                sync.Mutex
	fromPod, fromHost map[netip.AddrPort]probe.Outcome
	service           services.Service
	backends          backends
	err               error
	servers           int
	reads, packets    int
}

func newNetwork() *fakeNetwork {
	n := &fakeNetwork{
		fromPod:  map[netip.AddrPort]probe.Outcome{front: probe.Answered, back1: probe.Answered, back2: probe.Answered},
		fromHost: map[netip.AddrPort]probe.Outcome{back1: probe.Answered, back2: probe.Answered},
		service:  web(), backends: backends{addresses: []netip.AddrPort{back1, back2}}, servers: 5,
	}
	n.probes = &loadBalancers{
		sockets: func() probe.Sockets { return n },
		served: func() func(*services.Service, netip.Addr) bool {
			return func(*services.Service, netip.Addr) bool { return true }
		},
		servers: func() int { return n.servers },
		syn: func(_ context.Context, to netip.AddrPort) probe.Reply {
			n.mu.Lock()
			defer n.mu.Unlock()
			return probe.Reply{Outcome: n.fromHost[to]}
		},
		backends: func(ctx context.Context, _ frontend) (backends, error) {
			session.Sleep(ctx, 50*time.Millisecond)
			n.mu.Lock()
			defer n.mu.Unlock()
			n.reads++
			return n.backends, n.err
		},
	}
	n.change(func(*fakeNetwork) {})
	return n
}

func (n *fakeNetwork) change(f func(*fakeNetwork)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(n)
	n.probes.setServices([]services.Service{n.service})
}

func (n *fakeNetwork) Interface() ([]netip.Addr, int, error) {
	return []netip.Addr{netip.MustParseAddr("10.244.0.2")}, 1450, nil
}

func (n *fakeNetwork) Probe(ctx context.Context, packets []probe.Packet) (replies []probe.Reply) {
	wait := time.Millisecond
	n.mu.Lock()
	for _, p := range packets {
		n.packets++
		if replies = append(replies, probe.Reply{Outcome: n.fromPod[p.To], Took: time.Millisecond}); n.fromPod[p.To] == probe.Silence {
			wait = time.Hour
		}
	}
	n.mu.Unlock()
	session.Sleep(ctx, wait)
	return replies
}

func TestLoadBalancerFaults(t *testing.T) {
	const silent = "shop/web no-reply: TCP port 80: no reply"
	// In each case, the address also stops answering.
	for name, test := range map[string]struct {
		fault func(*fakeNetwork)
		want  string
	}{
		"dropped":                 {func(*fakeNetwork) {}, silent},
		"rejected":                {func(n *fakeNetwork) { n.fromPod[front] = probe.Reset }, "shop/web rejected: TCP port 80: connection refused"},
		"no endpoints":            {func(n *fakeNetwork) { n.backends.addresses = nil }, ""},
		"source ranges":           {func(n *fakeNetwork) { n.backends.restricted = true }, ""},
		"a backend is closed":     {func(n *fakeNetwork) { n.fromPod[back2] = probe.Reset }, ""},
		"policy denies all":       {func(n *fakeNetwork) { clear(n.fromPod) }, ""},
		"policy admits only pods": {func(n *fakeNetwork) { clear(n.fromHost) }, ""},
		"API server down":         {func(n *fakeNetwork) { n.err = errors.New("refused") }, ""},
		"only UDP":                {func(n *fakeNetwork) { n.service.Ports = n.service.Ports[:1] }, ""},
		"no selector":             {func(n *fakeNetwork) { n.service.Selector = nil }, ""},
		"being deleted":           {func(n *fakeNetwork) { n.service.Deleting = true }, ""},
		"pod lacks the family":    {func(n *fakeNetwork) { n.service.Addresses = []netip.Addr{netip.MustParseAddr("2001:db8::1")} }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				s := start(t, n.probes)
				pass(11 * time.Second)
				if got := s.Results(t.Context(), false); len(got) != 1 || got[0].Micros != 1000 || got[0].Address != front.Addr() || n.reads != 0 || n.packets != 2 {
					t.Fatalf("two healthy rounds: %+v after %d reads and %d packets", got, n.reads, n.packets)
				}
				n.change(func(n *fakeNetwork) { delete(n.fromPod, front); test.fault(n) })
				expect(t, s, test.want)
				n.change(func(n *fakeNetwork) { n.fromPod[front] = probe.Answered })
				pass(10 * time.Second)
				expect(t, s, "")
			})
		})
	}
}

func TestKubeProxyGetsTimeToApplyAChange(t *testing.T) {
	for name, change := range map[string]func(*fakeNetwork){
		"Service":   func(n *fakeNetwork) { n.service.Version = "2" },
		"endpoints": func(n *fakeNetwork) { n.backends.changed = time.Now() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				s := start(t, n.probes)
				pass(2*time.Minute + time.Second)
				n.change(func(n *fakeNetwork) { delete(n.fromPod, front); change(n) })
				for range settleTime / time.Second {
					if pass(time.Second); failures(s.Results(t.Context(), false)) != "" {
						t.Fatal("reported too soon")
					}
				}
				pass(30 * time.Second)
				expect(t, s, "shop/web no-reply: TCP port 80: no reply")
			})
		})
	}
}

func TestSilentServiceRarelyCostsARequestInALargeCluster(t *testing.T) {
	for _, test := range []struct {
		backends []netip.AddrPort
		most     int
	}{{nil, 10}, {[]netip.AddrPort{back1}, 72}} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork()
			n.change(func(n *fakeNetwork) { delete(n.fromPod, front); n.backends.addresses, n.servers = test.backends, 1000 })
			start(t, n.probes)
			if pass(time.Hour); n.reads == 0 || n.reads > test.most {
				t.Errorf("with %d backends: %d reads in an hour", len(test.backends), n.reads)
			}
		})
	}
}

func TestServedBy(t *testing.T) {
	a := front.Addr()
	pool := func(via string) cluster.LoadBalancer {
		return cluster.LoadBalancer{Pools: []cluster.Pool{{Via: via, Addresses: []netip.Prefix{netip.PrefixFrom(a, 28).Masked()}}}}
	}
	type status = member.Status
	announces := func(s *status, _ *services.Service) { s.Network.Services = &member.ServicesStatus{Announced: 1} }
	link := func(state member.LinkState) func(*status, *services.Service) {
		return func(s *status, _ *services.Service) {
			announces(s, nil)
			s.Network.Link = &member.LinkStatus{Addresses: []member.LinkAddress{{Address: a, State: state}}}
		}
	}
	node := func(own netip.Addr) func(*status, *services.Service) {
		return func(s *status, svc *services.Service) {
			s.NodeAddresses, svc.NodePool.Name = &member.NodeAddresses{Public: []netip.Addr{own}}, "nodes"
		}
	}
	for name, test := range map[string]struct {
		via  string
		set  func(*status, *services.Service)
		want bool
	}{
		"announced":       {cluster.ViaBGP, announces, true},
		"no speaker":      {cluster.ViaBGP, func(*status, *services.Service) {}, false},
		"another class":   {cluster.ViaBGP, func(s *status, svc *services.Service) { announces(s, svc); svc.Class = "other" }, false},
		"in upkeep":       {cluster.ViaBGP, func(s *status, svc *services.Service) { announces(s, svc); s.Upkeep.State = member.UpkeepRunning }, false},
		"held":            {cluster.ViaLink, link(member.LinkHeld), true},
		"standby":         {cluster.ViaLink, link(member.LinkStandby), false},
		"own address":     {cluster.ViaNodes, node(a), true},
		"another address": {cluster.ViaNodes, node(a.Next()), false},
	} {
		own, service := status{Member: member.Member{Phase: member.Ready}}, web()
		test.set(&own, &service)
		if got := servedBy(pool(test.via), own)(&service, a); got != test.want {
			t.Errorf("%s: served is %t", name, got)
		}
	}
}
