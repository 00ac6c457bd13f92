package cluster

import (
	"cmp"
	"slices"
)

// nodePools checks the pools with `via: nodes`.
func (v *validator) nodePools() {
	const at = "spec.network.loadBalancer.pools"
	pools := v.Spec.Network.LoadBalancer.Pools
	for i, p := range pools {
		pool := index(at, i)
		switch {
		case !v.fine(pool + ".via"):
		case p.Via != ViaNodes && p.Of != "":
			v.errorf(pool+".of", "remove it", "applies only to a pool with via: nodes")
		case p.Via == ViaNodes && len(p.Addresses) > 0:
			v.errorf(pool+".addresses", "remove it; to assign these addresses, use via: link or via: bgp", "a pool with via: nodes uses the nodes' own addresses")
		case p.Via == ViaNodes && v.fine(pool+".of", "spec.static"):
			v.nodePoolAddresses(pool, p.Of)
		}
	}
	first := slices.IndexFunc(pools, func(p Pool) bool { return p.Via == ViaNodes })
	if first < 0 {
		return
	}
	via := index(at, first) + ".via"
	switch v.Spec.Kubernetes.KubeProxyMode() {
	case "ipvs":
		v.errorf(via, "set "+kubeProxyKey+"mode: nftables; in a cluster that has formed, use a pool with via: link or via: bgp",
			"cannot be used with kube-proxy in ipvs mode, which would assign each node's address to all other nodes and disconnect them")
	case "":
		v.warnf(via, "check that your replacement for kube-proxy handles load balancer addresses without assigning them to an interface",
			"Services at the nodes' addresses rely on kube-proxy, which spec.kubernetes.skipPhases omits")
	}
}

// nodePoolAddresses warns if spec.static lists all servers' addresses, and none is of the kind that a pool uses.
func (v *validator) nodePoolAddresses(pool, of string) {
	own := cmp.Or(v.Spec.Network.NodeAddress, AddressPrivate)
	if of == "" || of == own || v.Spec.Platform != "static" {
		return
	}
	listed := 0
	for _, s := range v.Spec.Static {
		if slices.ContainsFunc(s.Addresses, func(a StaticAddress) bool { return !v.Spec.Network.canBeNodeAddress(a) }) {
			return
		}
		if len(s.Addresses) > 0 {
			listed++
		}
	}
	if listed > 0 && listed >= v.Spec.Servers.Expect {
		v.warnf(pool+".of", "use "+own+", or add the servers' "+of+" addresses to spec.static", "Services in this pool will stay pending: no server in spec.static has a %s address", of)
	}
}
