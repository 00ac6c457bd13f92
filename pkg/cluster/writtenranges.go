package cluster

import "net/netip"

// writtenRanges returns, for each prefix in a list, the range FIRST-LAST that it was expanded
// from, or "" if it stands for itself. Messages quote the range, which the user recognises.
func (r *report) writtenRanges(list string, prefixes []netip.Prefix) []string {
	ranges := make([]string, len(prefixes))
	continues := func(i int) bool {
		return prefixes[i-1].IsValid() && prefixes[i].IsValid() && highestAddress(prefixes[i-1]).Next() == prefixes[i].Addr() &&
			r.writtenPath(index(list, i-1)) == r.writtenPath(index(list, i))
	}
	for first, end := 0, 1; first < len(prefixes); first, end = end, end+1 {
		for end < len(prefixes) && continues(end) {
			end++
		}
		if end-first > 1 {
			text := prefixes[first].Addr().String() + "-" + highestAddress(prefixes[end-1]).String()
			for i := first; i < end; i++ {
				ranges[i] = text
			}
		}
	}
	return ranges
}

func (v *validator) poolRanges(pool int) []string {
	return v.writtenRanges(index("spec.network.loadBalancer.pools", pool)+".addresses", v.Spec.Network.LoadBalancer.Pools[pool].Addresses)
}

func (v *validator) scannedRanges() []string {
	prefixes := make([]netip.Prefix, len(v.Spec.Discovery))
	for i, d := range v.Spec.Discovery {
		prefixes[i], _ = netip.ParsePrefix(d.Subnet)
	}
	return v.writtenRanges("spec.discovery", prefixes)
}
