// Package ruleset works out what the kernel's packet filters would do with a packet, without sending
// one. It reads nftables, which includes iptables-nft, and iptables-legacy, and needs only
// CAP_NET_ADMIN.
//
// It reads only the chains that a packet reaches, and asks the kernel for single set elements, so it
// copes with kube-proxy's rules for any number of Services. A match that it cannot evaluate makes the
// result uncertain.
package ruleset

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Packet is a TCP or UDP packet, with the addresses that it has while it is routed.
type Packet struct {
	Protocol uint8 // unix.IPPROTO_TCP or unix.IPPROTO_UDP
	From, To netip.AddrPort
	Length   int  // of the IP packet
	Reply    bool // answers the first packet of a connection
	// Service is the connection's destination before DNAT, if it is translated.
	Service netip.AddrPort
}

// Hook is a point at which the kernel runs filters.
type Hook int

// Hooks. The first five have the kernel's numbers.
const (
	Prerouting Hook = iota
	Input
	Forward
	Output
	Postrouting
	Ingress
	Egress
)

// Interface is a network interface. The zero value means none.
type Interface struct {
	Name  string
	Index int
}

// Hop is a hook that a packet passes.
type Hop struct {
	Hook    Hook
	Bridge  bool // the hook of the bridge family, where In and Out are ports
	In, Out Interface
}

// Priorities at which the kernel tracks connections and translates addresses.
const conntrackPriority, dnatPriority, snatPriority = -200, -100, 100

// seenAt returns the packet as a chain sees it, which may be on the untranslated side of DNAT.
func (p Packet) seenAt(h Hop, priority int32) Packet {
	switch {
	case !p.Service.IsValid():
	case !p.Reply && before(h, priority, dnatPriority):
		p.To = p.Service
	case p.Reply && (h.Hook == Egress || h.Bridge && h.Hook >= Output || h.Hook == Postrouting && priority > snatPriority):
		p.From = p.Service
	}
	return p
}

// before reports whether a chain runs before the given priority of a packet's first IP hook.
func before(h Hop, priority, limit int32) bool {
	if h.Bridge {
		return h.Hook == Prerouting && priority < 0 // br_netfilter runs the IP hooks at priority 0
	}
	return h.Hook == Ingress || (h.Hook == Prerouting || h.Hook == Output) && priority <= limit
}

func (p Packet) family() uint8 {
	if p.To.Addr().Is4() {
		return unix.NFPROTO_IPV4
	}
	return unix.NFPROTO_IPV6
}

func (p Packet) tcpFlags() byte {
	const syn, ack = 0x02, 0x10
	if p.Reply {
		return syn | ack
	}
	return syn
}

// bits is a value of which only some bits are known.
type bits struct{ value, known []byte }

func unknown(size int) bits { return bits{make([]byte, size), make([]byte, size)} }

func exactly(value ...byte) bits {
	b := unknown(len(value))
	b.put(0, value...)
	return b
}

func (b bits) put(at int, value ...byte) {
	for i, v := range value {
		b.value[at+i], b.known[at+i] = v, 0xff
	}
}

func (b bits) slice(at, size int) bits {
	if at < 0 || at+size > len(b.value) {
		return unknown(size)
	}
	return bits{b.value[at : at+size], b.known[at : at+size]}
}

func (b bits) complete() bool {
	for _, k := range b.known {
		if k != 0xff {
			return false
		}
	}
	return true
}

func (b bits) equals(value []byte) truth {
	for i, v := range value {
		if (b.value[i]^v)&b.known[i] != 0 {
			return no
		}
	}
	if b.complete() {
		return yes
	}
	return maybe
}

func big16(v uint16) []byte    { return binary.BigEndian.AppendUint16(nil, v) }
func native32(v uint32) []byte { return binary.NativeEndian.AppendUint32(nil, v) }

func (p Packet) networkHeader() bits {
	if p.To.Addr().Is4() {
		h := unknown(20)
		h.put(0, 0x45, 0)
		h.put(2, big16(uint16(p.Length))...)
		h.put(6, 0, 0)
		h.known[6] = 0xbf // not a fragment, but DF may be set
		h.put(9, p.Protocol)
		h.put(12, p.From.Addr().AsSlice()...)
		h.put(16, p.To.Addr().AsSlice()...)
		return h
	}
	h := unknown(40)
	h.put(0, 0x60)
	h.put(4, big16(uint16(p.Length-40))...)
	h.put(6, p.Protocol)
	h.put(8, p.From.Addr().AsSlice()...)
	h.put(24, p.To.Addr().AsSlice()...)
	return h
}

func (p Packet) transportHeader() bits {
	h := unknown(20)
	h.put(0, big16(p.From.Port())...)
	h.put(2, big16(p.To.Port())...)
	if p.Protocol == unix.IPPROTO_TCP {
		h.put(13, p.tcpFlags())
	} else {
		h.put(4, big16(uint16(p.Length-len(p.networkHeader().value)))...)
	}
	return h
}

func (p Packet) etherType() []byte {
	if p.To.Addr().Is4() {
		return big16(unix.ETH_P_IP)
	}
	return big16(unix.ETH_P_IPV6)
}

// truth is three-valued: min is "and", and max is "or".
type truth int

const (
	no truth = iota
	maybe
	yes
)

func is(b bool) truth {
	if b {
		return yes
	}
	return no
}

func (t truth) invertedIf(invert bool) truth {
	if invert {
		return yes - t
	}
	return t
}
