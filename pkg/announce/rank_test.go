package announce

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

func serverPlan(n int) plan.Announcement {
	return plan.Announcement{AS: 65000, RouterID: netip.AddrFrom4([4]byte{10, 70 + byte(n>>8), byte(n), 1})}
}

func TestAffinityRanks(t *testing.T) {
	beyondAS := func(a, b rank) int { return cmp.Or(a.prepends-b.prepends, int(a.origin)-int(b.origin)) }
	for _, servers := range []int{2, 10, 100, 1000} {
		const addresses = 250
		winners, ties := map[int]bool{}, 0
		for a := range addresses {
			var ranks []rank
			for n := range servers {
				ranks = append(ranks, affinityRank(serverPlan(n), svc(a).Addr(), false))
			}
			sorted := slices.SortedFunc(slices.Values(ranks), func(a, b rank) int { return cmp.Compare(a.med, b.med) })
			if sorted[0].med == sorted[1].med || !slices.IsSortedFunc(sorted, beyondAS) {
				t.Fatalf("%d servers, %s: no unique best MED, or the attributes disagree: %v", servers, svc(a), sorted)
			}
			if beyondAS(sorted[0], sorted[1]) == 0 {
				ties++
			}
			best := slices.Index(ranks, sorted[0])
			winners[best] = true
			if standby, worst := affinityRank(serverPlan(best), svc(a).Addr(), true), sorted[servers-1]; standby.med <= worst.med || beyondAS(standby, worst) <= 0 {
				t.Fatalf("standby %v does not rank behind %v", standby, worst)
			}
		}
		t.Logf("%d servers: %d winners, %d of %d addresses tie without the MED", servers, len(winners), ties, addresses)
		if len(winners) < min(servers, addresses)*3/4 || ties > addresses/5 {
			t.Errorf("%d servers: too few winners or too many ties", servers)
		}
	}
	internal := serverPlan(1)
	internal.Peers = []plan.Peer{{AS: internal.AS}}
	if r := affinityRank(internal, svc(1).Addr(), true); r.prepends > 0 || r.med == 0 {
		t.Errorf("iBGP: %+v, want only a MED", r)
	}
}

func TestAffinityUsesOneServer(t *testing.T) {
	r := startRack(t)
	address, six, order := svc(1), netip.MustParsePrefix("2604:1380:41::1/128"), []int{1, 2, 3}
	slices.SortFunc(order, func(a, b int) int {
		return cmp.Compare(affinityRank(serverPlan(a), address.Addr(), false).med, affinityRank(serverPlan(b), address.Addr(), false).med)
	})
	var servers []*testServer // the best first
	for _, n := range order {
		s := startServer(t, fmt.Sprint("w", n), serverConfig{Device: serverDevice(n, "s3cret"), Worker: true})
		s.tell("port 10256 200")
		s.tell("port 31999 200")
		servers = append(servers, s)
	}
	setAffinity := func(mark string) {
		for _, s := range servers {
			s.tell(fmt.Sprintf("services 0 %s%s=31999 %[1]s%[3]s", mark, address, six))
			if len(r.hops(address)) == 0 && mark != "" {
				t.Error("the address lost its route while affinity was switched on")
			}
		}
	}
	const limit = 20 * time.Second
	expect := func(what string, i int) {
		t.Helper()
		r.expectHops(limit, what, address, fmt.Sprintf("10.70.%d.1", order[i]))
	}
	setAffinity("")
	r.expectHops(limit, "no affinity", address, "10.70.1.1", "10.70.2.1", "10.70.3.1")
	setAffinity("affinity:")
	expect("affinity", 0)
	r.within(limit, "one server over IPv6", func() bool { return len(r.hops(six)) == 1 && len(r.hops2(six)) == 3 })
	servers[0].tell("port 10256 503")
	expect("kube-proxy fails", 1)
	servers[0].tell("port 10256 200")
	expect("kube-proxy recovers", 0)
	setAffinity("")
	r.expectHops(limit, "affinity switched off", address, "10.70.1.1", "10.70.2.1", "10.70.3.1")
	setAffinity("affinity:")
	servers[0].tell("port 31999 503")
	expect("no local endpoint", 1)
	must(t, servers[1].cmd.Process.Kill())
	expect("speaker killed", 2)
}

func TestSlowAPIServerKeepsItsRoute(t *testing.T) {
	r := startRack(t)
	both := []netip.Prefix{eip, eip6}
	one := startServer(t, "one", serverConfig{Device: serverDevice(1, "s3cret"), EIPs: both})
	r.expectServers(20*time.Second, "announced", 1)
	one.tell("api delay 3s")
	r.within(10*time.Second, "the speaker notices", func() bool { return strings.Contains(one.status().Health, "slow") })
	r.within(10*time.Second, "a late 200 counts", func() bool { return one.status().Health == "" })
	if w := one.status().Withdrawals; w != nil || !r.has(1) {
		t.Fatalf("withdrawn for slowness: %+v", w)
	}
	one.tell("api stop")
	r.expectServers(4*time.Second, "stopped: withdrawn")
	if w := one.status().Withdrawals; w == nil || w.Unplanned != 2 || !strings.Contains(w.Last[0].Cause, "stopped") {
		t.Errorf("withdrawals %+v, want one for each address, because the process is stopped", w)
	}
}

// Routers avoid a slow control plane only while another one is better.
func TestLastResortRoute(t *testing.T) {
	r := startRack(t)
	one := startServer(t, "one", serverConfig{Device: serverDevice(1, "s3cret"), EIPs: []netip.Prefix{eip}})
	r.expectHops(20*time.Second, "a healthy control plane announces", eip, "10.70.1.1")
	// The slow control plane's speaker runs in the routers' namespace, so that the test can set its rank.
	source := netip.MustParseAddr("10.70.9.1")
	must(t, changeLo(netip.PrefixFrom(source, 32), true))
	t.Cleanup(func() { _ = changeLo(netip.PrefixFrom(source, 32), false) })
	p := plan.AnnouncementFor(cluster.Spec{}, serverDevice(9, "s3cret"), "")
	p.Peers = p.Peers[:1]
	s, err := startSpeaker(t.Context(), p, slog.New(slog.DiscardHandler), func() {})
	must(t, err)
	defer s.stop()
	want := []netip.Prefix{eip}
	must(t, s.announce(t.Context(), want, conditions{plan: plan.Announcement{Prefixes: want}, slow: true}.ranks(want)))
	r.within(20*time.Second, "the router has the route", func() bool { return strings.Contains(r.dump(), "Incomplete") })
	r.expectHops(time.Second, "and prefers the healthy control plane", eip, "10.70.1.1")
	one.tell("api kill")
	r.within(5*time.Second, "only the last resort is left", func() bool {
		routes := r.birdc("show", "route", "table", "t1v4", eip.String())
		return strings.Contains(routes, "AS65000?") && !strings.Contains(routes, "AS65000i")
	})
}
