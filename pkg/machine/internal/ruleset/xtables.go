package ruleset

import (
	"bytes"
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// fields is a C struct from linux/netfilter/xt_*.h. Fields beyond its end read as zero.
type fields []byte

func (f fields) bytes(at, size int) []byte {
	if at+size > len(f) {
		return make([]byte, size)
	}
	return f[at : at+size]
}

func (f fields) u8(at int) uint8   { return f.bytes(at, 1)[0] }
func (f fields) u16(at int) uint16 { return binary.NativeEndian.Uint16(f.bytes(at, 2)) }
func (f fields) u32(at int) uint32 { return binary.NativeEndian.Uint32(f.bytes(at, 4)) }

// within tests a value against a minimum and the maximum that follows it.
func (f fields) within(at int, v uint16) truth { return is(f.u16(at) <= v && v <= f.u16(at+2)) }

// match evaluates an iptables match.
func (e *evaluation) match(x expression) truth {
	f, p := fields(x.info), e.packet
	ports := func(inverted uint8) truth {
		return min(f.within(0, p.From.Port()).invertedIf(inverted&1 != 0), f.within(4, p.To.Port()).invertedIf(inverted&2 != 0))
	}
	switch name := x.extension; {
	case name == "udp":
		return ports(f.u8(8))
	case name == "tcp" && f.u8(8) == 0: // without --tcp-option
		return min(ports(f.u8(11)), is(p.tcpFlags()&f.u8(9) == f.u8(10)).invertedIf(f.u8(11)&4 != 0))
	case name == "multiport" && x.revision == 1:
		return multiport(f, p)
	case name == "length":
		return f.within(0, uint16(p.Length)).invertedIf(f.u8(4) != 0)
	case name == "state":
		return is(f.u32(0)&e.state() != 0)
	case name == "conntrack" && x.revision >= 2:
		return e.conntrack(f)
	case name == "mark" && x.revision == 1:
		masked := unknown(4)
		for i, mask := range f.bytes(4, 4) {
			masked.value[i], masked.known[i] = e.mark.value[i]&mask, e.mark.known[i]|^mask
		}
		return masked.equals(f.bytes(0, 4)).invertedIf(f.u8(8) != 0)
	case name == "addrtype" && x.revision == 1:
		test := func(types uint16, a netip.Addr, invert uint32) truth {
			return max(is(types == 0), is(types&(1<<e.addressType(a)) != 0).invertedIf(f.u32(4)&invert != 0))
		}
		return min(test(f.u16(0), p.From.Addr(), 1), test(f.u16(2), p.To.Addr(), 2))
	case name == "iprange" && x.revision == 1:
		test := func(at int, a []byte, flag uint8) truth {
			inside := is(bytes.Compare(f.bytes(at, len(a)), a) <= 0 && bytes.Compare(a, f.bytes(at+16, len(a))) <= 0)
			return max(is(f.u8(64)&flag == 0), inside.invertedIf(f.u8(64)&(flag<<4) != 0))
		}
		return min(test(0, p.From.Addr().AsSlice(), 1), test(32, p.To.Addr().AsSlice(), 2))
	case name == "pkttype":
		return is(f.u32(0) == unix.PACKET_HOST).invertedIf(f.u32(4) != 0)
	case name == "rpfilter": // see fib
		return yes.invertedIf(f.u8(0)&8 != 0)
	case name == "rt", name == "frag", name == "hbh", name == "dst", name == "ah": // IPv6 extension headers
		return no
	case name == "statistic" && e.base.nat:
		return is(e.backend == 0)
	case name == "statistic", name == "limit", name == "hashlimit":
		e.applies.random = true
	}
	return maybe
}

func multiport(f fields, p Packet) truth {
	const source, destination = 0, 1
	found := false
	for i := 0; i < int(f.u8(1)); i++ {
		first := f.u16(2 + 2*i)
		if f.u8(32+i) != 0 { // a range
			i++
		}
		has := func(port uint16) bool { return first <= port && port <= f.u16(2+2*i) }
		found = found || f.u8(0) != destination && has(p.From.Port()) || f.u8(0) != source && has(p.To.Port())
	}
	return is(found).invertedIf(f.u8(47) != 0)
}

func (e *evaluation) conntrack(f fields) truth {
	const byState, stateAlias, dnat, untracked = 1, 1 << 13, 1 << 7, 1 << 8
	state, flags, result := uint16(e.state()), f.u16(146), yes
	if e.untracked {
		state = untracked
	} else if e.translated() {
		state |= dnat
	}
	if flags&byState != 0 {
		result = is(f.u16(150)&state != 0).invertedIf(f.u16(148)&byState != 0)
	}
	if flags&^(byState|stateAlias) != 0 {
		return min(result, maybe)
	}
	return result
}

// target runs an iptables target.
func (e *evaluation) target(x expression) truth {
	f := fields(x.info)
	switch x.extension {
	case "REJECT":
		return e.decide(reject)
	case "NFQUEUE":
		return e.enqueue(x.revision >= 2 && f.u16(4)&1 != 0)
	case "NOTRACK":
		e.verdict.notrack = true
	case "CT":
		e.verdict.notrack = f.u16(0)&1 != 0
	case "MARK":
		mark := unknown(4)
		for i, mask := range f.bytes(4, 4) {
			mark.value[i], mark.known[i] = e.mark.value[i]&^mask^f.u8(i), e.mark.known[i]|mask
		}
		e.setMark(mark)
	case "DNAT":
		to := e.packet.To
		flags, address, port := f.u32(0), f.bytes(4, to.Addr().BitLen()/8), f.bytes(36, 2)
		if x.revision == 0 {
			flags, address, port = f.u32(4), f.bytes(8, 4), f.bytes(16, 2)
		}
		if flags&unix.NF_NAT_RANGE_MAP_IPS == 0 {
			address = to.Addr().AsSlice()
		}
		if flags&unix.NF_NAT_RANGE_PROTO_SPECIFIED == 0 {
			port = big16(to.Port())
		}
		e.to = addressAndPort(address, port)
		return e.decide(translate)
	case "REDIRECT", "NETMAP":
		return e.decide(translate)
	}
	return yes
}
