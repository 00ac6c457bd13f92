package cluster

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// This file has the hints that depend on several keys. Each names all the edits that belong
// together, because half of them would cause an error whose hint is to undo that half.

const endpointKey, speakerKey, elasticIPsKey = "spec.kubernetes.endpoint", "spec.network.bgp.controlPlane", "spec.network.elasticIPs"

func (v *validator) given(path string) bool {
	_, ok := v.values[path]
	return ok
}

// planesFor is the largest recommended number of control planes for n servers.
func planesFor(n int) int { return max(min(n-1+n%2, 7), 1) }

// describedServers counts the entries of spec.static that are for a single server.
func (s Spec) describedServers() (n int) {
	for _, server := range s.Static {
		if !server.Match.All {
			n++
		}
	}
	return n
}

// tooFewEligible is the hint for a rule that selects n servers, fewer than controlPlanes.
func tooFewEligible(n int) string {
	if n == 0 {
		return "remove spec.servers.eligible, or select more servers"
	}
	return fmt.Sprintf("set spec.servers.controlPlanes: %d, or select more servers", planesFor(n))
}

func externalEndpoint(address string) string {
	return fmt.Sprintf("{address: %q, external: true}", address)
}

// elasticEndpoint returns the Elastic IP that is most similar to a host, with the API port, or "".
func (v *validator) elasticEndpoint(host string) string {
	best, distance := "", 0
	for _, e := range v.Spec.Network.ElasticIPs {
		a := e.Address.Addr()
		if n := edits(abbreviate(host), a.String()); isUnicast(a) && (best == "" || host != "" && n < distance) {
			best, distance = yamlWord(net.JoinHostPort(a.String(), "6443")), n
		}
	}
	return best
}

// announcesEndpoint reports whether the endpoint is one of the Elastic IPs that use BGP.
func (v *validator) announcesEndpoint() bool {
	a, ok := v.Spec.Kubernetes.Endpoint.Addr()
	return ok && !v.Spec.Kubernetes.Endpoint.External && slices.ContainsFunc(v.Spec.Network.ElasticIPs, func(e ElasticIP) bool { return e.Address.Addr() == a && e.Via != ViaLink })
}

// withoutElasticIP is the hint to give up the Elastic IP whose address is at a path.
func (v *validator) withoutElasticIP(at string, address netip.Prefix) string {
	hint, e := "remove "+parent(at), v.Spec.Kubernetes.Endpoint
	if a, _ := e.Addr(); a == address.Addr() && !e.External {
		if v.endpointOnLink() && !v.formed {
			return hint + " and set " + endpointKey + ": " + localEndpoint
		}
		hint += " and set " + endpointKey + ": " + externalEndpoint(e.Address)
	}
	return hint
}

// withoutSpeaker is the hint to stop announcing the Elastic IPs.
func (v *validator) withoutSpeaker() string {
	if !v.announcesEndpoint() {
		return "set " + speakerKey + ": none"
	}
	entries := bgpEntries(elasticIPsKey, elasticIPsKey, v.Spec.Network.ElasticIPs)
	return v.removeGiven(append(entries, speakerKey, "spec.network.bgp.kubeVIP")...) + " and set " + endpointKey + ": " +
		externalEndpoint(v.Spec.Kubernetes.Endpoint.Address) + " if something else provides that address"
}

// withoutServices is the hint to stop announcing Services.
func (v *validator) withoutServices() string {
	const bgp = "spec.network.bgp."
	entries := bgpEntries(poolsKey, "spec.network.loadBalancer", v.Spec.Network.LoadBalancer.Pools)
	return v.removeGiven(append([]string{bgp + "services", bgp + "namespace", bgp + "maxPrefixes"}, entries...)...)
}

// bgpEntries returns the paths of the entries of a list that use BGP, last first, so that removing
// one does not renumber the next. If all entries use BGP, it returns the path whole.
func bgpEntries[T interface{ Reached() string }](list, whole string, entries []T) (paths []string) {
	for i, e := range slices.Backward(entries) {
		if e.Reached() == ViaBGP {
			paths = append(paths, index(list, i))
		}
	}
	if len(paths) == len(entries) {
		return []string{whole}
	}
	return paths
}

// withoutPoolRange is the hint to give up the range at a path. A pool cannot be empty.
func (v *validator) withoutPoolRange(at string) string {
	pools, i := v.Spec.Network.LoadBalancer.Pools, 0
	_, _ = fmt.Sscanf(at, "spec.network.loadBalancer.pools[%d]", &i)
	isBGP := func(p Pool) bool { return p.Reached() == ViaBGP }
	switch list := parent(at); {
	case v.writtenIndex(list, len(pools[i].Addresses)-1) != "0":
		return "remove " + at
	case isBGP(pools[i]) && !slices.ContainsFunc(pools[:i], isBGP) && !slices.ContainsFunc(pools[i+1:], isBGP):
	case len(pools) > 1:
		return "remove " + parent(list)
	case !isBGP(pools[i]):
		return "remove spec.network.loadBalancer"
	}
	return v.withoutServices()
}

func (v *validator) removeGiven(paths ...string) string {
	return "remove " + strings.Join(slices.DeleteFunc(paths, func(path string) bool { return !v.given(path) }), " and ")
}

// neighbourHint is the hint for a cluster that needs BGP neighbours and has none.
func (v *validator) neighbourHint() string {
	router := "169.254.255.1], multihop: true"
	if s := v.Spec.Static; len(s) > 0 && len(s[0].Addresses) > 0 && isUnicast(s[0].Addresses[0].Gateway) {
		router = yamlWord(s[0].Addresses[0].Gateway.String()) + "]"
	}
	neighbours := "[{customerAS: 65000, peerAS: 65530, peerIPs: [" + router + "}]"
	hint := "add {match: {all: true}, bgpNeighbors: " + neighbours + "} to spec.static"
	if i := slices.IndexFunc(v.Spec.Static, func(s StaticServer) bool { return s.Match.All }); i >= 0 {
		hint = "set " + index("spec.static", i) + ".bgpNeighbors: " + neighbours
	}
	var without []string
	if v.Spec.Network.BGP.Services != ServicesNone {
		without = append(without, v.withoutServices())
	}
	if require := v.Spec.MetadataSource.RequireBGP; v.given("spec.metadata.requireBGP") && require != nil && *require {
		without = append(without, "remove spec.metadata.requireBGP")
	}
	if v.Spec.Network.BGP.HoldsControlPlanes() {
		without = append(without, v.withoutSpeaker())
	}
	return v.linkInstead(v.sharedRanges(ViaBGP)) + hint + " with your routers' AS numbers and addresses, or " + strings.Join(without, " and ")
}

// rangesFor is the hint to give the pod and Service ranges these address families.
func (v *validator) rangesFor(families ...int) string {
	k := v.Spec.Kubernetes
	var steps []string
	for _, list := range []struct {
		key      string
		ranges   []netip.Prefix
		defaults map[int]string
	}{
		{"podSubnets", k.PodSubnets, map[int]string{4: "172.16.0.0/12", 6: "fd01::/64"}},
		{"serviceSubnets", k.ServiceSubnets, map[int]string{4: "192.168.0.0/16", 6: "fd98::/108"}},
	} {
		if familiesOf(list.ranges) == familyNames(families) {
			continue
		}
		var words []string
		for _, family := range families {
			word := list.defaults[family]
			if i := slices.IndexFunc(list.ranges, func(p netip.Prefix) bool { return p.IsValid() && familyOf(p.Addr()) == family }); i >= 0 {
				word = list.ranges[i].String()
			}
			words = append(words, word)
		}
		steps = append(steps, "set spec.kubernetes."+list.key+": ["+strings.Join(words, ", ")+"]")
	}
	return strings.Join(steps, " and ")
}

// freeRange proposes a replacement for a pod or Service range. It suits the expected servers and
// overlaps none of the other spans.
func (v *validator) freeRange(what string, family int, spans []span) (netip.Prefix, bool) {
	candidates := map[string]string{
		podRange:     "172.16.0.0/12 10.244.0.0/16 100.64.0.0/12 10.128.0.0/10 100.64.0.0/10 fd01::/64 fd02::/64 fd01::/48 fd02::/32",
		serviceRange: "192.168.0.0/16 10.96.0.0/16 100.96.0.0/16 172.31.0.0/16 fd98::/108 fd99::/108",
	}[what]
	for c := range strings.FieldsSeq(candidates) {
		p := netip.MustParsePrefix(c)
		if familyOf(p.Addr()) != family {
			continue
		}
		if what == podRange {
			share := v.Spec.Kubernetes.NodeMask(p)
			if p = netip.PrefixFrom(p.Addr(), max(p.Bits(), share-nodeBits)); nodeCapacity(p, share) < min(v.Spec.Servers.Expect, 1000) {
				continue
			}
		}
		if !slices.ContainsFunc(spans, func(s span) bool { return s.what != what && s.prefix.Overlaps(p) }) {
			return p, true
		}
	}
	return netip.Prefix{}, false
}

// replaceRange is the hint to move the pod or Service range of a family away from the other
// spans, or "" if no usual range is free.
func (v *validator) replaceRange(what string, family int, spans []span) string {
	free, ok := v.freeRange(what, family, spans)
	if !ok {
		return ""
	}
	key, list := "podSubnets", v.Spec.Kubernetes.PodSubnets
	if what == serviceRange {
		key, list = "serviceSubnets", v.Spec.Kubernetes.ServiceSubnets
	}
	words := []string{free.String()}
	if i := slices.IndexFunc(list, func(p netip.Prefix) bool { return p.IsValid() && familyOf(p.Addr()) != family }); i >= 0 {
		words = slices.Insert(words, min(i, 1), list[i].String())
	}
	return "set spec.kubernetes." + key + ": [" + strings.Join(words, ", ") + "]"
}

// sparePort returns the first port from the given one that nothing on the servers uses.
func (s Spec) sparePort(port uint16) uint16 {
	for s.portUser(port) != "" || port == s.Network.TunnelPort() {
		port++
	}
	return port
}
