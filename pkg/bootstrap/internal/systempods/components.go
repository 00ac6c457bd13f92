package systempods

import (
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// The names of the checks, which are also their problem codes.
const (
	codePod       member.Code = "system-pod"
	codeDNS       member.Code = "cluster-dns-pods"
	codeKubeProxy member.Code = "kube-proxy"
)

// component is a DaemonSet or Deployment that muster or kubeadm installs.
type component struct {
	namespace, name string
	effect          string // of a failure, a sentence
	// recreate is the remedy if the DaemonSet was deleted. It is set if every node needs a pod.
	recreate string
}

const (
	kubeSystem = "kube-system"
	kubeProxy  = "kube-proxy"
	coreDNS    = "coredns"

	recreateAddon = "on a control plane, run kubeadm upgrade node phase addon "
)

// owns reports whether a pod belongs to the component. A ReplicaSet's name is its Deployment's name
// followed by the hash of the pod template.
func (c component) owns(p pod) bool {
	return p.Metadata.Namespace == c.namespace && slices.ContainsFunc(p.Metadata.OwnerReferences, func(o owner) bool {
		return o.Kind == "DaemonSet" && o.Name == c.name || o.Kind == "ReplicaSet" && o.Name == c.name+"-"+p.Metadata.Labels.TemplateHash
	})
}

// components returns those of a cluster. A component can fail because an earlier one does.
func components(spec cluster.Spec) (all []component) {
	const (
		noNetwork = "Pods on this node may be unable to start, or to reach other nodes."
		reapply   = "run kubectl -n kube-system delete configmap muster-pod-network, then systemctl restart muster on a control plane"
	)
	network := spec.Network.PodNetwork
	ours := network == cluster.PodNetworkFlannel || network == cluster.PodNetworkCalico
	if spec.Kubernetes.KubeProxyMode() != "" {
		c := component{namespace: kubeSystem, name: kubeProxy, effect: "Changes to Services do not take effect on this node."}
		if ours { // another CNI plugin may have replaced kube-proxy, and skipPhases cannot be changed to say so
			c.recreate = recreateAddon + kubeProxy
		}
		all = append(all, c)
	}
	switch network {
	case cluster.PodNetworkFlannel:
		all = append(all,
			component{namespace: "kube-flannel", name: "kube-flannel-ds", effect: noNetwork, recreate: reapply},
			// It is optional, and a check in pkg/doctor reports its absence.
			component{namespace: kubeSystem, name: "kube-network-policies", effect: "NetworkPolicies are not enforced on this node."})
	case cluster.PodNetworkCalico:
		all = append(all,
			component{namespace: kubeSystem, name: "calico-node", effect: noNetwork, recreate: reapply},
			component{namespace: kubeSystem, name: "calico-kube-controllers", effect: "Calico does not release the addresses of deleted nodes."})
	}
	if probe.HasCoreDNS(spec.Kubernetes) {
		all = append(all, component{namespace: kubeSystem, name: coreDNS, effect: "Pods cannot resolve names unless another CoreDNS pod is ready."})
	}
	return all
}
