package cluster

import (
	"net/netip"
	"slices"
)

// PublicNodes reports whether the servers reach each other at their public addresses.
func (n Network) PublicNodes() bool { return n.NodeAddress == AddressPublic }

// OpenPorts returns muster's ports that admit any source with `nodeAddress: public`. A new server
// needs them to become a member, and each authenticates its clients.
func (p Ports) OpenPorts() []PortRange {
	return []PortRange{{p.Gossip, p.Gossip}, {p.Agents, p.Agents}, {p.Enrolment, p.Enrolment}}
}

// canBeNodeAddress reports whether network.nodeAddress selects an address of this kind. It must
// agree with device.Device.WithPublicNode.
func (n Network) canBeNodeAddress(a StaticAddress) bool {
	if addr := a.Address.Addr(); n.PublicNodes() {
		return addr.IsGlobalUnicast() && (a.Public || !addr.IsPrivate() && !sharedAddressSpace.Contains(addr))
	}
	return !a.Public
}

// publicNodes checks a cluster whose servers reach each other over a network with strangers on it.
func (v *validator) publicNodes() {
	n := v.Spec.Network
	if !n.PublicNodes() {
		return
	}
	if n.Firewall.Mode == FirewallOff {
		v.errorf("spec.network.firewall.mode", "remove it; network.firewall.trusted and network.firewall.allow admit more clients",
			"cannot be off with nodeAddress: public, because etcd and the kubelet would be exposed to the Internet")
	}
	const podNetwork = "spec.network.podNetwork"
	switch {
	case !v.fine(podNetwork) || !v.fine("spec.network.podEncryption") || n.encrypted():
	case n.PodNetwork == PodNetworkFlannel:
		v.errorf("spec.network.nodeAddress", "set spec.network.podEncryption: wireguard", "pod traffic would cross the public network unencrypted")
	case n.PodNetwork == PodNetworkCalico:
		v.errorf(podNetwork, "use flannel; also set podEncryption: wireguard, or use none and install a pod network that encrypts",
			"muster installs Calico without encryption, so pod traffic would cross the public network unencrypted")
	default:
		v.warnf("spec.network.nodeAddress", "enable encryption in your pod network, or set podNetwork: flannel and podEncryption: wireguard",
			"pod traffic crosses the public network, and muster neither encrypts your own pod network nor protects its ports")
	}
	v.publicDiscovery()
	family := v.Spec.Kubernetes.Families()[0]
	for _, s := range v.Spec.knownServers().list {
		if at := s.path + ".addresses"; len(s.Addresses) > 0 && !s.node.IsValid() && v.whole(at) && v.Spec.Platform == PlatformStatic {
			v.errorf(at, "remove spec.network.nodeAddress, or add the server's public address", "server %s has no public IPv%d address, but network.nodeAddress is public", s.name(), family)
		}
	}
}

// publicDiscovery refuses methods that would contact strangers or find only private addresses.
func (v *validator) publicDiscovery() {
	for i, d := range v.Spec.Discovery {
		at := index("spec.discovery", i)
		hint := "remove " + at + "; list the servers' public addresses with the static method, or their name with the dns method"
		switch subnet, err := netip.ParsePrefix(d.Subnet); {
		case d.Multicast:
			v.errorf(at+".multicast", hint, "cannot be used with nodeAddress: public, because the provider's other customers would receive the queries")
		case d.Subnet == SubnetPrivate, d.PacketAPI != (PacketAPI{}):
			v.errorf(at, hint, "finds only private addresses, but with nodeAddress: public the servers listen on their public addresses")
		case err == nil && v.fine(at+".subnet") && !v.Spec.Network.Firewall.trusts(subnet):
			v.errorf(at+".subnet", hint+"; if all of the range is yours, add it to network.firewall.trusted", "scanning %s could probe the servers of other people", subnet)
		}
	}
}

func (f Firewall) trusts(p netip.Prefix) bool {
	return slices.ContainsFunc(f.Trusted, func(t netip.Prefix) bool { return t.Bits() <= p.Bits() && t.Contains(p.Addr()) })
}
