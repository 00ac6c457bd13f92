package announce

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/device"
)

// TestAnnounceWithinOneAS: the router has the servers' own AS number, as many people
// configure one of theirs (docs/cookbook/ipv6-vyos.md; VyOS runs FRR).
func TestAnnounceWithinOneAS(t *testing.T) {
	r := newRack(t, "/usr/lib/frr/bgpd", "frr")
	d := serverDevice(1, "s3cret")
	d.BGPNeighbors = slices.DeleteFunc(d.BGPNeighbors, func(n device.Neighbor) bool { return n.PeerAS != 65530 })
	for i := range d.BGPNeighbors {
		d.BGPNeighbors[i].PeerAS, d.BGPNeighbors[i].Multihop = d.BGPNeighbors[i].CustomerAS, false
	}
	startServer(t, "one", serverConfig{Device: d, EIPs: []netip.Prefix{eip, eip6}})
	router := r.startFRR(65000, "169.254.255.1")
	r.dump = router.tables
	r.expectHops(20*time.Second, "the router has the IPv4 address", eip, "10.70.1.1")
	r.expectHops(20*time.Second, "the router has the IPv6 address", eip6, "fd70:1::1")
}
