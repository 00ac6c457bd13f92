package doctor

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

func elasticIP(address, via string) setup {
	return set(func(s *Server) {
		s.Cluster.Spec.Network.ElasticIPs = []cluster.ElasticIP{{Address: netip.MustParsePrefix(address), Via: via}}
	})
}

func linkRows() []row {
	const arpIgnore = "/proc/sys/net/ipv4/conf/all/arp_ignore"
	pool := func(addresses, via string) setup {
		return set(func(s *Server) {
			s.Cluster.Spec.Network.LoadBalancer.Pools = []cluster.Pool{{Name: "lan", Addresses: []netip.Prefix{netip.MustParsePrefix(addresses)}, Via: via}}
		})
	}
	subnets := set(func(s *Server) {
		s.Device.Addresses = []device.Address{{Prefix: netip.MustParsePrefix("10.9.0.1/24")}, {Prefix: netip.MustParsePrefix("fd00::1/64")}}
	})
	sees := func(own, w1 member.LinkState) setup {
		return reports(func(a, b *member.Status, _ *Told) {
			for s, state := range map[*member.Status]member.LinkState{a: own, b: w1} {
				s.Network.Link = &member.LinkStatus{Addresses: []member.LinkAddress{{Address: netip.MustParseAddr("10.9.0.50"), State: state, Since: s.Time.Add(-time.Hour)}}}
			}
		})
	}
	noPods := reports(func(_, w1 *member.Status, _ *Told) {
		w1.Phase, w1.Network.Link = member.Ready, &member.LinkStatus{Addresses: []member.LinkAddress{
			{Address: netip.MustParseAddr("10.9.0.193"), Service: "shop/web", State: member.LinkUnfit, Detail: "no ready pod", Since: w1.Time.Add(-time.Hour)},
		}}
	})
	vip, planned, ipvs := elasticIP("10.9.0.50/32", cluster.ViaLink), file(layout.LinkPlan, "{}"), file("/sys/class/net/kube-ipvs0/mtu", "1500")
	lan := pool("10.9.0.192/28", cluster.ViaLink)
	return []row{
		{"link-unit", "skipped", "no addresses with via: link", given(planned)},
		{"link-unit", "skipped", "no addresses to hold", given(vip)},
		{"link-unit", "ok", "running", given(vip, planned, listening("unix", layout.LinkSock))},
		{"link-unit", "fail link-unit", "systemctl restart muster-link", given(vip, planned)},
		{"link-addresses", "skipped", "no addresses with via: link", nil},
		{"link-addresses", "skipped", "no server reports", given(vip)},
		{"link-addresses", "ok", "1 of 1", given(vip, sees(member.LinkHeld, member.LinkUnfit))},
		{"link-addresses", "fail link-broadcasts", "not reaching w1", given(vip, sees(member.LinkHeld, member.LinkStandby))},
		{"link-addresses", "warn link-service-unheld", "w1: no ready pod", given(lan, noPods)},
		{"bgp-subnet", "skipped", "no addresses with via: bgp", given(subnets, vip, lan)},
		{"bgp-subnet", "ok", "outside", given(subnets, elasticIP("198.51.100.9/32", ""), lan)},
		{"bgp-subnet", "warn bgp-subnet", "subnet 10.9.0.0/24 Every healthy control plane answers ARP", given(subnets, elasticIP("10.9.0.50/32", ""))},
		{"bgp-subnet", "warn bgp-subnet", "neighbour solicitations", given(subnets, elasticIP("fd00::50/128", ""))},
		{"bgp-subnet", "warn bgp-subnet", "pool lan", given(subnets, vip, pool("10.9.0.192/28", ""))},
		{"strict-arp", "skipped", "no pool", given(ipvs, vip)},
		{"strict-arp", "skipped", "not in IPVS mode", given(lan)},
		{"strict-arp", "ok", "with strictARP", given(lan, ipvs, file(arpIgnore, "1\n"))},
		{"strict-arp", "fail strict-arp", "arp_ignore is 0", given(lan, ipvs, file(arpIgnore, "0\n"))},
	}
}

func TestLinkChecks(t *testing.T) { runRows(t, linkRows()) }

func TestEndpointRemedy(t *testing.T) {
	for endpoint, want := range map[cluster.Endpoint]string{
		{Address: "10.9.0.50:6443"}:                     "which control plane holds",
		{Address: "198.51.100.9:6443"}:                  "routers",
		{Address: "api.lab.internal:6443", Local: true}: "/etc/hosts",
	} {
		var s Server
		elasticIP("10.9.0.50/32", cluster.ViaLink)(t, &s)
		s.Cluster.Spec.Kubernetes.Endpoint = endpoint
		if got := s.endpointRemedy(); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", endpoint.Address, got, want)
		}
	}
}
