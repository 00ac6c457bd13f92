package cluster

import (
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
)

// NodePrefixLength sets the size of the range that each node is allocated from podSubnets. Cannot
// be changed after the cluster has formed. Agents of release 6396cf5 and earlier refuse user-data
// that sets this key.
type NodePrefixLength struct {
	// IPv4 is the prefix length of each node's IPv4 range, from 16 to 28. Default: 24, which has
	// addresses for 253 pods.
	IPv4 int `yaml:"ipv4,omitempty" example:"23"`
	// IPv6 is the prefix length of each node's IPv6 range, from 48 to 124. Default: depends on the
	// size of the range in podSubnets.
	IPv6 int `yaml:"ipv6,omitempty" example:"112"`
}

const nodePrefixKey = "spec.kubernetes.nodePrefixLength"

// For returns the prefix length that is set for the address family of a range, or 0.
func (n NodePrefixLength) For(pods netip.Prefix) int {
	if pods.Addr().Is4() {
		return n.IPv4
	}
	return n.IPv6
}

func nodePrefixPath(family int) string { return fmt.Sprintf("%s.ipv%d", nodePrefixKey, family) }

// nodePrefixLimits are the shortest and the longest prefix, by address family.
var nodePrefixLimits = map[int][2]int{4: {16, 28}, 6: {48, 124}}

// nodePrefixLength reports whether the key is absent or valid.
func (v *validator) nodePrefixLength() bool {
	k, ok := v.Spec.Kubernetes, true
	for family, length := range map[int]int{4: k.NodePrefixLength.IPv4, 6: k.NodePrefixLength.IPv6} {
		at, limits := nodePrefixPath(family), nodePrefixLimits[family]
		_, given := v.values[at]
		switch {
		case !given:
		case !slices.ContainsFunc(k.PodSubnets, func(p netip.Prefix) bool { return !p.IsValid() || familyOf(p.Addr()) == family }):
			v.errorf(at, "remove it", "has no effect, because podSubnets has no IPv%d range", family)
		case length < limits[0] || length > limits[1]:
			v.errorf(at, fmt.Sprintf("use %d", min(max(length, limits[0]), limits[1])), "%d is out of range: must be a prefix length between %d and %d", length, limits[0], limits[1])
			ok = false
		}
	}
	return ok
}

// podsPerNode checks that a node's range has an address for each pod that its kubelet admits.
func (v *validator) podsPerNode() {
	const (
		at           = "spec.kubernetes.kubelet.maxPods"
		defaultPods  = 110
		reserved     = 3  // the network, gateway and broadcast addresses
		moreThanUsed = 24 // host bits
	)
	if v.Spec.Network.PodNetwork == PodNetworkCalico {
		return // a node claims another block when its blocks are full
	}
	if v.Spec.Network.PodNetwork == "" && v.given("spec.network.podNetwork") {
		return // none: the user's own pod network may not use the nodes' ranges
	}
	k := v.Spec.Kubernetes
	pods, given := k.Kubelet["maxPods"].(int)
	if !given {
		pods = defaultPods
	}
	for _, p := range k.PodSubnets {
		length, family := k.NodeMask(p), familyOf(p.Addr())
		room := 1<<min(p.Addr().BitLen()-length, moreThanUsed) - reserved
		if pods <= room {
			continue
		}
		wider := p.Addr().BitLen() - bits.Len(uint(pods+reserved-1))
		fits := wider >= nodePrefixLimits[family][0] && nodeCapacity(p, wider) >= v.Spec.Servers.Expect
		path, hint := at, fmt.Sprintf("use %d", room)
		if !given {
			path, hint = nodePrefixPath(family), fmt.Sprintf("set %s: %d", at, room)
		}
		if v.formed {
			hint = "remove pods from nodes that reach this limit; neither setting can be changed in a running cluster"
		} else if fits {
			hint = fmt.Sprintf("set %s: %d, or %s", nodePrefixPath(family), wider, hint)
		}
		v.warnf(path, hint, "a node admits %d pods, but its /%d from %s has addresses for only %d; further pods stay in ContainerCreating", pods, length, p, room)
	}
}

// nodeCapacity is the number of node ranges of a prefix length in a pod range, up to 2^20.
func nodeCapacity(pods netip.Prefix, length int) int {
	if length < pods.Bits() {
		return 0
	}
	return 1 << min(length-pods.Bits(), 20)
}
