package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

func publicSpec(serviceSubnets ...string) (spec cluster.Spec) {
	spec.Network.NodeAddress = cluster.AddressPublic
	for _, p := range serviceSubnets {
		spec.Kubernetes.ServiceSubnets = append(spec.Kubernetes.ServiceSubnets, netPrefix(p))
	}
	return spec
}

// serverWith returns a device with unmarked addresses, and its link. "nat:" keeps an address off the link.
func serverWith(addresses string) (device.Device, []device.Link) {
	d, link := device.Device{ID: "a", Hostname: "a"}, device.Link{Name: "eth0", Own: true}
	for word := range strings.FieldsSeq(addresses) {
		text, translated := strings.CutPrefix(word, "nat:")
		d.Addresses = append(d.Addresses, device.Address{Prefix: netPrefix(text)})
		if !translated {
			link.Addresses = append(link.Addresses, netPrefix(text))
		}
	}
	return d, []device.Link{link}
}

func TestSelectNodeAddress(t *testing.T) {
	ipv4, dual := publicSpec("10.96.0.0/16"), publicSpec("10.96.0.0/16", "fd98::/108")
	for _, tt := range []struct {
		spec            cluster.Spec
		addresses, want string // want lists the source addresses, the node addresses first
	}{
		{ipv4, "147.75.1.3/24", "[147.75.1.3]"},
		{ipv4, "10.0.0.3/24 2604::3/64 147.75.1.3/24 147.75.1.4/24", "[147.75.1.3 2604::3 147.75.1.4]"},
		{dual, "fd00::3/64 147.75.1.3/24 147.75.1.4/24 2604::3/64", "[147.75.1.3 2604::3 147.75.1.4]"},
		{dual, "fd00::3/64 147.75.1.3/24", "[147.75.1.3 fd00::3]"},
		{publicSpec("fd98::/108"), "147.75.1.3/24 2604::3/64", "[2604::3 147.75.1.3]"},
		{ipv4, "169.254.0.3/16 147.75.1.3/24 fe80::3/64", "[147.75.1.3]"},
		{dual, "147.75.1.3/24 fe80::3/64 2604::3/64", "[147.75.1.3 2604::3]"},
		{dual, "147.75.1.3/24 fe80::3/64", "[147.75.1.3]"},
		{ipv4, "10.0.0.3/24 nat:147.75.1.3/32", ""},
		{ipv4, "100.64.0.3/24 2604::3/64", ""},
	} {
		d, links := serverWith(tt.addresses)
		d, err := SelectNodeAddress(tt.spec, d, links)
		if (err != nil) != (tt.want == "") {
			t.Errorf("%s: %v", tt.addresses, err)
		}
		if err != nil {
			continue
		}
		node, err := MemberFor(cluster.Cluster{Spec: tt.spec}, d, netip.Addr{})
		if got := fmt.Sprint(SourceAddresses(node, d)); err != nil || got != tt.want || len(d.Missing()) > 0 {
			t.Errorf("%s: got %s, %v, missing %v; want %s", tt.addresses, got, err, d.Missing(), tt.want)
		}
	}
}

func TestMemberKeepsItsNodeAddress(t *testing.T) {
	read := func(spec cluster.Spec, addresses string) (device.Device, []device.Link) {
		d, links := serverWith(addresses)
		d, err := SelectNodeAddress(spec, d, links)
		if err != nil {
			t.Fatal(err)
		}
		return d, links
	}
	public, private := publicSpec("10.96.0.0/16"), cluster.Spec{}
	for _, tt := range []struct {
		joined, now cluster.Spec
		want        string
	}{{public, public, "147.75.1.3"}, {public, private, "147.75.1.3"}, {private, public, "10.0.0.3"}} {
		member, _ := read(tt.joined, "10.0.0.3/24 147.75.1.3/24")
		d, links := read(tt.now, "10.0.0.3/24 147.75.1.2/24 147.75.1.3/24")
		d, _ = d.Kept(member, links)
		if a, _ := d.Private(4); a.Prefix.Addr() != netIP(tt.want) {
			t.Errorf("the node address is %s, want %s", a.Prefix, tt.want)
		}
	}
}

func TestPublicNodesTrustNoNetwork(t *testing.T) {
	spec := publicSpec("10.96.0.0/16")
	spec.Network.Firewall.Mode = cluster.FirewallOff
	spec.Kubernetes.PodSubnets = []netip.Prefix{netPrefix("10.244.0.0/16")}
	spec.Discovery = []cluster.Discovery{{Static: []netip.Addr{netIP("46.1.2.3")}}}
	spec.Static = []cluster.StaticServer{{Addresses: []cluster.StaticAddress{{Address: netPrefix("46.1.2.3/24")}}}}
	if f := FirewallFor(spec, publicServer); !f.On || !f.MembersOnly || len(f.Trusted) > 0 {
		t.Errorf("%+v", f)
	}
}

func TestAPIServerAccessWithoutASharedAddress(t *testing.T) {
	office, local := []netip.Prefix{netPrefix("185.1.2.0/24")}, cluster.Endpoint{Address: "api.a.internal:6443", Local: true}
	for _, tt := range []struct {
		nodeAddress string
		endpoint    cluster.Endpoint
		from, want  []netip.Prefix
	}{
		{cluster.AddressPublic, local, nil, everybody},
		{cluster.AddressPublic, local, office, office},
		{cluster.AddressPublic, cluster.Endpoint{}, nil, everybody},
		{cluster.AddressPublic, cluster.Endpoint{}, office, office},
		{"", local, nil, nil},
		{"", local, office, office},
		{"", cluster.Endpoint{}, nil, nil},
	} {
		spec := cluster.Spec{Network: cluster.Network{NodeAddress: tt.nodeAddress, Firewall: cluster.Firewall{APIServerFrom: tt.from}}}
		spec.Kubernetes.Endpoint = tt.endpoint
		if f := FirewallFor(spec, publicServer); !slices.Equal(f.APIServerFrom, tt.want) || f.AnyAddress != (tt.want != nil) {
			t.Errorf("%+v: open to %v on any address: %t", tt, f.APIServerFrom, f.AnyAddress)
		}
	}
}
