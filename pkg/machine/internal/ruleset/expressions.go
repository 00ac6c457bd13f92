package ruleset

import (
	"bytes"
	"context"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Bits of "ct state" and "ct status".
const (
	stateInvalid, stateEstablished, stateNew, stateUntracked = 1, 2, 8, 64
	statusSeenReply, statusConfirmed, statusDNAT             = 2, 8, 32
)

// Keys and attributes that x/sys/unix lacks.
const (
	ctSourceIPv4, ctDestinationIPv4, ctSourceIPv6, ctDestinationIPv6 = 19, 20, 21, 22
	bitwiseOperation                                                 = 6
)

// register returns part of the registers, which are numbered in units of both 16 and 4 bytes.
func (e *evaluation) register(number uint64, size int) bits {
	if number < unix.NFT_REG32_00 {
		return e.registers.slice(int(number)*16, size)
	}
	return e.registers.slice(16+int(number-unix.NFT_REG32_00)*4, size)
}

// load stores a value, padded with zeros as in the kernel.
func (e *evaluation) load(number uint64, b bits) truth {
	to := e.register(number, align(len(b.value)))
	copy(to.value, b.value)
	copy(to.known, b.known)
	to.put(len(b.value), make([]byte, len(to.value)-len(b.value))...)
	return yes
}

func (e *evaluation) decide(code int32) truth {
	e.verdict.set, e.verdict.code = true, code
	return yes
}

// loadData stores a value or a verdict.
func (e *evaluation) loadData(number uint64, data attributes) truth {
	if v := data.get(unix.NFTA_DATA_VERDICT); v != nil {
		e.verdict.chain = v.text(unix.NFTA_VERDICT_CHAIN)
		return e.decide(int32(v.number(unix.NFTA_VERDICT_CODE)))
	}
	return e.load(number, exactly(data.get(unix.NFTA_DATA_VALUE)...))
}

func (e *evaluation) expression(ctx context.Context, table Table, x expression) truth {
	d := x.data
	switch x.name {
	case "entry":
		return e.entry(x.info)
	case "match":
		return e.match(x)
	case "target":
		return e.target(x)
	case "immediate":
		return e.loadData(d.number(unix.NFTA_IMMEDIATE_DREG), d.get(unix.NFTA_IMMEDIATE_DATA))
	case "payload":
		return e.payload(d)
	case "meta":
		if d.get(unix.NFTA_META_DREG) != nil {
			return e.load(d.number(unix.NFTA_META_DREG), e.meta(d.number(unix.NFTA_META_KEY)))
		}
		if d.number(unix.NFTA_META_KEY) == unix.NFT_META_MARK {
			e.setMark(e.register(d.number(unix.NFTA_META_SREG), 4))
		}
		return yes
	case "ct":
		if d.get(unix.NFTA_CT_DREG) == nil {
			return yes
		}
		if d.number(unix.NFTA_CT_KEY) != unix.NFT_CT_STATE && e.state()&(stateNew|stateEstablished) == 0 {
			return no
		}
		return e.load(d.number(unix.NFTA_CT_DREG), e.connection(d))
	case "fib":
		return e.load(d.number(unix.NFTA_FIB_DREG), e.fib(d))
	case "cmp":
		return e.compare(d.number(unix.NFTA_CMP_SREG), d.number(unix.NFTA_CMP_OP), d.value(unix.NFTA_CMP_DATA))
	case "range":
		r := d.number(unix.NFTA_RANGE_SREG)
		inside := min(e.compare(r, unix.NFT_CMP_GTE, d.value(unix.NFTA_RANGE_FROM_DATA)), e.compare(r, unix.NFT_CMP_LTE, d.value(unix.NFTA_RANGE_TO_DATA)))
		return inside.invertedIf(d.number(unix.NFTA_RANGE_OP) == unix.NFT_RANGE_NEQ)
	case "bitwise":
		return e.bitwise(d)
	case "byteorder":
		return e.byteOrder(d)
	case "lookup":
		return e.lookup(ctx, table, d)
	case "numgen":
		if modulus := d.number(unix.NFTA_NG_MODULUS); e.base.nat && modulus > 0 {
			return e.load(d.number(unix.NFTA_NG_DREG), exactly(native32(uint32(uint64(e.backend)%modulus+d.number(unix.NFTA_NG_OFFSET)))...))
		}
		e.applies.random = true
		return e.load(d.number(unix.NFTA_NG_DREG), unknown(4))
	case "limit":
		e.applies.random = true
		return maybe
	case "reject":
		return e.decide(reject)
	case "queue":
		return e.enqueue(d.number(unix.NFTA_QUEUE_FLAGS)&unix.NFT_QUEUE_FLAG_BYPASS != 0)
	case "notrack":
		e.verdict.notrack = true
		return yes
	case "nat":
		return e.nat(d)
	case "redir":
		return e.decide(translate)
	case "log", "masq", "dup", "flow_offload":
		return yes
	}
	clear(e.registers.known) // it may have written to any register
	return maybe
}

func (e *evaluation) enqueue(bypass bool) truth {
	if bypass {
		return e.decide(accept)
	}
	return e.decide(queue)
}

func (e *evaluation) payload(d attributes) truth {
	if d.get(unix.NFTA_PAYLOAD_DREG) == nil {
		return yes
	}
	var header bits
	switch d.number(unix.NFTA_PAYLOAD_BASE) {
	case unix.NFT_PAYLOAD_LL_HEADER:
		header = unknown(14)
		header.put(12, e.packet.etherType()...)
	case unix.NFT_PAYLOAD_NETWORK_HEADER:
		header = e.packet.networkHeader()
	case unix.NFT_PAYLOAD_TRANSPORT_HEADER:
		header = e.packet.transportHeader()
	}
	return e.load(d.number(unix.NFTA_PAYLOAD_DREG), header.slice(int(d.number(unix.NFTA_PAYLOAD_OFFSET)), int(d.number(unix.NFTA_PAYLOAD_LEN))))
}

func interfaceName(i Interface) []byte {
	name := make([]byte, unix.IFNAMSIZ)
	copy(name, i.Name)
	return name
}

func (e *evaluation) meta(key uint64) bits {
	switch key {
	case unix.NFT_META_LEN:
		return exactly(native32(uint32(e.packet.Length))...)
	case unix.NFT_META_PROTOCOL:
		return exactly(e.packet.etherType()...)
	case unix.NFT_META_NFPROTO:
		return exactly(e.packet.family())
	case unix.NFT_META_L4PROTO:
		return exactly(e.packet.Protocol)
	case unix.NFT_META_MARK:
		return e.mark
	case unix.NFT_META_PKTTYPE:
		return exactly(unix.PACKET_HOST)
	case unix.NFT_META_IIF:
		return exactly(native32(uint32(e.hop.In.Index))...)
	case unix.NFT_META_OIF:
		return exactly(native32(uint32(e.hop.Out.Index))...)
	case unix.NFT_META_IIFNAME, unix.NFT_META_OIFNAME:
		i := e.hop.In
		if key == unix.NFT_META_OIFNAME {
			i = e.hop.Out
		}
		if i.Name == "" && e.hop.Bridge {
			return unknown(unix.IFNAMSIZ)
		}
		return exactly(interfaceName(i)...)
	case unix.NFT_META_IIFTYPE, unix.NFT_META_OIFTYPE: // nft tests this before it reads an Ethernet header
		return unknown(2)
	case unix.NFT_META_PRANDOM:
		e.applies.random = true
	}
	return unknown(16)
}

func (e *evaluation) state() uint32 {
	switch {
	case e.untracked:
		return stateUntracked
	case before(e.hop, e.base.priority, conntrackPriority-1):
		return stateInvalid
	case e.packet.Reply:
		return stateEstablished
	}
	return stateNew
}

// translated reports whether DNAT has been applied to the connection by now.
func (e *evaluation) translated() bool {
	return e.packet.Service.IsValid() && (e.packet.Reply || !before(e.hop, e.base.priority, dnatPriority))
}

func (e *evaluation) connection(d attributes) bits {
	p := e.packet
	client, server := p.From, p.To
	var status uint32
	var direction byte
	if p.Reply {
		client, server, status, direction = server, client, statusSeenReply|statusConfirmed, 1
	}
	if e.translated() {
		status |= statusDNAT
	}
	from, to := client, server
	if d.number(unix.NFTA_CT_DIRECTION) != 0 {
		from, to = server, client
	} else if p.Service.IsValid() {
		to = p.Service
	}
	switch d.number(unix.NFTA_CT_KEY) {
	case unix.NFT_CT_STATE:
		return exactly(native32(e.state())...)
	case unix.NFT_CT_STATUS:
		return exactly(native32(status)...)
	case unix.NFT_CT_DIRECTION:
		return exactly(direction)
	case unix.NFT_CT_L3PROTOCOL:
		return exactly(p.family())
	case unix.NFT_CT_PROTOCOL:
		return exactly(p.Protocol)
	case unix.NFT_CT_SRC, ctSourceIPv4, ctSourceIPv6:
		return exactly(from.Addr().AsSlice()...)
	case unix.NFT_CT_DST, ctDestinationIPv4, ctDestinationIPv6:
		return exactly(to.Addr().AsSlice()...)
	case unix.NFT_CT_PROTO_SRC:
		return exactly(big16(from.Port())...)
	case unix.NFT_CT_PROTO_DST:
		return exactly(big16(to.Port())...)
	}
	return unknown(16)
}

func (e *evaluation) addressType(a netip.Addr) uint32 {
	if e.local(a) {
		return unix.RTN_LOCAL
	}
	return unix.RTN_UNICAST
}

// fib assumes that a reverse path filter passes, because the caller derives the hops from the routes.
func (e *evaluation) fib(d attributes) bits {
	flags, address := d.number(unix.NFTA_FIB_FLAGS), e.packet.To.Addr()
	source := flags&unix.NFTA_FIB_F_SADDR != 0
	if source {
		address = e.packet.From.Addr()
	}
	switch result := d.number(unix.NFTA_FIB_RESULT); {
	case result == unix.NFT_FIB_RESULT_ADDRTYPE:
		return exactly(native32(e.addressType(address))...)
	case source && flags&unix.NFTA_FIB_F_PRESENT != 0:
		return exactly(1)
	case source && result == unix.NFT_FIB_RESULT_OIF:
		return exactly(native32(uint32(e.hop.In.Index))...)
	}
	return unknown(16)
}

func (e *evaluation) compare(register, operator uint64, value []byte) truth {
	r := e.register(register, len(value))
	if operator == unix.NFT_CMP_EQ || operator == unix.NFT_CMP_NEQ {
		return r.equals(value).invertedIf(operator == unix.NFT_CMP_NEQ)
	}
	if !r.complete() {
		return maybe
	}
	switch order := bytes.Compare(r.value, value); operator {
	case unix.NFT_CMP_LT:
		return is(order < 0)
	case unix.NFT_CMP_LTE:
		return is(order <= 0)
	case unix.NFT_CMP_GT:
		return is(order > 0)
	default:
		return is(order >= 0)
	}
}

func (e *evaluation) bitwise(d attributes) truth {
	size := int(d.number(unix.NFTA_BITWISE_LEN))
	from, result := e.register(d.number(unix.NFTA_BITWISE_SREG), size), unknown(size)
	mask, xor := d.value(unix.NFTA_BITWISE_MASK), d.value(unix.NFTA_BITWISE_XOR)
	if d.number(bitwiseOperation) == 0 && len(mask) >= size && len(xor) >= size {
		for i := range size {
			result.value[i], result.known[i] = from.value[i]&mask[i]^xor[i], from.known[i]|^mask[i]
		}
	}
	return e.load(d.number(unix.NFTA_BITWISE_DREG), result)
}

// byteOrder reverses each number: muster runs only on little-endian processors.
func (e *evaluation) byteOrder(d attributes) truth {
	size, width := int(d.number(unix.NFTA_BYTEORDER_LEN)), int(d.number(unix.NFTA_BYTEORDER_SIZE))
	from, result := e.register(d.number(unix.NFTA_BYTEORDER_SREG), size), unknown(size)
	for i := 0; width > 0 && i < size/width*width; i++ {
		j := i/width*width + width - 1 - i%width
		result.value[i], result.known[i] = from.value[j], from.known[j]
	}
	return e.load(d.number(unix.NFTA_BYTEORDER_DREG), result)
}

func (e *evaluation) lookup(ctx context.Context, table Table, d attributes) truth {
	data, found := e.element(ctx, chainID{table, d.text(unix.NFTA_LOOKUP_SET)}, func(size int) bits {
		return e.register(d.number(unix.NFTA_LOOKUP_SREG), size)
	})
	switch to := d.number(unix.NFTA_LOOKUP_DREG); {
	case d.get(unix.NFTA_LOOKUP_DREG) == nil:
		return found.invertedIf(d.number(unix.NFTA_LOOKUP_FLAGS)&unix.NFT_LOOKUP_F_INV != 0)
	case found == yes:
		return e.loadData(to, data)
	case found == maybe && to == unix.NFT_REG_VERDICT && e.base.nat:
		e.decide(translate) // to an unknown destination
	case found == maybe && to == unix.NFT_REG_VERDICT:
		e.decide(accept) // casts doubt on the rules that follow
	default:
		clear(e.registers.known)
	}
	return found
}

func (e *evaluation) nat(d attributes) truth {
	if d.number(unix.NFTA_NAT_TYPE) != unix.NFT_NAT_DNAT {
		return e.decide(accept)
	}
	address, port := exactly(e.packet.To.Addr().AsSlice()...), exactly(big16(e.packet.To.Port())...)
	if r := d.number(unix.NFTA_NAT_REG_ADDR_MIN); r != 0 {
		address = e.register(r, len(address.value))
	}
	if r := d.number(unix.NFTA_NAT_REG_PROTO_MIN); r != 0 {
		port = e.register(r, 2)
	}
	if address.complete() && port.complete() {
		e.to = addressAndPort(address.value, port.value)
	}
	return e.decide(translate)
}

func addressAndPort(address, port []byte) netip.AddrPort {
	a, _ := netip.AddrFromSlice(address)
	return netip.AddrPortFrom(a, uint16(port[0])<<8|uint16(port[1]))
}
