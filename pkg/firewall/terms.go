package firewall

import (
	"encoding/binary"
	"net"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
)

// term is a part of a rule: a match or an action. It lists alternatives, each of which gets its
// own rule. A term without alternatives matches no packet, so its rule is omitted.
type term [][]expr.Any

// register holds the value that a match compares. nft(8) uses the same one.
const register = 1

// loopbackIndex is the interface index of lo in every network namespace.
const loopbackIndex = 1

var (
	always       = term{nil}
	tcp          = protocols(unix.IPPROTO_TCP)
	udp          = protocols(unix.IPPROTO_UDP)
	fromLoopback = term{{meta(expr.MetaKeyIIF), compare(expr.CmpOpEq, native(loopbackIndex))}}
	notRoot      = term{{meta(expr.MetaKeySKUID), compare(expr.CmpOpNeq, native(0))}}
	toThisServer = term{{&expr.Fib{Register: register, FlagDADDR: true, ResultADDRTYPE: true}, compare(expr.CmpOpEq, native(unix.RTN_LOCAL))}}
	established  = term{{
		&expr.Ct{Register: register, Key: expr.CtKeySTATE},
		and(native(expr.CtStateBitESTABLISHED | expr.CtStateBitRELATED)),
		compare(expr.CmpOpNeq, native(0)),
	}}
	replies = term{{&expr.Ct{Register: register, Key: expr.CtKeyDIRECTION}, compare(expr.CmpOpEq, []byte{1})}} // IP_CT_DIR_REPLY

	count       = term{{&expr.Counter{}}}
	accept      = term{{&expr.Verdict{Kind: expr.VerdictAccept}}}
	drop        = term{{&expr.Verdict{Kind: expr.VerdictDrop}}}
	jumpToGuard = term{{&expr.Verdict{Kind: expr.VerdictJump, Chain: guardChain}}}
	reset       = term{{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}}
)

// field is a property of a packet that rules match on.
type field struct {
	name string // in nft's syntax
	load expr.Any
	key  nftables.SetDatatype
}

var (
	nfproto         = field{"meta nfproto", meta(expr.MetaKeyNFPROTO), nftables.TypeNFProto}
	l4proto         = field{"meta l4proto", meta(expr.MetaKeyL4PROTO), nftables.TypeInetProto}
	destinationPort = header("th dport", expr.PayloadBaseTransportHeader, 2, nftables.TypeInetService)
	ipSource        = header("ip saddr", expr.PayloadBaseNetworkHeader, 12, nftables.TypeIPAddr)
	ipDestination   = header("ip daddr", expr.PayloadBaseNetworkHeader, 16, nftables.TypeIPAddr)
	ip6Source       = header("ip6 saddr", expr.PayloadBaseNetworkHeader, 8, nftables.TypeIP6Addr)
	ip6Destination  = header("ip6 daddr", expr.PayloadBaseNetworkHeader, 24, nftables.TypeIP6Addr)
)

func header(name string, base expr.PayloadBase, offset uint32, key nftables.SetDatatype) field {
	return field{name, &expr.Payload{DestRegister: register, Base: base, Offset: offset, Len: key.Bytes}, key}
}

func (f field) isAddress() bool { return f.key.Bytes >= net.IPv4len }

// inSet is a lookup in an anonymous set, together with the set's content.
type inSet struct {
	expr.Any  // always nil; embedded so that a rule can hold an inSet
	key       nftables.SetDatatype
	intervals []interval
}

// maxIntervals limits the size of a set. The library sends all elements in one netlink
// attribute, whose 16-bit length overflows silently at about 1,000 IPv6 intervals.
const maxIntervals = 500

// in matches packets whose field is in any of the intervals.
func (f field) in(list ...interval) term {
	var t term
	for part := range slices.Chunk(merge(list), maxIntervals) {
		i := part[0]
		switch bits := i.prefixBits(); {
		case len(part) > 1:
			t = append(t, []expr.Any{f.load, &inSet{key: f.key, intervals: part}})
		case i.isSingle():
			t = append(t, []expr.Any{f.load, compare(expr.CmpOpEq, i.first)})
		case bits < 0 || !f.isAddress():
			t = append(t, []expr.Any{f.load, &expr.Range{Op: expr.CmpOpEq, Register: register, FromData: i.first, ToData: i.last}})
		case bits == 0:
			return always
		default:
			t = append(t, []expr.Any{f.load, and(net.CIDRMask(bits, 8*len(i.first))), compare(expr.CmpOpEq, i.first)})
		}
	}
	return t
}

func protocols(numbers ...byte) term {
	var list []interval
	for _, n := range numbers {
		list = append(list, single([]byte{n}))
	}
	return l4proto.in(list...)
}

func toPorts(ports ...cluster.PortRange) term {
	var list []interval
	for _, p := range ports {
		list = append(list, interval{binary.BigEndian.AppendUint16(nil, p.First), binary.BigEndian.AppendUint16(nil, p.Last)})
	}
	return destinationPort.in(list...)
}

func toPort(port uint16) term { return toPorts(cluster.PortRange{First: port, Last: port}) }

func meta(key expr.MetaKey) expr.Any { return &expr.Meta{Key: key, Register: register} }

func compare(op expr.CmpOp, value []byte) expr.Any {
	return &expr.Cmp{Op: op, Register: register, Data: value}
}

func and(mask []byte) expr.Any {
	return &expr.Bitwise{SourceRegister: register, DestRegister: register, Len: uint32(len(mask)), Mask: mask, Xor: make([]byte, len(mask))}
}

func native(value uint32) []byte { return binary.NativeEndian.AppendUint32(nil, value) }
