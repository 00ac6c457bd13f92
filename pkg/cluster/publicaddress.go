package cluster

import (
	"fmt"
	"net/netip"
	"slices"
)

// sharedAddressSpace is not routed on the Internet (RFC 6598).
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

// isPublic reports whether the Internet can route an address. Example addresses have their own warning.
func isPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !sharedAddressSpace.Contains(a) &&
		!slices.ContainsFunc(documentation, func(p netip.Prefix) bool { return p.Contains(a) })
}

// publicAddresses finds public addresses that muster would treat as private.
func (v *validator) publicAddresses(known knownServers) {
	if v.Spec.Network.PublicNodes() {
		return
	}
	const enable = `set spec.network.firewall.mode: "on"`
	f := v.Spec.Network.Firewall
	trusted := map[netip.Prefix]bool{}
	for _, p := range f.Trusted {
		trusted[p] = true
	}
	isTrusted := func(a netip.Addr) bool {
		for length := range a.BitLen() + 1 {
			if trusted[netip.PrefixFrom(a, length).Masked()] {
				return true
			}
		}
		return false
	}
	for _, s := range known.list {
		marked := slices.ContainsFunc(s.Addresses, func(a StaticAddress) bool { return a.Public })
		private := slices.IndexFunc(s.Addresses, func(a StaticAddress) bool {
			return !a.Public && !isPublic(a.Address.Addr()) && a.Address.Addr().Is4() == s.node.Addr().Is4()
		})
		for i, address := range s.Addresses {
			a, entry := address.Address.Addr(), index(s.path+".addresses", i)
			if address.Public || !isPublic(a) {
				continue
			}
			protected := f.Mode == FirewallOn || f.Mode == FirewallAuto && marked && isTrusted(a)
			switch at, mark := entry+".address", "set "+entry+".public: true"; {
			case address.Address == s.node && private >= 0 && !v.formed && !(protected && isTrusted(a)):
				v.warnf(at, mark, "%s is a public address, but becomes the node address instead of %s; etcd and the kubelet would listen on it%s", a, s.Addresses[private].Address.Addr(), map[bool]string{false: ", with the firewall off"}[protected])
			case protected:
			case address.Address == s.node:
				v.warnf(at, enable, "%s is a public address and becomes the node address, but the firewall is off; etcd and the kubelet are exposed to the Internet", a)
			case f.Mode == FirewallAuto && !v.formed && a.Is4() == s.node.Addr().Is4():
				v.warnf(at, mark, "%s is a public address, but is not marked as one, so the firewall stays off and the cluster's ports are exposed to the Internet", a)
			case f.Mode == FirewallAuto:
				v.warnf(at, enable, "%s is a public address, but is not marked as one, so the firewall stays off and the cluster's ports are exposed to the Internet", a)
			}
		}
	}
	if f.Mode == FirewallOn || known.allAddresses {
		return
	}
	for i, d := range v.Spec.Discovery {
		for j, a := range d.Static {
			if isPublic(a) && known.byAddress[a] == nil && !isTrusted(a) {
				v.warnf(fmt.Sprintf("spec.discovery[%d].static[%d]", i, j), enable+" if this is the server's only address; otherwise, list its private address",
					"%s is a public address; a server either does not listen on it, or exposes etcd and the kubelet there with the firewall off", a)
			}
		}
	}
}
