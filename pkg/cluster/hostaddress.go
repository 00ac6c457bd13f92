package cluster

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
)

// notAHost says why no host can have an address, or returns "". subnets maps the network and
// broadcast addresses of the servers' subnets to those subnets.
func notAHost(a netip.Addr, subnets map[netip.Addr]netip.Prefix) string {
	switch subnet, reserved := subnets[a]; {
	case a.IsUnspecified():
		return "the unspecified address"
	case a.IsMulticast():
		return "a multicast address"
	case a == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return "the broadcast address"
	case reserved && a == subnet.Addr():
		return "the network address of " + subnet.String()
	case reserved:
		return "the broadcast address of " + subnet.String()
	}
	return ""
}

// reservedIn returns the network and broadcast addresses of a subnet. IPv6 subnets have none, and
// neither do a /31 (RFC 3021) or a /32.
func reservedIn(p netip.Prefix) map[netip.Addr]netip.Prefix {
	if p = p.Masked(); p.Addr().Is4() && p.Bits() < 31 {
		return map[netip.Addr]netip.Prefix{p.Addr(): p, highestAddress(p): p}
	}
	return nil
}

// hostAddresses checks every address that must be a host's.
func (v *validator) hostAddresses(known knownServers) {
	subnets, gateways := map[netip.Addr]netip.Prefix{}, map[netip.Addr]bool{}
	for _, s := range known.list {
		for i, a := range s.Addresses {
			own := reservedIn(a.Address)
			v.serverAddress(index(s.path+".addresses", i), a, a.Address == s.node, own)
			maps.Copy(subnets, own)
			gateways[a.Gateway] = true
		}
	}
	// routed: the address must be reachable from other links.
	check := func(path, what string, a netip.Addr, routed bool) {
		why := notAHost(a, subnets)
		if routed && a.IsLinkLocalUnicast() {
			why = "a link-local address"
		}
		if why != "" {
			v.failf(path, "use the "+what+"'s own address", "%s is %s, so it cannot be the address of the %s", a, why, what)
		}
	}
	if a, ok := v.Spec.Kubernetes.Endpoint.Addr(); ok && v.Spec.Kubernetes.Endpoint.External {
		check("spec.kubernetes.endpoint", "load balancer", a, true)
		if gateways[a] && !v.formed {
			v.warnf(endpointKey, "use the load balancer's own address", "%s is the servers' gateway; unless that router forwards the port to the control planes, no server can reach the API server", a)
		}
	}
	for i, e := range v.Spec.Network.ElasticIPs {
		if a := e.Address.Addr(); a.IsLinkLocalUnicast() {
			v.failf(index("spec.network.elasticIPs", i)+".address", v.withoutElasticIP(index(elasticIPsKey, i)+".address", e.Address)+usableAddresses(e.Via, "an address"), "%s is a link-local address, which routers do not forward", a)
		} else if _, reserved := subnets[a]; reserved && e.Address.IsSingleIP() && e.Via != ViaLink {
			v.warnf(index(elasticIPsKey, i)+".address", "use an address that a host in that subnet could have, or one outside the subnet", "%s is %s, so hosts in that subnet may be unable to connect to it", a, notAHost(a, subnets))
		}
	}
	for i, d := range v.Spec.Discovery {
		for j, a := range d.Static {
			if known.byAddress[a] == nil {
				check(fmt.Sprintf("spec.discovery[%d].static[%d]", i, j), "server", a, true)
			}
		}
	}
	for i, s := range v.Spec.Static {
		at := index("spec.static", i)
		if a, err := netip.ParseAddr(s.Match.Address); a.IsLoopback() {
			v.warnf(at+".match.address", "use the server's own address", "%s is a loopback address, which does not identify a server", a)
		} else if err == nil && len(s.Addresses) == 0 {
			check(at+".match.address", "server", a, false)
		}
		for j, n := range s.BGPNeighbors {
			neighbour := index(at+".bgpNeighbors", j)
			if a := n.CustomerIP; a.IsValid() && !isUnicast(a) {
				v.failf(neighbour+".customerIP", "remove it; the server's private address is then used", "%s cannot be the source address of a BGP session", a)
			} else if a.IsValid() && len(s.Addresses) > 0 && !slices.ContainsFunc(s.Addresses, func(own StaticAddress) bool { return own.Address.Addr() == a }) {
				v.warnf(neighbour+".customerIP", "remove it; the server's private address is then used", "%s is not listed in this server's addresses; unless the server has it, the BGP session cannot start", a)
			}
			for l, a := range n.PeerIPs {
				path := index(neighbour+".peerIPs", l)
				check(path, "router", a, false)
				if server := known.byAddress[a]; a == n.CustomerIP || server != nil && server.path == at {
					v.failf(path, "use the router's own address", "%s is the server's own address, so the server would peer with itself", a)
				} else if !n.Multihop && n.CustomerAS != n.PeerAS && isBehindGateway(a, s.Addresses) {
					v.warnf(path, "set "+neighbour+".multihop: true", "%s is in none of this server's subnets, and without multihop, BGP packets do not pass the gateway", a)
				}
			}
		}
	}
	hosts := v.Spec.calledHosts()
	for _, h := range hosts {
		// Linux connects to itself for the unspecified address, and a cluster forms without the others.
		if why := notAHost(h.addr, subnets); why != "" && (h.addr.IsUnspecified() || h.what == hostRegistry || h.what == hostMirror || h.what == "webhook") {
			v.warnf(h.path, "use the "+h.what+"'s own address", "%s is %s, not the address of the %s", h.addr, why, h.what)
		} else {
			check(h.path, h.what, h.addr, false)
		}
		v.calledServer(h, known)
	}
	v.calledInRanges(hosts)
}

// isBehindGateway reports whether a server's addresses show that a router is not on its links.
// A /32 or /128 without a gateway says nothing about the link.
func isBehindGateway(router netip.Addr, addresses []StaticAddress) bool {
	described := false
	for _, a := range addresses {
		if a.Address.Contains(router) || a.Gateway == router {
			return false
		}
		described = described || a.Address.Addr().Is4() == router.Is4() && (!a.Address.IsSingleIP() || a.Gateway.IsValid())
	}
	return described && !router.IsLinkLocalUnicast()
}

// serverAddress checks an address of a server, and its gateway, against their own subnet.
func (v *validator) serverAddress(at string, a StaticAddress, isNode bool, reserved map[netip.Addr]netip.Prefix) {
	addr, subnet := a.Address.Addr(), a.Address.Masked()
	if why := notAHost(addr, reserved); why != "" {
		example := subnet.Addr().Next()
		if example == a.Gateway {
			example = example.Next()
		}
		v.failf(at+".address", fmt.Sprintf("use the server's own address, such as %s/%d; also check the prefix length", example, subnet.Bits()), "%s is %s, so it cannot be the address of a server", addr, why)
	} else if isNode && addr.IsLinkLocalUnicast() {
		v.failf(at+".address", "use the server's own private address, or list that address first", "%s is a link-local address, which Kubernetes rejects as a node address", addr)
	}
	why := notAHost(a.Gateway, reserved)
	if a.Gateway.IsLoopback() {
		why = "a loopback address"
	}
	if why != "" {
		v.failf(at+".gateway", "use the router's own address, such as "+neighbourOf(a.Address).String(), "%s is %s, so it cannot be the address of a router", a.Gateway, why)
	}
}

// announcedHosts finds gateways and servers in the ranges that the cluster announces. The check
// for overlapping ranges covers the entries of `addresses`, but not these.
func (v *validator) announcedHosts() {
	owners := map[netip.Addr]string{}
	for i, s := range v.Spec.Static {
		at := index("spec.static", i)
		if a, err := netip.ParseAddr(s.Match.Address); err == nil {
			owners[a] = "the address of " + at
		}
		for _, a := range s.Addresses {
			if a.Gateway.IsValid() {
				owners[a.Gateway] = "the gateway of " + at
			}
		}
	}
	sorted := slices.SortedFunc(maps.Keys(owners), netip.Addr.Compare)
	check := func(report func(path, hint, format string, args ...any), path, remove, written string, p netip.Prefix) {
		if taken := addressesIn(sorted, p); len(taken) > 0 {
			report(path, remove+", or use addresses that no server or router has", "%s includes %s, %s; announcing it would divert that host's traffic", or(written, p.String()), taken[0], owners[taken[0]])
		}
	}
	for i, e := range v.Spec.Network.ElasticIPs {
		at := index(elasticIPsKey, i) + ".address"
		check(v.failf, at, v.withoutElasticIP(at, e.Address), "", e.Address)
	}
	for i, pool := range v.Spec.Network.LoadBalancer.Pools {
		written := v.poolRanges(i)
		for j, p := range pool.Addresses {
			// The pool works until a Service is assigned that address.
			at := fmt.Sprintf("spec.network.loadBalancer.pools[%d].addresses[%d]", i, j)
			if pool.Via == ViaLink { // no earlier release accepted it
				check(v.failf, at, v.withoutPoolRange(at), written[j], p)
			} else {
				check(v.warnf, at, v.withoutPoolRange(at), written[j], p)
			}
		}
	}
}
