package link

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/claim"
)

// maxRanges keeps a filter well below the kernel's size limit.
const maxRanges = 64

var accept, drop = bpf.RetConstant{Val: 1 << 16}, bpf.RetConstant{Val: 0}

// require drops a packet unless the loaded value passes the test.
func require(load bpf.Instruction, test bpf.JumpTest, value uint32) []bpf.Instruction {
	return []bpf.Instruction{load, bpf.JumpIf{Cond: test, Val: value, SkipTrue: 1}, drop}
}

// beatFilter accepts either the urgent or the routine beats of a cluster, if no router has forwarded them.
func beatFilter(six bool, cluster claim.ID, urgent bool) []bpf.Instruction {
	const (
		payload = 8          // the filter of a UDP socket starts at the UDP header
		network = 0xfff00000 // SKF_NET_OFF
	)
	hops, flag := uint32(network+8), bpf.JumpBitsNotSet
	if six {
		hops = network + 7
	}
	if urgent {
		flag = bpf.JumpBitsSet
	}
	return append(slices.Concat(
		require(bpf.LoadAbsolute{Off: hops, Size: 1}, bpf.JumpEqual, hopLimit),
		require(bpf.LoadAbsolute{Off: payload, Size: 4}, bpf.JumpEqual, binary.BigEndian.Uint32([]byte(claim.Magic))),
		require(bpf.LoadAbsolute{Off: payload + claim.ClusterOffset, Size: 4}, bpf.JumpEqual, binary.BigEndian.Uint32(cluster[:])),
		require(bpf.LoadAbsolute{Off: payload + claim.FlagsOffset, Size: 1}, flag, claim.FlagUrgent),
	), accept)
}

// neighbourFilter accepts the ARP or neighbour discovery packets in which a host uses one of addrs, or
// asks for one of held. It compares only the last four bytes of an address.
func neighbourFilter(key segmentKey, addrs, held []netip.Addr) []bpf.Instruction {
	// The socket of an interface also sees the packets of its VLANs.
	own := slices.Concat(
		require(bpf.LoadExtension{Num: bpf.ExtInterfaceIndex}, bpf.JumpEqual, uint32(key.index)),
		require(bpf.LoadExtension{Num: bpf.ExtType}, bpf.JumpLessThan, unix.PACKET_OTHERHOST),
	)
	if !key.six {
		const sender, target = ethernetSize + 14, ethernetSize + 24
		return append(slices.Concat(own, acceptAny(sender, addrs), acceptAny(target, held)), drop)
	}
	const icmp, solicitation, advertisement = ethernetSize + ipv6Size, 135, 136
	kind := bpf.LoadAbsolute{Off: icmp, Size: 1}
	return append(slices.Concat(own,
		require(bpf.LoadAbsolute{Off: ethernetSize + 6, Size: 1}, bpf.JumpEqual, unix.IPPROTO_ICMPV6),
		require(kind, bpf.JumpGreaterOrEqual, solicitation), require(kind, bpf.JumpLessOrEqual, advertisement), acceptAny(icmp+20, held),
		require(kind, bpf.JumpEqual, advertisement), acceptAny(icmp+20, addrs),
	), drop)
}

// acceptAny accepts a packet if the four bytes at offset are the end of one of addrs.
func acceptAny(offset uint32, addrs []netip.Addr) []bpf.Instruction {
	program := []bpf.Instruction{bpf.LoadAbsolute{Off: offset, Size: 4}}
	for _, r := range ranges(addrs) {
		program = append(program, bpf.JumpIf{Cond: bpf.JumpLessThan, Val: r[0], SkipTrue: 2}, bpf.JumpIf{Cond: bpf.JumpGreaterThan, Val: r[1], SkipTrue: 1}, accept)
	}
	return program
}

// ranges covers the last four bytes of addrs with at most maxRanges ranges, bridging small gaps first.
func ranges(addrs []netip.Addr) [][2]uint32 {
	values := make([]uint32, len(addrs))
	for i, addr := range addrs {
		a := addr.As16()
		values[i] = binary.BigEndian.Uint32(a[12:])
	}
	slices.Sort(values)
	for gap := uint64(1); ; gap *= 2 {
		var out [][2]uint32
		for _, v := range values {
			if last := len(out) - 1; last >= 0 && uint64(v-out[last][1]) <= gap {
				out[last][1] = v
			} else {
				out = append(out, [2]uint32{v, v})
			}
		}
		if len(out) <= maxRanges {
			return out
		}
	}
}
