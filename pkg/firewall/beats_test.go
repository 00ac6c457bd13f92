package firewall

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/plan"
)

// Beats arrive from sources that the firewall does not trust. Other packets for the link port do not.
func TestBeats(t *testing.T) {
	s := newSite(t)
	s.outside.ip(t, "addr add fe80::2/64 dev up1 nodad")
	spec := spec(t, "")
	spec.Network.ElasticIPs = []cluster.ElasticIP{{Address: prefix("10.99.14.50/32"), Via: cluster.ViaLink}, {Address: prefix("fd00:1::50/128"), Via: cluster.ViaLink}}
	port := spec.Ports.LinkPort()
	server, err := net.ListenUDP("udp", &net.UDPAddr{Port: int(port)})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	send := func(from, to netip.Addr) {
		t.Helper()
		var err error
		s.outside.do(func() {
			var c *net.UDPConn
			if c, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0))); err == nil {
				defer c.Close()
				_, err = c.WriteToUDPAddrPort([]byte(to.String()), netip.AddrPortFrom(to, port))
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	neighbour := addr("147.75.100.2")
	for _, spec.Network.NodeAddress = range []string{cluster.AddressPrivate, cluster.AddressPublic} {
		load(t, plan.FirewallFor(spec, device.Device{Addresses: []device.Address{{Prefix: prefix("147.75.100.3/31"), Public: true}, {Prefix: prefix("10.99.14.9/24")}}}))
		for _, beat := range [][2]netip.Addr{{neighbour, addr("255.255.255.255")}, {addr("fe80::2%up1"), addr("ff02::1%up1")}} {
			send(neighbour, public) // unicast from the same link, which is dropped
			send(beat[0], beat[1])
			buffer := make([]byte, 64)
			_ = server.SetReadDeadline(time.Now().Add(open))
			if n, err := server.Read(buffer); err != nil || string(buffer[:n]) != beat[1].String() {
				t.Errorf("%s node addresses: received the packet for %q, %v; expected the beat to %s", spec.Network.NodeAddress, buffer[:n], err, beat[1])
			}
		}
	}
}
