package config

import (
	"strconv"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// nodeIPs returns the kubelet's --node-ip: one address per IP family.
func nodeIPs(n plan.Node) string {
	if n.Second.IsValid() {
		return n.Private.String() + "," + n.Second.String()
	}
	return n.Private.String()
}

// nodeMasks sets the size of each node's pod ranges for the controller manager, and for
// kubeadm, which checks that the cluster range is large enough. The value is cluster-wide, so it
// belongs in the ClusterConfiguration.
func nodeMasks(k cluster.Kubernetes) (args []Arg) {
	for _, p := range k.PodSubnets {
		if length := strconv.Itoa(k.NodeMask(p)); p.Addr().Is6() {
			args = append(args, Arg{"node-cidr-mask-size-ipv6", length})
		} else if k.NodePrefixLength.IPv4 != 0 {
			args = append(args, Arg{"node-cidr-mask-size-ipv4", length})
		}
	}
	return args
}
