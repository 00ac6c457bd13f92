package diagnosis

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

var probedAt = time.Date(2027, 1, 3, 2, 10, 0, 0, time.UTC)

// probedRack returns healthy servers n0, n1 and so on, 64 to a subnet.
func probedRack(size int) []member.Status {
	servers := make([]member.Status, size)
	for i := range servers {
		s := &servers[i]
		s.Name, s.Inst, s.Role, s.Phase = fmt.Sprint("n", i), fmt.Sprint("i", i), member.Worker, member.Ready
		s.Address, s.Time = netip.AddrFrom4([4]byte{10, 0, byte(i / 64), byte(i%64 + 1)}), probedAt
		s.Health = &member.Health{Probes: &member.Probes{State: member.ProbesRunning}}
	}
	return servers
}

func addResult(s member.Status, r member.Probe) {
	if r.Failure != "" && r.Since.IsZero() {
		r.Since = probedAt.Add(-10 * time.Second)
	}
	s.Health.Probes.Results = append(s.Health.Probes.Results, r)
}

// probePod records a probe on a network that drops the packets for which drops is true.
func probePod(servers []member.Status, from, to int, drops func(from, to int) bool, like member.Probe) (failed bool) {
	r := member.Probe{}
	if drops(from, to) {
		r = like
		r.Failure = member.RequestLost
	} else if drops(to, from) {
		r = like
		r.Failure = member.ReplyLost
	}
	r.Path, r.To = member.PathPod, servers[to].Name
	addResult(servers[from], r)
	return r.Failure != ""
}

func probeAllPods(drops func(from, to int) bool, like member.Probe) func([]member.Status) {
	return func(servers []member.Status) {
		for from := range servers {
			for to := range servers {
				if from != to {
					probePod(servers, from, to, drops, like)
				}
			}
		}
	}
}

func TestProbePatterns(t *testing.T) {
	type servers = []member.Status
	touches3 := func(from, to int) bool { return from == 3 || to == 3 }
	cut3 := probeAllPods(touches3, member.Probe{})
	then := func(steps ...func(servers)) func(servers) {
		return func(s servers) {
			for _, step := range steps {
				step(s)
			}
		}
	}
	fail := func(r member.Probe, on ...int) func(servers) {
		return func(s servers) {
			for _, i := range on {
				addResult(s[i], r)
			}
		}
	}
	finds := func(on int, f member.Finding) func(servers) {
		return func(s servers) { s[on].Health.Probes.Findings = append(s[on].Health.Probes.Findings, f) }
	}
	upkeep := func(s servers) { s[3].Upkeep.State = member.UpkeepRunning }
	filter := member.Finding{Code: "packet-filter", Text: "a rule\x1b drops it", Remedy: "Delete it.", Paths: []member.Path{member.PathPod, member.PathKubelet}}
	mtu := member.Finding{Code: "mtu", Text: "eth0 has MTU 1300", Paths: []member.Path{member.PathPod}, Only: member.OnlyLarge}
	offload := member.Finding{Code: "checksum-offload", Text: "offload is on", Paths: []member.Path{member.PathPod}, Uncertain: true}
	dns := member.Probe{Path: member.PathDNS, Address: netip.MustParseAddr("10.96.0.10"), Failure: member.NoReply}
	someDNS, clusterIP := dns, dns
	someDNS.Only, clusterIP.Path = member.OnlySome, member.PathClusterIP
	cutOff4 := fail(member.Probe{Path: member.PathPod, To: "n4", Port: 7001, Failure: member.NoReply}, 3)
	oldClusterIP := clusterIP
	oldClusterIP.Since = probedAt.Add(-time.Hour)
	plane3 := func(s servers) { s[3].Role, s[3].Health.Etcd = member.ControlPlane, &member.EtcdStatus{Leader: true} }
	kubelet := func(to string) member.Probe {
		return member.Probe{Path: member.PathKubelet, To: to, Failure: member.NoReply}
	}
	for _, row := range []struct {
		name         string
		size         int
		change       func(servers)
		codes, first string
	}{
		{"healthy", 5, probeAllPods(func(int, int) bool { return false }, member.Probe{}), "[]", ""},
		{"one node", 5, cut3, "[pod-traffic]", "n3: pod traffic to and from other servers is being dropped (first seen Jan 3 02:09:50 UTC). Requests"},
		{"one node of three", 3, probeAllPods(func(from, to int) bool { return from == 2 || to == 2 }, member.Probe{}), "[pod-traffic]", "n2: pod traffic to and from"},
		{"inbound only", 5, probeAllPods(func(_, to int) bool { return to == 3 }, member.Probe{}), "[pod-traffic]", "n3: pod traffic from other servers"},
		{"outbound only", 5, probeAllPods(func(from, _ int) bool { return from == 3 }, member.Probe{}), "[pod-traffic]", "n3: pod traffic to other servers"},
		{"a stateful filter", 5, then(fail(member.Probe{Path: member.PathPod, To: "n3", Failure: member.Rejected}, 0, 1), fail(member.Probe{Path: member.PathPod, To: "n0"}, 3)), "[pod-traffic]", "n3: pod traffic from other servers"},
		{"one pair", 5, probeAllPods(func(from, to int) bool { return from+to == 7 }, member.Probe{}), "[pod-traffic]", "n3, n4: pod traffic between n3 and n4 is"},
		{"one pair, one direction", 5, probeAllPods(func(from, to int) bool { return from == 4 && to == 3 }, member.Probe{}), "[pod-traffic]", "n3, n4: pod traffic from n4 to n3 is"},
		{"one pair, all traffic", 5, cutOff4, "[pod-traffic]", "cannot reach each other's agents either (TCP port 7001)"},
		{"a stopped agent that gossip still lists", 5, then(cutOff4, func(s servers) { s[4] = member.Status{Member: s[4].Member} }), "[]", ""},
		{"a joining server cannot be reached yet", 5, then(cutOff4, func(s servers) { s[4].Health.Probes = nil }), "[]", ""},
		{"two servers", 2, probeAllPods(func(int, int) bool { return true }, member.Probe{}), "[pod-traffic]", "n0, n1: pod traffic between n0 and n1"},
		{"two racks", 5, probeAllPods(func(from, to int) bool { return from < 3 != (to < 3) }, member.Probe{}), "[pod-traffic]", "n3, n4 (all servers in 10.0.0.4/31): pod traffic to and from"},
		{"everywhere", 5, probeAllPods(func(int, int) bool { return true }, member.Probe{}), "[pod-traffic]", "All servers: pod traffic between these servers"},
		{"large packets", 5, then(probeAllPods(touches3, member.Probe{Only: member.OnlyLarge, Largest: 1250}), finds(3, mtu)), "[mtu]", "only packets larger than 1250 bytes (first seen Jan 3 02:09:50 UTC). Cause on n3: eth0 has MTU 1300."},
		{"a finding that does not fit is left out", 5, then(cut3, finds(3, mtu), finds(3, filter)), "[packet-filter]", "Cause on n3: a rule  drops it. Requests to pods and Services fail. Delete it."},
		{"a suspicion", 5, then(cut3, finds(3, offload)), "[pod-traffic]", "Possible cause on n3: offload is on."},
		{"a certain finding comes before a suspicion", 5, then(probeAllPods(func(from, to int) bool { return from+to == 7 }, member.Probe{}), finds(3, offload), finds(4, filter)), "[packet-filter]", "n4: pod traffic between n3 and n4 is being dropped (first seen Jan 3 02:09:50 UTC). Cause on n4"},
		{"no CoreDNS pod", 5, then(fail(dns, 0, 1), func(s servers) {
			s[0].Role, s[0].Health.Failed = member.ControlPlane, []member.Check{{Name: "cluster-dns-pods", Text: "no pods"}}
			s[0].Health.Etcd = &member.EtcdStatus{Leader: true}
		}), "[cluster-dns-pods]", "All servers: no pods"},
		{"a finding on another server is left out", 5, then(cut3, finds(1, filter)), "[pod-traffic]", "n3: "},
		{"a finding without a failure", 5, finds(1, filter), "[]", ""},
		{"one family", 5, then(
			fail(member.Probe{Path: member.PathPod, To: "n3", Address: netip.MustParseAddr("fd00::3"), Failure: member.RequestLost}, 0, 1),
			fail(member.Probe{Path: member.PathPod, To: "n3", Address: netip.MustParseAddr("10.244.3.2")}, 0, 1)), "[pod-traffic]", "n3: IPv6 pod traffic"},
		{"CoreDNS is on the culprit", 5, then(cut3, fail(someDNS, 0, 1, 2, 4), fail(dns, 3)), "[pod-traffic]", "n3: "},
		{"all CoreDNS pods are on the culprit", 5, then(cut3, fail(dns, 0, 1, 2, 4), fail(member.Probe{Path: member.PathDNS}, 3)), "[pod-traffic]", "n3: "},
		{"a known cause comes first", 5, then(cut3, func(s servers) { s[3].Health.Failed = []member.Check{{Name: "forwarding"}} }), "[forwarding]", "n3: "},
		{"upkeep", 5, then(cut3, upkeep), "[]", ""},
		{"upkeep that broke the network", 5, then(probeAllPods(touches3, member.Probe{Since: probedAt.Add(-time.Hour)}), upkeep), "[pod-traffic]", "n3: "},
		{"DNS everywhere", 5, fail(dns, 0, 1, 2, 3, 4), "[cluster-dns]", "All servers: requests from pods get no reply from the cluster DNS 10.96.0.10"},
		{"one of two DNS pods", 5, fail(someDNS, 0, 1), "[cluster-dns]", "n0, n1: some requests from pods"},
		{"no Service works on one node", 5, then(fail(dns, 2), fail(clusterIP, 2)), "[cluster-ip]", "n2: requests from pods get no reply from the cluster IP"},
		{"the only API server is being upgraded", 5, then(plane3, upkeep, fail(clusterIP, 0, 1, 2, 4)), "[]", ""},
		{"the only API server has not returned", 5, then(plane3, upkeep, fail(oldClusterIP, 0, 1, 2, 4)), "[cluster-ip]", "n0, n1, n2, n4: "},
		{"the only API server is down", 5, then(plane3, fail(clusterIP, 0, 1, 2, 4), func(s servers) { s[3].Health.Failed = []member.Check{{Name: "api-server"}} }), "[api-server]", "n3: "},
		{"a server with a DNS pod is in upkeep", 5, then(upkeep, fail(someDNS, 0, 1)), "[]", ""},
		{"one kubelet", 5, then(fail(kubelet("n4"), 0, 1), finds(4, filter)), "[packet-filter]", "n4: the kubelet cannot be reached by the API server on n0, n1"},
		{"one API server", 5, then(fail(kubelet("n3"), 1), fail(kubelet("n4"), 1)), "[kubelet-path]", "n1: the API server cannot reach the kubelets on n3, n4"},
		{"a LoadBalancer", 5, fail(member.Probe{Path: member.PathLoadBalancer, To: "shop/web", Address: netip.MustParseAddr("192.0.2.1"), Failure: member.NoReply}, 4), "[load-balancer]", "n4: the LoadBalancer address 192.0.2.1 of Service shop/web"},
		{"no probe pod", 5, func(s servers) { *s[2].Health.Probes = member.Probes{State: member.ProbesNoPod, Detail: "no sandbox"} }, "[probe-pod]", "n2: the probe pod is not running: no sandbox"},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := probedRack(row.size)
			row.change(s)
			causes := Of(s, true)
			var codes []member.Code
			for _, c := range causes {
				codes = append(codes, c.Code)
			}
			if fmt.Sprint(codes) != row.codes || len(causes) > 0 && !strings.Contains(causes[0].Text, row.first) {
				t.Errorf("got %+v, want %s and %q", causes, row.codes, row.first)
			}
		})
	}
}

// In a large cluster, each server has results for only a few peers, and for a few more after a failure.
func TestRackIsFoundFromSampledProbes(t *testing.T) {
	servers, random := probedRack(1000), rand.New(rand.NewPCG(1, 2))
	drops := func(from, to int) bool { return (from/64 == 5) != (to/64 == 5) }
	for from := range servers {
		for sent, limit := 0, 2; sent < limit; sent++ {
			if probePod(servers, from, (from+1+random.IntN(999))%1000, drops, member.Probe{}) {
				limit = 8
			}
		}
	}
	causes := Of(servers, true)
	if len(causes) == 0 || !strings.Contains(causes[0].Text, "and 59 more (all servers in 10.0.5.0/25)") || !slices.Contains(causes[0].Servers, "n320") {
		t.Errorf("got %+v, want the 64 servers of one subnet", causes)
	}
}

// brokenEverywhere returns 1,000 servers, each of which has failing probes to 12 others.
func brokenEverywhere() []member.Status {
	servers := probedRack(1000)
	for from := range servers {
		for i := range 12 {
			probePod(servers, from, (from+1+i*83)%1000, func(int, int) bool { return true }, member.Probe{})
		}
	}
	return servers
}

func TestAllPathsFailAmong1000Servers(t *testing.T) {
	if causes := Of(brokenEverywhere(), true); len(causes) != 1 || !strings.HasPrefix(causes[0].Text, "All servers: pod traffic") {
		t.Errorf("got %.300v", causes)
	}
}

func BenchmarkAllPathsFailAmong1000Servers(b *testing.B) {
	servers := brokenEverywhere()
	for b.Loop() {
		Of(servers, true)
	}
}
