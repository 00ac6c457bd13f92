package config

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
)

type apiServer struct {
	CertSANs  []string `yaml:"certSANs"`
	Component `yaml:",inline"`
}

// shutdownDelay is how long a terminating API server keeps serving while it reports not ready.
// Meanwhile the speaker withdraws the Elastic IP, which takes two probes (1.2 s) plus a few
// milliseconds at the router.
const shutdownDelay = "3s"

// Component holds the extra flags and volumes of a control plane component.
type Component struct {
	ExtraArgs    []Arg    `yaml:"extraArgs,omitempty"`
	ExtraVolumes []Volume `yaml:"extraVolumes,omitempty"`
}

// requestLimits replace the controller manager's default of 20 requests per second. It creates a
// service account and a token for each controller before any of them starts, so the default delays
// the first pod by several seconds. It also slows rollouts on hundreds of nodes.
var requestLimits = []Arg{{"kube-api-qps", "100"}, {"kube-api-burst", "200"}}

// controllerManagerArgs are the same on every control plane. kubeadm before 1.36 creates the
// FlexVolume directory under /usr by default, so the controller manager would not start on a
// server where /usr is read-only (kubernetes/kubernetes#136423).
func controllerManagerArgs(k cluster.Kubernetes) []Arg {
	args := nodeMasks(k)
	for _, limit := range requestLimits {
		if !slices.ContainsFunc(k.ControllerManager.ExtraArgs, func(a cluster.ExtraArg) bool { return a.Name == limit.Name }) {
			args = append(args, limit)
		}
	}
	var minor int
	if _, err := fmt.Sscanf(k.Version, "v1.%d.", &minor); err == nil && minor < 36 {
		args = append(args, flexVolumeDir)
	}
	return args
}

func kubelet(k cluster.Kubernetes) map[string]any {
	c := map[string]any{
		"apiVersion": "kubelet.config.k8s.io/v1beta1",
		"kind":       "KubeletConfiguration",
		// containerd uses the same driver; a mismatch makes static pods restart.
		"cgroupDriver": "systemd",
	}
	if gates := componentGates(k.FeatureGates); len(gates) > 0 {
		c["featureGates"] = gates
	}
	return merge(c, k.Kubelet)
}

func kubeProxy(k cluster.Kubernetes) map[string]any {
	c := map[string]any{
		"apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
		"kind":       "KubeProxyConfiguration",
		"mode":       cluster.KubeProxyNFTables,
		// By default the health check listens on all addresses, including the public one.
		"metricsBindAddress": "127.0.0.1:10249",
		"healthzBindAddress": "127.0.0.1:10256",
	}
	if len(k.PodSubnets) > 0 {
		c["clusterCIDR"] = joinPrefixes(k.PodSubnets)
	}
	if gates := componentGates(k.FeatureGates); len(gates) > 0 {
		c["featureGates"] = gates
	}
	return merge(c, k.KubeProxy)
}

// merge recursively overlays over on base. Lists and scalars in over win. It modifies neither
// argument.
func merge(base, over map[string]any) map[string]any {
	out := maps.Clone(base)
	for key, v := range over {
		a, isMap := out[key].(map[string]any)
		b, both := v.(map[string]any)
		if isMap && both {
			out[key] = merge(a, b)
			continue
		}
		out[key] = v
	}
	return out
}
