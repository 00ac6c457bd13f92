package peers

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/discovery"
	"github.com/mustermetal/muster/pkg/plan"
)

// Each element of spec.discovery is a way of its own, but all lists are one.
func TestWays(t *testing.T) {
	c := cluster.Cluster{Spec: cluster.Spec{ID: id("5")}}
	at := netip.MustParseAddr
	c.Spec.Discovery = []cluster.Discovery{
		{Subnet: "private"}, {Static: []netip.Addr{at("10.0.0.1")}}, {DNS: "k8s.example.net"}, {Multicast: true},
		{PacketAPI: cluster.PacketAPI{URL: "https://api.example.net", Project: "p1"}}, {EIP: true}, {Static: []netip.Addr{at("10.0.0.2")}},
	}
	ways := discoveryMethods(c, bootstrap.Self{Inst: id("1"), Node: plan.Node{Private: at("10.0.0.3")}}, nil, nil)
	var names []string
	for _, w := range ways {
		names = append(names, w.Name())
	}
	want := []string{"static", "subnet private", "dns k8s.example.net", "multicast", "packetAPI p1", "eip"}
	if diff := cmp.Diff(want, names); diff != "" {
		t.Errorf("ways (-want +got):\n%s", diff)
	}
	if listed := ways[0].(discovery.Static); len(listed) != 2 {
		t.Errorf("listed: %v", listed)
	}
}
