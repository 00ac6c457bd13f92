package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

// mixed adds addresses on the link, and a pool of node addresses, to a cluster that uses BGP.
func mixed() (cluster.Spec, device.Device) {
	spec, d := balanced()
	spec.ID = "0123456789abcdef0123456789abcdef"
	n := &spec.Network
	n.ElasticIPs = append(n.ElasticIPs,
		cluster.ElasticIP{Address: netPrefix("fd00:20::50/128"), On: onControlPlanes, Via: cluster.ViaLink},
		cluster.ElasticIP{Address: netPrefix("192.168.1.50/32"), On: onControlPlanes, Via: cluster.ViaLink})
	n.LoadBalancer.Pools = append(n.LoadBalancer.Pools[1:],
		cluster.Pool{Name: "lan", Addresses: []netip.Prefix{netPrefix("192.168.1.200/29")}, Via: cluster.ViaLink},
		cluster.Pool{Name: "nodes", Via: cluster.ViaNodes})
	return spec, d
}

var (
	routedService = ServiceAddress{Prefix: netPrefix("147.75.41.9/32"), HealthURL: "http://10.99.14.9:31998/healthz"}
	linkService   = ServiceAddress{Prefix: netPrefix("192.168.1.201/32"), HealthURL: "http://10.99.14.9:31999/healthz"}
	mixedServices = []ServiceAddress{routedService, linkService, {Prefix: netPrefix("10.99.14.9/32")}}
)

func TestLinkFor(t *testing.T) {
	for _, tt := range []struct {
		name         string
		controlPlane bool
		edit         func(*cluster.Spec, *Link)
	}{
		{"control plane", true, func(*cluster.Spec, *Link) {}},
		{"worker", false, func(_ *cluster.Spec, l *Link) { l.ElasticIPs, l.HealthURL = nil, "" }},
		{"single control plane", true, func(s *cluster.Spec, l *Link) { s.Servers.ControlPlanes, l.HealthURL = 1, l.HealthURL+Alone }},
		{"no pools", true, func(s *cluster.Spec, l *Link) { s.Network.LoadBalancer.Pools, l.Services, l.ServiceURL = nil, nil, "" }},
		{"only BGP Elastic IPs", true, func(s *cluster.Spec, l *Link) {
			s.Network.ElasticIPs, l.ElasticIPs, l.HealthURL = s.Network.ElasticIPs[:1], nil, ""
		}},
		{"interface and port", true, func(s *cluster.Spec, l *Link) {
			s.Network.Link.Interface, s.Ports.Link, l.Interface, l.Port = "bond0.20", 9000, "bond0.20", 9000
		}},
	} {
		spec, d := mixed()
		want := Link{
			Version: LinkVersion, Cluster: spec.ID, Instance: "inst", Node: "node", Port: 9765,
			ElasticIPs: []netip.Addr{netIP("192.168.1.50"), netIP("fd00:20::50")},
			HealthURL:  "https://10.99.14.9:6443/readyz", HealthCA: "/etc/kubernetes/pki/ca.crt",
			Services: []ServiceAddress{linkService}, ServiceURL: "https://10.96.0.1:443/readyz",
		}
		tt.edit(&spec, &want)
		got := LinkFor(spec, d, "inst", "node", tt.controlPlane, mixedServices)
		if diff := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tt.name, diff)
		}
	}
}

func TestBGPIgnoresLinkAddresses(t *testing.T) {
	spec, d := mixed()
	if got := AnnouncementFor(spec, d, "inst").Prefixes; !slices.Equal(got, []netip.Prefix{netPrefix("147.75.194.92/32")}) {
		t.Errorf("announced Elastic IPs: %v", got)
	}
	if got := ServicesVia(spec, cluster.ViaBGP, mixedServices); !slices.Equal(got, []ServiceAddress{routedService}) {
		t.Errorf("announced Services: %v", got)
	}
	spec.Network.ElasticIPs = spec.Network.ElasticIPs[1:]
	if elasticIPs, _ := Announces(spec, d, true); elasticIPs {
		t.Error("the speaker runs for Elastic IPs that are all on the link")
	}
}

func TestStraysOnLink(t *testing.T) {
	own, pool := netIP("10.99.14.9"), netPrefix("192.168.1.200/29")
	for _, tt := range []struct {
		name, services, link string
		want                 []Stray
	}{
		{"without BGP", cluster.ServicesNone, "", []Stray{{To: pool}, {To: linkService.Prefix, Silent: true}}},
		{"named interface", cluster.ServicesMetalLB, "bond0", []Stray{{To: pool, Interface: "bond0"}, {To: linkService.Prefix, Silent: true, Interface: "bond0"}}},
		{"with BGP", cluster.ServicesBuiltin, "", []Stray{
			{To: netPrefix("147.75.41.8/30"), On: own}, {To: routedService.Prefix, On: own, Silent: true}, {To: pool}, {To: linkService.Prefix, Silent: true},
		}},
	} {
		spec, d := mixed()
		spec.Network.BGP.Services, spec.Network.Link.Interface = tt.services, tt.link
		if got := StraysFor(spec, d, mixedServices); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, expected %v", tt.name, got, tt.want)
		}
	}
}

func TestFirewallForLink(t *testing.T) {
	spec, d := mixed()
	f := FirewallFor(spec, d)
	got := fmt.Sprint(f.UDP[1:], f.BeatPort, f.BeatsTo, f.APIServer)
	if want := "[{9765 9765}] 9765 [255.255.255.255 ff02::1] [147.75.194.92 192.168.1.50 fd00:20::50]"; got != want {
		t.Errorf("got %s, expected %s", got, want)
	}
	if f := FirewallFor(balanced()); len(f.UDP) != 1 || f.BeatsTo != nil {
		t.Errorf("without link addresses: guarded %v, open to %v", f.UDP, f.BeatsTo)
	}
}
