package cluster

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// linkFits returns a test for whether `via: link` is a likely remedy for a range. If the file has
// no subnets, a private range is taken to be on the link, except on platforms that route.
func (v *validator) linkFits() func(sharedRange) bool {
	known := v.Spec.knownServers()
	nets, hosts := serverSubnets(known), maps.Clone(known.byAddress)
	for _, s := range known.list {
		for _, a := range s.Addresses {
			hosts[a.Gateway] = nil
		}
	}
	sorted := slices.SortedFunc(maps.Keys(hosts), netip.Addr.Compare)
	routed := slices.Contains([]string{PlatformPacket, PlatformVultr, PlatformEC2}, v.Spec.Platform)
	return func(r sharedRange) bool {
		i, _ := slices.BinarySearchFunc(sorted, r.first, netip.Addr.Compare)
		if i < len(sorted) && r.contains(sorted[i]) || v.Spec.Platform == PlatformHetzner {
			return false
		}
		if len(nets.all) == 0 {
			return r.first.IsPrivate() && !routed
		}
		subnet, inside := nets.around(r)
		_, reserved := reservedIn(subnet)[r.first]
		return inside && (r.isPool || !reserved)
	}
}

// linkInstead is the first alternative of a hint about BGP ranges, or "" if they are not all on the link.
func (v *validator) linkInstead(ranges []sharedRange) string {
	fits := v.linkFits()
	if len(ranges) == 0 || slices.ContainsFunc(ranges, func(r sharedRange) bool { return !fits(r) }) {
		return ""
	}
	return v.toLink(ranges) + ", or "
}

// toLink is the hint to move ranges to the link, and to remove the BGP settings that are then unused.
func (v *validator) toLink(ranges []sharedRange) string {
	const bgp = "spec.network.bgp."
	var steps, unused []string
	moved := map[string]bool{}
	for _, r := range ranges {
		if !moved[r.entry] {
			moved[r.entry], steps = true, append(steps, "set "+r.entry+".via: link")
		}
	}
	var pools, elasticIPs bool // that stay with BGP
	for _, r := range v.sharedRanges(ViaBGP) {
		if !moved[r.entry] {
			pools, elasticIPs = pools || r.isPool, elasticIPs || !r.isPool
		}
	}
	if !pools && v.Spec.Network.BGP.Services != ServicesNone {
		unused = append(unused, bgp+"services", bgp+"namespace", bgp+"maxPrefixes")
	}
	if !elasticIPs && v.Spec.Network.BGP.HoldsControlPlanes() {
		unused = append(unused, speakerKey, bgp+"kubeVIP")
	}
	if slices.ContainsFunc(unused, v.given) {
		steps = append(steps, v.removeGiven(unused...))
	}
	return strings.Join(steps, " and ")
}

// withoutRange is the hint to give up an Elastic IP or a range of a pool.
func (v *validator) withoutRange(r sharedRange) string {
	if r.isPool {
		return v.withoutPoolRange(r.path)
	}
	return v.withoutElasticIP(r.path, single(r.first))
}

// endpointOnLink reports whether the endpoint is an Elastic IP with `via: link`.
func (v *validator) endpointOnLink() bool {
	a, ok := v.Spec.Kubernetes.Endpoint.Addr()
	return ok && slices.Contains(v.Spec.Network.ElasticIPsVia(ViaLink), single(a))
}

// usableAddresses ends a hint to replace addresses that cannot be reached in the given way.
func usableAddresses(via, routed string) string {
	if via == ViaLink {
		return ", or use unused addresses in the servers' subnet"
	}
	return ", or use " + routed + " that the routers route to the servers"
}
