package cluster

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// NetworkPolicy configures the enforcement of NetworkPolicies in a cluster that uses flannel.
type NetworkPolicy struct {
	// Enforce runs kube-network-policies on every node. Requires `podNetwork: flannel` and the kernel
	// module nft_queue. Can be changed with `bootstrap apply`. Default: false.
	Enforce bool `yaml:"enforce,omitempty"`
	// Image is the container image of kube-network-policies. Default: the release that muster is
	// tested with, from registry.k8s.io, with the digest in the lock file.
	Image string `yaml:"image,omitempty" example:"mirror.example.net/kube-network-policies:v0.8.0"`
}

// networkPolicyMetricsPort is among the ports of Kubernetes' own components, which spec.ports cannot use.
const networkPolicyMetricsPort = 10252

// NetworkPolicyImage returns the default image of the NetworkPolicy enforcer.
func NetworkPolicyImage() Image {
	return Image{Pin: "kube-network-policies", Registry: "registry.k8s.io", Repository: "networking/kube-network-policies", Tag: "v0.8.0"}
}

// RunsPolicyEnforcer reports whether muster installs kube-network-policies.
func (n Network) RunsPolicyEnforcer() bool {
	return n.PodNetwork == PodNetworkFlannel && n.NetworkPolicy.Enforce
}

// HasDefaultImage reports whether the enforcer's image is the default one, with or without a digest.
func (p NetworkPolicy) HasDefaultImage() bool {
	return p.Image == "" || strings.HasPrefix(p.Image, NetworkPolicyImage().String()+"@")
}

// PolicyEnforcerListener returns the port on which kube-network-policies serves its metrics.
func PolicyEnforcerListener() Listener {
	return Listener{PortRange{networkPolicyMetricsPort, networkPolicyMetricsPort}, "tcp", AtLoopback, NetworkPolicyImage().Pin, "metrics", false, false}
}

// pinPolicyImage copies the enforcer's digest into the spec. A spec revision has no lock file, and
// servers that booted without the enforcer have no pin for it.
func (v *validator) pinPolicyImage(pin Pin) {
	if image, p := NetworkPolicyImage(), &v.Spec.Network.NetworkPolicy; pin.Name == image.Pin && p.Image == "" {
		p.Image = image.String() + "@sha256:" + or(pin.AMD64.SHA256, pin.ARM64.SHA256)
	}
}

var policyImage = regexp.MustCompile(`^[a-z0-9][\w.:/-]{0,254}(@sha256:[0-9a-f]{64})?$`)

func (v *validator) networkPolicy() {
	const at = "spec.network.networkPolicy"
	n, name := v.Spec.Network, NetworkPolicyImage().Pin
	if image := n.NetworkPolicy.Image; image != "" && !policyImage.MatchString(image) {
		v.errorf(at+".image", "remove it; the default is "+NetworkPolicyImage().String(), "%q is not a valid image reference", abbreviate(image))
	}
	switch {
	case !n.NetworkPolicy.Enforce || !v.fine("spec.network.podNetwork"):
	case n.PodNetwork == PodNetworkCalico:
		v.errorf(at+".enforce", "remove it; Calico always enforces NetworkPolicies", "is only available with flannel, but the pod network is calico")
	case n.PodNetwork != PodNetworkFlannel:
		v.errorf(at+".enforce", "remove it, or set podNetwork: flannel", "is only available with flannel, but muster installs no pod network")
	default:
		for i, a := range v.Spec.Addons {
			texts := append(manifestImage.FindAllString(a.Inline, -1), a.Name, a.URL, path.Base(a.File))
			if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, name) }) {
				v.warnf(index("spec.addons", i), "remove it, or set "+at+".enforce: false", "appears to be %s, which muster already installs", name)
			}
		}
	}
}
