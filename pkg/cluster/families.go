package cluster

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// familyOf is 4 or 6.
func familyOf(a netip.Addr) int {
	if a.Is4() {
		return 4
	}
	return 6
}

// Families are the address families (4, 6) of the cluster in order. A server's
// own services, muster's and Kubernetes's, are at its private address of the first:
// kube-apiserver advertises no address of another family than the first range of
// Services has.
func (k Kubernetes) Families() []int {
	var families []int
	for _, p := range k.ServiceSubnets {
		families = append(families, familyOf(p.Addr()))
	}
	if len(families) == 0 {
		return []int{4} // of the default range
	}
	return families
}

// Shares of the pod range that kube-controller-manager gives to a node by itself.
const (
	nodeMask4 = 24
	nodeMask6 = 64
)

// nodeBits is the most that the controller-manager takes between the length of the
// range and of a node's share: 2^16 nodes. narrowest is the narrowest share of IPv6
// that holds the 110 pods that a kubelet runs, and room for those that go.
const (
	nodeBits  = 16
	narrowest = 120
)

// NodeMask is the length of every node's share of a pod range: NodePrefixLength, if set.
// The default for IPv6 is a /64
// where the range has room for 256 to 65,536 of them, else as narrow as to give room
// for 65,536 nodes: guides hand fd01::/64 to a cluster, and with a /64 for each
// node the second one gets no share.
func (k Kubernetes) NodeMask(p netip.Prefix) int {
	switch {
	case k.NodePrefixLength.For(p) != 0:
		return k.NodePrefixLength.For(p)
	case p.Addr().Is4():
		return nodeMask4
	case p.Bits() >= nodeMask6-nodeBits && p.Bits() <= nodeMask6-8:
		return nodeMask6
	}
	return min(p.Bits()+nodeBits, narrowest)
}

// reachable checks that servers have addresses of the families that the cluster
// speaks, as far as the file tells: discovery lists private addresses, and platform
// static describes every server. What only metadata tell, plan.NodeFor checks.
func (v *validator) reachable() {
	if !v.fine("spec.kubernetes.serviceSubnets") || !v.fine("spec.kubernetes.podSubnets") {
		return
	}
	families := v.Spec.Kubernetes.Families()
	first := v.Spec.Kubernetes.ServiceSubnets[0]
	if !first.IsValid() {
		return
	}
	switchFamily, seedHint := v.otherFamily(), fmt.Sprintf("remove it, or use the server's private IPv%d address", families[0])
	if switchFamily != "" && !slices.ContainsFunc(v.Spec.knownServers().list, func(s knownServer) bool { return s.node.IsValid() }) {
		seedHint = switchFamily
	}
	for i, d := range v.Spec.Discovery {
		for j, a := range d.Static {
			p := fmt.Sprintf("spec.discovery[%d].static[%d]", i, j)
			if a.IsValid() && isUnicast(a) && familyOf(a) != families[0] && v.fine(p) {
				v.errorf(p, seedHint, "%s is IPv%d, but servers listen on their private IPv%d addresses because the first range in serviceSubnets is %s", a, familyOf(a), families[0], first)
			}
		}
	}
	if v.Spec.Platform != PlatformStatic {
		return
	}
	singleStack := v.rangesFor(families[0])
	for i, s := range v.Spec.Static {
		v.serverFamilies(index("spec.static", i)+".addresses", s, families, switchFamily, singleStack)
	}
}

// otherFamily is the hint to put the other address family first. It is "" if some server lacks a
// private address of that family, because the change would only move the error there.
func (v *validator) otherFamily() string {
	families := v.Spec.Kubernetes.Families()
	other, described := 10-families[0], false
	for _, s := range v.Spec.Static {
		if len(s.Addresses) > 0 && !slices.ContainsFunc(s.Addresses, func(a StaticAddress) bool {
			return v.Spec.Network.canBeNodeAddress(a) && familyOf(a.Address.Addr()) == other
		}) {
			return ""
		}
		described = described || len(s.Addresses) > 0
	}
	for _, d := range v.Spec.Discovery {
		if !described && slices.ContainsFunc(d.Static, func(a netip.Addr) bool { return a.IsValid() && familyOf(a) != other }) {
			return ""
		}
	}
	if len(families) == 2 {
		return v.rangesFor(other, families[0])
	}
	return v.rangesFor(other)
}

// serverFamilies checks one described server. The last two arguments are hints.
func (v *validator) serverFamilies(path string, s StaticServer, families []int, switchFamily, singleStack string) {
	if !v.fine(path) || len(s.Addresses) == 0 || slices.ContainsFunc(s.Addresses, func(a StaticAddress) bool { return !a.Address.IsValid() }) {
		return
	}
	private, any := map[int]bool{}, map[int]bool{}
	for _, a := range s.Addresses {
		f := familyOf(a.Address.Addr())
		any[f], private[f] = true, private[f] || !a.Public
	}
	ranges := v.Spec.Kubernetes.ServiceSubnets
	if !v.Spec.Network.PublicNodes() && !private[families[0]] && (private[4] || private[6]) {
		v.errorf(path, cmp.Or(switchFamily, fmt.Sprintf("add the server's own private IPv%d address", families[0])), "server %s has no private IPv%d address, but the first range in serviceSubnets is %s", cmp.Or(s.Hostname, s.ID), families[0], ranges[0])
		return
	}
	if len(families) > 1 && families[1] != families[0] && !any[families[1]] {
		v.errorf(path, singleStack+", or add such an address to the server", "server %s has no IPv%d address, but serviceSubnets includes %s", cmp.Or(s.Hostname, s.ID), families[1], ranges[1])
	}
	if a, ok := v.Spec.Kubernetes.Endpoint.Addr(); ok && !any[familyOf(a)] {
		v.errorf("spec.kubernetes.endpoint", fmt.Sprintf("use the endpoint's own IPv%d address, or assign an IPv%d address to every server", 10-familyOf(a), familyOf(a)), "server %s has no IPv%d address, so it cannot reach %s", cmp.Or(s.Hostname, s.ID), familyOf(a), a)
	}
}

// familyNames are those of a list of families for a sentence.
func familyNames(families []int) string {
	var names []string
	for _, f := range families {
		names = append(names, fmt.Sprintf("IPv%d", f))
	}
	return strings.Join(names, ", then ")
}
