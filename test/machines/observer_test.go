package machines

import (
	"encoding/binary"
	"maps"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"golang.org/x/sys/unix"
)

const (
	ethernetHeader, ipv6Header = 14, 40
	// askPeriod is how often an observer asks for each address.
	askPeriod = 200 * time.Millisecond
)

// claims counts the packets in which a MAC address answered for an address or announced it.
type claims map[netip.Addr]map[string]int

// observer sends ARP requests and neighbour solicitations on one segment, and records all claims. It
// is separate from the client, whose neighbour cache the answers would otherwise keep up to date.
type observer struct {
	*tap
	seen claims
}

// observe asks for addrs from an interface that has the given source addresses, IPv4 first.
func observe(t *testing.T, n namespace, name string, source [2]netip.Addr, addrs []netip.Addr) *observer {
	o := &observer{seen: claims{}}
	o.tap = n.tap(t, name, func(frame []byte) {
		if addr, mac := claimIn(frame); slices.Contains(addrs, addr) {
			if o.seen[addr] == nil {
				o.seen[addr] = map[string]int{}
			}
			o.seen[addr][mac.String()]++
		}
	})
	self := n.link(t, name).Attrs().HardwareAddr
	var requests [][]byte
	for _, addr := range addrs {
		requests = append(requests, request(t, self, source, addr))
	}
	go func() {
		for range time.Tick(askPeriod) {
			for _, frame := range requests {
				if _, err := o.Write(frame); err != nil {
					return // the test has ended
				}
			}
		}
	}()
	return o
}

// claims returns what the observer has seen since the last reset.
func (o *observer) claims() claims {
	o.Lock()
	defer o.Unlock()
	seen := claims{}
	for addr, macs := range o.seen {
		seen[addr] = maps.Clone(macs)
	}
	return seen
}

func (o *observer) reset() {
	o.Lock()
	defer o.Unlock()
	clear(o.seen)
}

func request(t *testing.T, self net.HardwareAddr, source [2]netip.Addr, addr netip.Addr) []byte {
	if addr.Is4() {
		p, err := arp.NewPacket(arp.OperationRequest, self, source[0], make(net.HardwareAddr, 6), addr)
		must(t, err)
		body, err := p.MarshalBinary()
		must(t, err)
		return slices.Concat([]byte{255, 255, 255, 255, 255, 255}, self, []byte{0x08, 0x06}, body)
	}
	group, err := ndp.SolicitedNodeMulticast(addr)
	must(t, err)
	body, err := ndp.MarshalMessageChecksum(&ndp.NeighborSolicitation{
		TargetAddress: addr, Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: self}},
	}, source[1], group)
	must(t, err)
	return slices.Concat([]byte{0x33, 0x33}, group.AsSlice()[12:], self, []byte{0x86, 0xdd},
		[]byte{6 << 4, 0, 0, 0, 0, byte(len(body)), unix.IPPROTO_ICMPV6, 255}, source[1].AsSlice(), group.AsSlice(), body)
}

// claimIn returns the sender of an ARP packet, or the target of a neighbour advertisement.
func claimIn(frame []byte) (netip.Addr, net.HardwareAddr) {
	const advertisement, target = 136, ipv6Header + 8
	switch packet := frame[ethernetHeader:]; binary.BigEndian.Uint16(frame[12:]) {
	case unix.ETH_P_ARP:
		var p arp.Packet
		if p.UnmarshalBinary(packet) == nil {
			return p.SenderIP, p.SenderHardwareAddr
		}
	case unix.ETH_P_IPV6:
		if len(packet) >= target+16 && packet[6] == unix.IPPROTO_ICMPV6 && packet[ipv6Header] == advertisement {
			return netip.AddrFrom16([16]byte(packet[target:])), frame[6:12]
		}
	}
	return netip.Addr{}, nil
}
