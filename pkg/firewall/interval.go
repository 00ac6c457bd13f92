package firewall

import (
	"bytes"
	"net"
	"slices"

	"github.com/google/nftables"
)

// interval is an inclusive range of addresses, ports or protocols, in network byte order.
type interval struct{ first, last []byte }

func single(value []byte) interval { return interval{value, value} }

func (i interval) isSingle() bool { return bytes.Equal(i.first, i.last) }

func prefixInterval(address []byte, bits int) interval {
	i := interval{slices.Clone(address), slices.Clone(address)}
	for n, mask := range net.CIDRMask(bits, 8*len(address)) {
		i.first[n] &= mask
		i.last[n] |= ^mask
	}
	return i
}

// prefixBits returns the length of the prefix that covers exactly i, or -1 if there is none.
func (i interval) prefixBits() int {
	mask := make(net.IPMask, len(i.first))
	for n := range mask {
		mask[n] = ^(i.first[n] ^ i.last[n])
		if i.first[n]&^mask[n] != 0 {
			return -1
		}
	}
	if ones, size := mask.Size(); size != 0 {
		return ones
	}
	return -1
}

// successor returns value + 1, or nil if that overflows.
func successor(value []byte) []byte {
	next := slices.Clone(value)
	for n := len(next) - 1; n >= 0; n-- {
		if next[n]++; next[n] != 0 {
			return next
		}
	}
	return nil
}

// predecessor returns value - 1. The value must not be zero.
func predecessor(value []byte) []byte {
	previous := slices.Clone(value)
	for n := len(previous) - 1; n >= 0; n-- {
		if previous[n]--; previous[n] != 0xff {
			break
		}
	}
	return previous
}

// merge sorts the intervals and joins those that overlap or touch, because the kernel
// rejects a set with overlapping elements.
func merge(list []interval) []interval {
	var out []interval
	for _, i := range slices.SortedFunc(slices.Values(list), func(a, b interval) int { return bytes.Compare(a.first, b.first) }) {
		n := len(out) - 1
		switch {
		case n < 0 || bytes.Compare(i.first, out[n].last) > 0 && !bytes.Equal(i.first, successor(out[n].last)):
			out = append(out, i)
		case bytes.Compare(i.last, out[n].last) > 0:
			out[n].last = i.last
		}
	}
	return out
}

// toElements encodes merged intervals as set elements. In an interval set, each interval is a
// start element and an exclusive end element, which is omitted at the top of the key space.
func toElements(list []interval) (elements []nftables.SetElement, intervalSet bool) {
	intervalSet = slices.ContainsFunc(list, func(i interval) bool { return !i.isSingle() })
	if zero := make([]byte, len(list[0].first)); intervalSet && !bytes.Equal(list[0].first, zero) {
		elements = append(elements, nftables.SetElement{Key: zero, IntervalEnd: true}) // as nft(8) does
	}
	for _, i := range list {
		elements = append(elements, nftables.SetElement{Key: i.first})
		if end := successor(i.last); intervalSet && end != nil {
			elements = append(elements, nftables.SetElement{Key: end, IntervalEnd: true})
		}
	}
	return elements, intervalSet
}

// fromElements is the inverse of toElements. The elements may be in any order.
func fromElements(elements []nftables.SetElement, intervalSet bool) []interval {
	var starts, ends [][]byte
	for _, e := range elements {
		if e.IntervalEnd {
			ends = append(ends, e.Key)
		} else {
			starts = append(starts, e.Key)
		}
	}
	slices.SortFunc(starts, bytes.Compare)
	slices.SortFunc(ends, bytes.Compare)
	var list []interval
	for _, first := range starts {
		for len(ends) > 0 && bytes.Compare(ends[0], first) <= 0 {
			ends = ends[1:]
		}
		switch {
		case !intervalSet:
			list = append(list, single(first))
		case len(ends) == 0:
			list = append(list, interval{first, bytes.Repeat([]byte{0xff}, len(first))})
		default:
			list = append(list, interval{first, predecessor(ends[0])})
		}
	}
	return list
}
