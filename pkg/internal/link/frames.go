package link

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/claim"
)

const (
	// hopLimit proves that a packet has not crossed a router.
	hopLimit = 255

	ethernetSize, minimumFrame = 14, 60
	arpSize, ipv6Size          = 28, 40
	// nonceOption (RFC 3971) carries the mark in neighbour discovery. In ARP, the padding does.
	nonceOption = 14
)

var broadcast = claim.MAC{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}

// message is a received ARP or neighbour discovery packet.
type message struct {
	mac  claim.MAC
	mark claim.Mark
	uses netip.Addr // an address that the sender uses as its own, if any
	asks netip.Addr // an address that the sender is resolving or probing, if any
	from netip.Addr // the source of a request; unspecified in a probe
}

func parseFrame(frame []byte) (m message, ok bool) {
	if len(frame) < ethernetSize {
		return m, false
	}
	switch binary.BigEndian.Uint16(frame[12:]) {
	case unix.ETH_P_ARP:
		m, ok = parseARP(frame[ethernetSize:])
	case unix.ETH_P_IPV6:
		m, ok = parseNDP(claim.MAC(frame[6:]), frame[ethernetSize:])
	}
	return m, ok && m.mac != claim.MAC{} && m.mac[0]&1 == 0
}

func parseARP(b []byte) (m message, ok bool) {
	var p arp.Packet
	if len(b) < arpSize || b[4] != 6 || b[5] != 4 || p.UnmarshalBinary(b) != nil || p.ProtocolType != unix.ETH_P_IP {
		return m, false
	}
	m.mac, m.from = claim.MAC(p.SenderHardwareAddr), p.SenderIP
	copy(m.mark[:], b[arpSize:])
	if !p.SenderIP.IsUnspecified() {
		m.uses = p.SenderIP
	}
	if p.Operation == arp.OperationRequest && p.TargetIP != p.SenderIP {
		m.asks = p.TargetIP
	}
	return m, p.Operation == arp.OperationRequest || p.Operation == arp.OperationReply
}

func parseNDP(source claim.MAC, b []byte) (m message, ok bool) {
	if len(b) < ipv6Size || b[6] != unix.IPPROTO_ICMPV6 || b[7] != hopLimit {
		return m, false
	}
	const fixed = 24 // the size of a solicitation or an advertisement without options
	size := int(binary.BigEndian.Uint16(b[4:]))
	if size < fixed || size > len(b)-ipv6Size {
		return m, false
	}
	body := b[ipv6Size:][:size]
	parsed, err := ndp.ParseMessage(body[:fixed])
	if err != nil {
		return m, false
	}
	m.mac, m.from = source, netip.AddrFrom16([16]byte(b[8:]))
	linkOption := ndp.Source
	switch p := parsed.(type) {
	case *ndp.NeighborSolicitation:
		m.asks = p.TargetAddress
	case *ndp.NeighborAdvertisement:
		m.uses, linkOption = p.TargetAddress, ndp.Target
	default:
		return m, false
	}
	// Only two options matter, so those of router advertisements are never parsed.
	for options := body[fixed:]; len(options) > 0; options = options[8*int(options[1]):] {
		switch {
		case len(options) < 2 || options[1] == 0 || 8*int(options[1]) > len(options):
			return m, false
		case options[0] == byte(linkOption) && options[1] == 1:
			m.mac = claim.MAC(options[2:])
		case options[0] == nonceOption && options[1] == 2:
			m.mark = claim.Mark(options[2:])
		}
	}
	return m, true
}

// packetFrame encodes a probe or an announcement. A probe has no source address (RFC 5227, RFC 4862),
// so it changes no neighbour cache.
func packetFrame(self claim.MAC, p claim.Packet) ([]byte, error) {
	switch {
	case p.Addr.Is4() && p.Kind == claim.Probe:
		return arpFrame(self, broadcast, arp.OperationRequest, netip.IPv4Unspecified(), claim.MAC{}, p.Addr, p.Mark)
	case p.Addr.Is4() && p.Kind == claim.AnnounceRequest:
		return arpFrame(self, broadcast, arp.OperationRequest, p.Addr, claim.MAC{}, p.Addr, p.Mark)
	case p.Addr.Is4():
		return arpFrame(self, broadcast, arp.OperationReply, p.Addr, self, p.Addr, p.Mark)
	case p.Kind != claim.Probe:
		return advertisement(self, p.Addr, message{from: netip.IPv6Unspecified()}, p.Mark)
	}
	group, err := ndp.SolicitedNodeMulticast(p.Addr)
	if err != nil {
		return nil, err
	}
	return ndpFrame(self, multicastMAC(group), netip.IPv6Unspecified(), group, &ndp.NeighborSolicitation{TargetAddress: p.Addr, Options: []ndp.Option{nonce(p.Mark)}})
}

func answerFrame(self claim.MAC, request message, mark claim.Mark) ([]byte, error) {
	if request.asks.Is4() {
		return arpFrame(self, request.mac, arp.OperationReply, request.asks, request.mac, request.from, mark)
	}
	return advertisement(self, request.asks, request, mark)
}

func arpFrame(self, to claim.MAC, op arp.Operation, sender netip.Addr, targetMAC claim.MAC, target netip.Addr, mark claim.Mark) ([]byte, error) {
	p, err := arp.NewPacket(op, self[:], sender, targetMAC[:], target)
	if err != nil {
		return nil, err
	}
	body, err := p.MarshalBinary()
	return ethernetFrame(self, to, unix.ETH_P_ARP, append(body, mark[:]...)), err
}

// advertisement answers a solicitation. Without a source address in it, the answer goes to all nodes.
func advertisement(self claim.MAC, addr netip.Addr, request message, mark claim.Mark) ([]byte, error) {
	na := &ndp.NeighborAdvertisement{Solicited: true, Override: true, TargetAddress: addr, Options: []ndp.Option{
		&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: self[:]}, nonce(mark),
	}}
	to, toMAC := request.from, request.mac
	if to.IsUnspecified() {
		to, na.Solicited = netip.IPv6LinkLocalAllNodes(), false
		toMAC = multicastMAC(to)
	}
	return ndpFrame(self, toMAC, addr, to, na)
}

func nonce(mark claim.Mark) ndp.Option {
	return &ndp.RawOption{Type: nonceOption, Length: 2, Value: mark[:]}
}

func multicastMAC(group netip.Addr) claim.MAC {
	g := group.As16()
	return claim.MAC{0x33, 0x33, g[12], g[13], g[14], g[15]}
}

func ndpFrame(self, toMAC claim.MAC, from, to netip.Addr, m ndp.Message) ([]byte, error) {
	body, err := ndp.MarshalMessageChecksum(m, from, to)
	header := []byte{6 << 4, 0, 0, 0, byte(len(body) >> 8), byte(len(body)), unix.IPPROTO_ICMPV6, hopLimit}
	return ethernetFrame(self, toMAC, unix.ETH_P_IPV6, slices.Concat(header, from.AsSlice(), to.AsSlice(), body)), err
}

func ethernetFrame(from, to claim.MAC, protocol uint16, payload []byte) []byte {
	frame := slices.Concat(to[:], from[:], binary.BigEndian.AppendUint16(nil, protocol), payload)
	return append(frame, make([]byte, max(0, minimumFrame-len(frame)))...)
}
