package probepod

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/mustermetal/muster/pkg/internal/probe"
)

// An echo has a type (4 bytes), the sender's token (4), the packet's ID (8) and padding. See
// docs/formats.md.
const (
	echoRequest    = 0x6d755131 // "muQ1"
	echoReply      = 0x6d755231 // "muR1"
	echoHeaderSize = 16

	udpHeaderSize = 8
	maxPacketSize = 65535
)

const (
	tcpHeaderSize  = 20
	tcpFlagsOffset = 13

	flagSYN, flagRST, flagACK = 0x02, 0x04, 0x10

	// firstSYNPort is the lowest source port of a SYN probe. It is above probe.Port.
	firstSYNPort = 10000
)

var network = binary.BigEndian

// echoPayload returns a request that makes an IP packet of p.Size bytes.
func echoPayload(p probe.Packet, token uint32) []byte {
	payload := make([]byte, max(echoHeaderSize, min(p.Size, maxPacketSize)-optionsFor(p.To.Addr()).headerSize-udpHeaderSize))
	network.PutUint32(payload, echoRequest)
	network.PutUint32(payload[4:], token)
	network.PutUint64(payload[8:], p.ID)
	for i := echoHeaderSize; i < len(payload); i++ {
		payload[i] = byte(i) // zeros would not contribute to the checksum
	}
	return payload
}

// dnsQuery asks for an address of the server's family. A cluster's DNS Service and its kubernetes
// Service both have the primary family.
func dnsQuery(p probe.Packet, token uint32) ([]byte, error) {
	kind := dns.TypeA
	if p.To.Addr().Is6() {
		kind = dns.TypeAAAA
	}
	query := dns.Msg{
		MsgHdr:   dns.MsgHdr{Id: uint16(token), RecursionDesired: true},
		Question: []dns.Question{{Name: dns.Fqdn(p.Name), Qtype: kind, Qclass: dns.ClassINET}},
	}
	return query.Pack()
}

// dnsReply interprets a response whose ID matches the query's.
func dnsReply(data []byte) probe.Reply {
	var m dns.Msg
	switch err := m.Unpack(data); {
	case err != nil || !m.Response:
		return probe.Reply{Outcome: probe.BadAnswer, Detail: "malformed response"}
	case m.Rcode != dns.RcodeSuccess:
		code, known := dns.RcodeToString[m.Rcode]
		if !known {
			code = fmt.Sprintf("response code %d", m.Rcode)
		}
		return probe.Reply{Outcome: probe.BadAnswer, Detail: code}
	case !slices.ContainsFunc(m.Answer, func(r dns.RR) bool { return r.Header().Rrtype == dns.TypeA || r.Header().Rrtype == dns.TypeAAAA }):
		return probe.Reply{Outcome: probe.BadAnswer, Detail: "no address"}
	}
	return probe.Reply{Outcome: probe.Answered}
}

// synSegment returns a TCP header that starts a handshake.
func synSegment(from, to netip.AddrPort, sequence uint32) []byte {
	segment := make([]byte, tcpHeaderSize)
	network.PutUint16(segment, from.Port())
	network.PutUint16(segment[2:], to.Port())
	network.PutUint32(segment[4:], sequence)
	segment[12], segment[tcpFlagsOffset] = tcpHeaderSize/4<<4, flagSYN
	network.PutUint16(segment[14:], 64240) // Linux's initial window

	// The pseudo-headers of IPv4 and IPv6 have the same words, in a different order (RFC 9293, 3.1).
	const protocolTCP = 6
	sum := uint32(protocolTCP + tcpHeaderSize)
	for word := range slices.Chunk(slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice(), segment), 2) {
		sum += uint32(network.Uint16(word))
	}
	for sum > 0xffff {
		sum = sum&0xffff + sum>>16
	}
	network.PutUint16(segment[16:], ^uint16(sum))
	return segment
}
