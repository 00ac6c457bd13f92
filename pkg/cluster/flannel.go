package cluster

import (
	"fmt"
	"slices"
)

// Flannel configures the flannel pod network. Cannot be changed after the cluster has formed.
type Flannel struct {
	// MTU is the MTU of the network between the servers, from 626 (1330 with an IPv6 pod range) to
	// 65535. The pod MTU is 50 bytes lower, for the VXLAN header. With `podEncryption: wireguard`,
	// the header and both minimums are 30 bytes larger. Default: the MTU of the interface that has
	// the node address.
	MTU int `yaml:"mtu,omitempty" example:"1450"`
	// Port is the UDP port for VXLAN. Cannot be set with `podEncryption`. Default: 8472.
	Port uint16 `yaml:"port,omitempty" example:"4790"`
}

// wireGuardPorts are flannel's defaults. It runs one tunnel for each address family of the pods.
var wireGuardPorts = PortRange{51820, 51821}

func (n Network) encrypted() bool {
	return n.PodNetwork == PodNetworkFlannel && n.PodEncryption == PodEncryptionWireGuard
}

// TunnelPorts returns the UDP ports of the pod network that muster installs.
func (n Network) TunnelPorts() []PortRange {
	switch port := n.TunnelPort(); {
	case n.encrypted():
		return []PortRange{wireGuardPorts}
	case port != 0:
		return []PortRange{{port, port}}
	}
	return nil
}

func (v *validator) podEncryption() {
	n := v.Spec.Network
	if n.PodEncryption == PodEncryptionWireGuard && !n.encrypted() && v.fine("spec.network.podNetwork") {
		v.errorf("spec.network.podEncryption", "set spec.network.podNetwork: flannel, or remove it", "wireguard is only available with flannel")
	}
	if gossip := v.Spec.Ports.Gossip; n.encrypted() && wireGuardPorts.First <= gossip && gossip <= wireGuardPorts.Last {
		v.errorf("spec.ports.gossip", fmt.Sprintf("use %d, or another port above 1023 that is free on every server", v.Spec.sparePort(9760)), "port %d is used by WireGuard", gossip)
	}
}

func (v *validator) flannel() {
	const at = "spec.network.flannel"
	n := v.Spec.Network
	if n.Flannel == (Flannel{}) {
		return
	}
	if n.PodNetwork != PodNetworkFlannel {
		if v.fine("spec.network.podNetwork") {
			v.errorf(at, "remove it, or set podNetwork: flannel", "has no effect, because the pod network is not flannel")
		}
		return
	}
	// Pods need the minimum packet size of their address family after flannel has subtracted its header.
	const largest = 65535
	header := 50
	if n.encrypted() {
		header = 80
	}
	smallest := 576 + header
	if slices.Contains(v.Spec.Kubernetes.Families(), 6) {
		smallest = 1280 + header
	}
	if mtu := n.Flannel.MTU; mtu != 0 && (mtu < smallest || mtu > largest) {
		v.errorf(at+".mtu", fmt.Sprintf("use %d, or remove it to use the MTU of the servers' interface", min(max(mtu, smallest), largest)), "%d is out of range: must be between %d and %d", mtu, smallest, largest)
	}
	if n.encrypted() && n.Flannel.Port != 0 {
		v.errorf(at+".port", "remove it; WireGuard uses UDP 51820 for IPv4 and 51821 for IPv6", "is the VXLAN port, but podEncryption is wireguard")
	} else if user := v.Spec.portUser(n.Flannel.Port); user != "" {
		v.errorf(at+".port", fmt.Sprintf("use %d, or another port above 1023 that is free on every server", v.Spec.sparePort(flannelPort)), "port %d is used by %s", n.Flannel.Port, user)
	}
}

// portUser names what uses a port on the servers, apart from the pod network's tunnels. It returns
// "" if the port is free.
func (s Spec) portUser(port uint16) string {
	for _, t := range takenPorts {
		if t.from <= port && port <= t.to && port != flannelPort && port != calicoPort {
			return t.by
		}
	}
	for _, l := range s.Ports.Listeners() {
		if l.First <= port && port <= l.Last {
			return l.Program + " (spec.ports)"
		}
	}
	const mDNS = 5353
	if port == mDNS {
		return "mDNS"
	}
	return ""
}
