package cluster

import (
	"path"
	"regexp"
	"slices"
)

// Pod networks. None is what a file without the key means, too, and it is never written
// out: earlier agents do not know the key.
const (
	PodNetworkFlannel = "flannel"
	PodNetworkCalico  = "calico"
	podNetworkNone    = "none"
)

// PodNetworkAddon is the name of the add-on that installs the pod network.
const PodNetworkAddon = "pod-network"

// KubeProxyNFTables is the mode that muster configures for kube-proxy by default.
const KubeProxyNFTables = "nftables"

// KubeProxyMode returns the mode that kube-proxy runs in, or "" if kubeadm does not install it.
func (k Kubernetes) KubeProxyMode() string {
	if slices.ContainsFunc(k.SkipPhases, func(phase string) bool {
		return phase == "addon" || phase == "addon/kube-proxy" || phase == "addon/all"
	}) {
		return ""
	}
	value, set := k.KubeProxy["mode"]
	if !set {
		return KubeProxyNFTables
	}
	mode, _ := value.(string)
	return or(mode, "iptables") // an empty value selects kube-proxy's own default
}

// Image is a container image that a cluster runs by muster's doing.
type Image struct {
	Pin        string // its name in a lock file
	Registry   string
	Repository string
	Tag        string
}

// String is its name for containerd.
func (i Image) String() string { return i.Registry + "/" + i.Repository + ":" + i.Tag }

// FlannelImages are flannel's daemon, and the CNI plugin that gives pods their addresses by
// what the daemon says. containernetworking/plugins has no such plugin since v1.0.
func FlannelImages() (daemon, plugin Image) {
	return Image{Pin: "flannel", Registry: "ghcr.io", Repository: "flannel-io/flannel", Tag: "v0.28.11"},
		Image{Pin: "flannel-cni-plugin", Registry: "ghcr.io", Repository: "flannel-io/flannel-cni-plugin", Tag: "v1.10.0-flannel1"}
}

// Calico's release, and the digest of the manifest that it publishes for VXLAN. With its
// CRDs that has 350 KB, so control planes download it.
const (
	calicoVersion        = "v3.32.1"
	CalicoManifestSHA256 = "c2ab4f9a4ecde01d66e6f040d6745cd7f174d5ded573164c809ffb9f40a9d566"
)

// CalicoManifest are the URLs of that manifest, one for each mirror.
func (s Spec) CalicoManifest() []string {
	return s.mirrored("raw.githubusercontent.com/projectcalico/calico/VERSION/manifests/calico-vxlan.yaml", calicoVersion)
}

// Images are those of the pod network that muster installs.
func (n Network) Images() (images []Image) {
	switch n.PodNetwork {
	case PodNetworkFlannel:
		daemon, plugin := FlannelImages()
		images = []Image{daemon, plugin}
		if n.NetworkPolicy.Enforce && n.NetworkPolicy.HasDefaultImage() {
			images = append(images, NetworkPolicyImage())
		}
	case PodNetworkCalico:
		for _, name := range []string{"cni", "kube-controllers", "node"} {
			images = append(images, Image{Pin: "calico-" + name, Registry: "quay.io", Repository: "calico/" + name, Tag: calicoVersion})
		}
	}
	return images
}

// Image is the container image that is pinned, false for a file: servers do not install
// images, their containerd pulls them.
func (p Pin) Image() (Image, bool) {
	for _, i := range slices.Concat(Network{PodNetwork: PodNetworkFlannel}.Images(), Network{PodNetwork: PodNetworkCalico}.Images(), []Image{NetworkPolicyImage()}) {
		if i.Pin == p.Name {
			if daemon, _ := FlannelImages(); i == daemon && releaseWord.MatchString(p.Version) {
				i.Tag = p.Version
			}
			return i, true
		}
	}
	return Image{}, false
}

// images are what `userdata lock` asks registries for. Without the publishers among the
// mirrors, or with archives of images, servers have images from elsewhere, and know them by
// their tags alone, unless the cluster file sets a version.
func (s Spec) images(lock Lock) []Artifact {
	online := len(s.Artifacts.Mirrors) == 0 || slices.Contains(s.Artifacts.Mirrors, Publishers)
	var list []Artifact
	for _, i := range s.networkImages(lock) {
		if (!online || len(s.Artifacts.Images) > 0) && s.Artifacts.Versions.byName()[i.Pin] == "" {
			continue
		}
		manifest := path.Join(i.Registry, "v2", i.Repository, "manifests", i.Tag)
		list = append(list, Artifact{Name: i.Pin, Version: i.Tag, URLs: s.mirrored(manifest, ""), Image: i.String()})
	}
	return list
}

// podNetworks are words by which manifests of pod networks are known.
var podNetworks = regexp.MustCompile(`(?i)\b(calico|tigera-operator|cilium|canal|flannel|antrea|kube-router|kindnet|weave-net)\b`)

// manifestImage finds the images of a manifest.
var manifestImage = regexp.MustCompile(`(?m)^[\s-]*image:.*$`)

// podNetwork checks that a cluster gets one network for its pods.
func (v *validator) podNetwork() {
	v.flannel()
	v.podEncryption()
	v.networkPolicy()
	if len(v.Spec.Network.Images()) == 0 {
		return
	}
	const at, hint = "spec.network.podNetwork", "remove it, or set spec.network.podNetwork: none"
	if s := v.Spec.Network.BGP.Services; s == ServicesCalico && v.Spec.Network.PodNetwork == PodNetworkCalico {
		v.errorf(at, "set spec.network.bgp.services: builtin, or use none if you install Calico yourself", "muster installs Calico with BGP disabled, but network.bgp.services is calico")
	} else if s == ServicesCalico || s == ServicesCilium {
		v.warnf(at, "use none if you install that pod network yourself, or set spec.network.bgp.services: metallb", "network.bgp.services is %s, which announces Services only when it is also the pod network", s)
	}
	for i, a := range v.Spec.Addons {
		p := index("spec.addons", i)
		if a.Name == PodNetworkAddon {
			v.errorf(p+".name", renamed(a.Name, i), "%s is reserved for the pod network that muster installs", a.Name)
			continue
		}
		for _, text := range append(manifestImage.FindAllString(a.Inline, -1), a.Name, path.Base(a.URL), path.Base(a.File)) {
			if found := podNetworks.FindString(text); found != "" {
				v.warnf(p, hint, "appears to be a pod network (%s), but muster already installs %s", found, v.Spec.Network.PodNetwork)
				break
			}
		}
	}
}
