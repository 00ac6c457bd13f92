package services

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
)

// lan is the range 192.168.1.200-192.168.1.220, as it is stored.
func lan() cluster.Pool {
	p := pool("lan", "192.168.1.200/29", "192.168.1.208/29", "192.168.1.216/30", "192.168.1.220/32")
	p.Via = cluster.ViaLink
	return p
}

func networkOf(speaker string, pools ...cluster.Pool) cluster.Network {
	return cluster.Network{BGP: cluster.BGP{Services: speaker}, LoadBalancer: cluster.LoadBalancer{Pools: pools}}
}

func TestLinkPoolAssignsItsWholeRange(t *testing.T) {
	var all []Service
	for i := range 22 {
		all = append(all, service(fmt.Sprint("s", i), 100-i, nil))
	}
	a := Assigner{Rules: AssignerRules(networkOf(cluster.ServicesNone, lan()), "")}
	a.Limit = 10
	p, next := a.Next(noon, nil, all), ip("192.168.1.200")
	for _, g := range p.Gifts {
		if !slices.Equal(g.Addresses, []netip.Addr{next}) {
			t.Errorf("%s gets %v, want %s", g.Service, g.Addresses, next)
		}
		next = next.Next()
	}
	if len(p.Gifts) != 21 || p.Waiting != 1 {
		t.Errorf("%d Services are assigned and %d wait, want 21 and 1", len(p.Gifts), p.Waiting)
	}
}

func TestPrefixLimitCountsOnlyBGP(t *testing.T) {
	n := networkOf(cluster.ServicesBuiltin, pool("public", "10.0.0.4/30"), lan())
	n.ElasticIPs = []cluster.ElasticIP{{Address: netip.MustParsePrefix("192.168.1.50/32"), Via: cluster.ViaLink}}
	a := Assigner{Rules: AssignerRules(n, "")}
	a.Limit = 1
	got := told(a.Next(noon, nil, []Service{
		service("a", 9, has("192.168.1.200")), service("b", 8, nil), service("c", 7, nil),
		service("d", 6, asks(AnnotationAddress, "192.168.1.220")), service("e", 5, asks(AnnotationPool, "public")),
	}))
	want := []string{
		"a claims 192.168.1.200 [a]", "b claims 10.0.0.4 [b] gets [10.0.0.4]", "c claims 192.168.1.201 [c] gets [192.168.1.201]",
		"d claims 192.168.1.220 [d] gets [192.168.1.220]",
		"e NoAddress: the routers' limit of 1 IPv4 addresses per server, including Elastic IPs, has been reached (network.bgp.maxPrefixes)",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestServicesWithoutClassAreLeftToAnotherLoadBalancer(t *testing.T) {
	class := func(name string) func(*Service) { return func(s *Service) { s.Class = name } }
	a := Assigner{Rules: AssignerRules(networkOf(cluster.ServicesMetalLB, pool("public", "10.0.0.4/30"), lan()), "")}
	got := told(a.Next(noon, nil, []Service{service("a", 9, nil), service("b", 8, class(LoadBalancerClass)), service("c", 7, class(Class))}))
	if diff := cmp.Diff([]string{"b claims 192.168.1.200 [b] gets [192.168.1.200]", "c claims 192.168.1.201 [c] gets [192.168.1.201]"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestStrandedBy(t *testing.T) {
	const none, builtin, metalLB = cluster.ServicesNone, cluster.ServicesBuiltin, cluster.ServicesMetalLB
	public, routed := pool("public", "10.0.0.4/30"), lan()
	routed.Via = ""
	all := []Service{service("a", 2, has("10.0.0.4")), service("b", 1, has("192.168.1.220"))}
	for _, row := range []struct {
		name    string
		was, is cluster.Network
		want    []string
	}{
		{"link pool removed", networkOf(none, lan()), networkOf(none), []string{"web/b (192.168.1.220)"}},
		{"link pool moved to BGP", networkOf(none, lan()), networkOf(builtin, routed), nil},
		{"BGP pool removed", networkOf(builtin, public, lan()), networkOf(builtin, lan()), []string{"web/a (10.0.0.4)"}},
		{"BGP turned off", networkOf(builtin, public, lan()), networkOf(none, lan()), nil},
		{"BGP pool handed to MetalLB", networkOf(builtin, public), networkOf(metalLB, public), nil},
		{"MetalLB's pool removed", networkOf(metalLB, public, lan()), networkOf(metalLB, lan()), nil},
	} {
		if got := StrandedBy(row.was, row.is, all); !slices.Equal(got, row.want) {
			t.Errorf("%s: got %q, want %q", row.name, got, row.want)
		}
	}
}
