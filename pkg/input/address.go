package input

import (
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"strings"
)

// Prefix parses an address with a prefix length or a netmask: "10.0.0.5/24", "10.0.0.5/255.255.255.0"
// or "10.0.0.5 255.255.255.0". It keeps the host bits.
func Prefix(text string) (netip.Prefix, error) {
	if parts := strings.Fields(strings.Replace(text, "/", " ", 1)); len(parts) == 2 {
		if p, err := netip.ParsePrefix(parts[0] + "/" + parts[1]); err == nil && strings.Contains(text, "/") {
			return p, nil
		}
		a, errAddress := netip.ParseAddr(parts[0])
		mask, errMask := netip.ParseAddr(parts[1])
		if ones, bits := net.IPMask(mask.AsSlice()).Size(); errAddress == nil && errMask == nil && bits == a.BitLen() && ones > 0 && a.Zone() == "" {
			return netip.PrefixFrom(a, ones), nil
		}
	}
	return netip.Prefix{}, errors.New("expected an address with a prefix length or a netmask")
}

// Range parses "FIRST-LAST" into the fewest prefixes that cover exactly those addresses. LAST may be
// only the last octet of an IPv4 address: "10.0.0.10-20".
func Range(text string) ([]netip.Prefix, error) {
	from, to, _ := strings.Cut(strings.ReplaceAll(text, "–", "-"), "-")
	from, to = strings.TrimSpace(from), strings.TrimSpace(to)
	first, errFirst := netip.ParseAddr(from)
	if first.Is4() && !strings.ContainsAny(to, ".:") {
		to = from[:strings.LastIndexByte(from, '.')+1] + to
	}
	last, errLast := netip.ParseAddr(to)
	switch {
	case errFirst != nil || errLast != nil || first.Zone()+last.Zone() != "" || first.Is4In6() || last.Is4In6():
		return nil, errors.New("expected two addresses separated by a hyphen")
	case first.Is4() != last.Is4():
		return nil, errors.New("a range cannot mix IPv4 and IPv6")
	case last.Less(first):
		return nil, fmt.Errorf("the range ends before it begins; use %s-%s", last, first)
	}
	var prefixes []netip.Prefix
	next, end := new(big.Int).SetBytes(first.AsSlice()), new(big.Int).SetBytes(last.AsSlice())
	one, size, buffer := big.NewInt(1), new(big.Int), first.AsSlice()
	for end.Add(end, one); next.Cmp(end) < 0; {
		hostBits := size.Sub(end, next).BitLen() - 1
		if next.Sign() > 0 {
			hostBits = min(hostBits, int(next.TrailingZeroBits()))
		}
		a, _ := netip.AddrFromSlice(next.FillBytes(buffer))
		prefixes = append(prefixes, netip.PrefixFrom(a, a.BitLen()-hostBits))
		next.Add(next, size.Lsh(one, uint(hostBits)))
	}
	return prefixes, nil
}
