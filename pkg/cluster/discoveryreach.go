package cluster

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// discoveryReach checks, if all node addresses are known, that discovery leads to servers.
func (v *validator) discoveryReach(known knownServers) {
	if !known.allAddresses || v.formed || v.Spec.Servers.Expect < 2 {
		return
	}
	var nodes []netip.Addr
	for _, s := range known.list {
		nodes = append(nodes, s.node.Addr())
	}
	example := addressList(nodes[:min(len(nodes), 3)])
	slices.SortFunc(nodes, netip.Addr.Compare)

	type miss struct{ path, hint, message string }
	var misses []miss
	var found, private, dynamic bool
	scanned, useful := v.scannedRanges(), map[string]bool{}
	for i, d := range v.Spec.Discovery {
		if p, err := netip.ParsePrefix(d.Subnet); err == nil && len(addressesIn(nodes, p)) > 0 {
			useful[or(scanned[i], d.Subnet)] = true
		}
	}
	for i, d := range v.Spec.Discovery {
		at := index("spec.discovery", i)
		private = private || d.Subnet == SubnetPrivate
		dynamic = dynamic || d.DNS != "" || d.Multicast || d.PacketAPI != (PacketAPI{})
		if _, err := netip.ParsePrefix(d.Subnet); err == nil {
			if subnet := or(scanned[i], d.Subnet); useful[subnet] {
				found = true
			} else {
				misses = append(misses, miss{at + ".subnet", "remove " + at, subnet + " contains no server's node address"})
			}
		}
		for j, a := range d.Static {
			switch s, path := known.byAddress[a], index(at+".static", j); {
			case s == nil:
				misses = append(misses, miss{path, "remove it", fmt.Sprintf("%s is not the address of any server in spec.static", a)})
			case s.node.Addr() != a:
				misses = append(misses, miss{path, "use " + s.node.Addr().String(), fmt.Sprintf("server %s does not listen on %s, only on its first private address", s.name(), a)})
			default:
				found = true
			}
		}
	}
	hint := "use [{static: " + example + "}]"
	if !found && !private && !dynamic {
		// Not an error: the addresses may be those of a cluster that these servers are added to.
		v.warnf("spec.discovery", hint, "no listed address is the first private address of a server in spec.static, so the servers cannot find each other")
		return
	}
	for _, m := range misses {
		v.warnf(m.path, m.hint, "%s, so it does not help discovery", m.message)
	}
	switch {
	case !found && !dynamic && v.Spec.Platform != PlatformPacket: // Packet metadata has the size of the network
		v.oneSubnet(known, nodes, hint, "subnet: private scans a server's own networks")
	case !slices.ContainsFunc(v.Spec.Discovery, func(d Discovery) bool { return !d.Multicast }):
		v.oneSubnet(known, nodes, hint, "multicast reaches only one layer 2 network")
	}
}

// oneSubnet checks a method that needs all servers on one network. It only warns, because the
// platform and the interfaces may report other networks, and subnets can share a link.
func (v *validator) oneSubnet(known knownServers, nodes []netip.Addr, hint, reach string) {
	largest := 0
	for _, s := range known.list {
		if s.node.IsSingleIP() {
			return // the interface has the size of the network
		}
		largest = max(largest, len(addressesIn(nodes, s.node.Masked())))
	}
	if largest < len(nodes) {
		v.warnf("spec.discovery", hint, "%s, but no subnet in spec.static has more than %d of the %d servers; servers in different subnets cannot find each other", reach, largest, len(nodes))
	}
}

// addressesIn returns the part of a sorted list that is in a range.
func addressesIn(sorted []netip.Addr, p netip.Prefix) []netip.Addr {
	from, _ := slices.BinarySearchFunc(sorted, p.Addr(), netip.Addr.Compare)
	to, found := slices.BinarySearchFunc(sorted, highestAddress(p), netip.Addr.Compare)
	if found {
		to++
	}
	return sorted[from:to]
}

// highestAddress returns the last address of a range.
func highestAddress(p netip.Prefix) netip.Addr {
	b := p.Addr().AsSlice()
	for i := p.Bits(); i < len(b)*8; i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}

// addressList formats addresses as a YAML list.
func addressList(addresses []netip.Addr) string {
	var words []string
	for _, a := range addresses {
		if a.Is6() {
			words = append(words, `"`+a.String()+`"`)
		} else {
			words = append(words, a.String())
		}
	}
	return "[" + strings.Join(words, ", ") + "]"
}
