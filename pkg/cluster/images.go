package cluster

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// LockedImage is a container image that `userdata lock --images` has pinned.
type LockedImage struct {
	// Name is as kubeadm or a manifest has it.
	Name string `yaml:"name" required:"true" example:"registry.k8s.io/pause:3.10.2"`
	// For is what needs it: kubernetes, kube-vip, pod-network, or an add-on.
	For string `yaml:"for" required:"true" example:"kubernetes"`
	// SHA256 is its digest in the registry, the same for all architectures.
	SHA256 string `yaml:"sha256" required:"true" example:"\"9f86…\", made by userdata lock"`
}

// AllImages is the name in a lock file of the archive that has its images.
const AllImages = "images-of-the-lock"

// ArchiveOf is that archive. Its file is named after what is in it, so a mirror can hold
// those of old and new user-data.
func (s Spec) ArchiveOf(images []LockedImage) Artifact {
	hash := sha256.New()
	for _, i := range images {
		fmt.Fprintln(hash, i.Name, i.SHA256)
	}
	file := fmt.Sprintf("images-%x-ARCH.tar", hash.Sum(nil)[:6])
	urls := slices.DeleteFunc(s.mirrored(file, ""), func(u string) bool { return u == "https://"+file })
	if len(urls) == 0 { // nobody publishes it: it is baked, or laid here by hand
		urls = []string{"file:///var/cache/muster/" + file}
	}
	return Artifact{Name: AllImages, Version: s.Kubernetes.Version, URLs: urls}
}

// APIServerImage stands for those that kubeadm lists: a lock file that has it has the others.
func (k Kubernetes) APIServerImage() LockedImage {
	return LockedImage{Name: or(k.ImageRepository, "registry.k8s.io") + "/kube-apiserver:" + k.Version, For: "kubernetes"}
}

// NamedImages are the container images that the cluster file itself names: all but those of
// Kubernetes, and of add-ons that are elsewhere. They have no digests.
func (s Spec) NamedImages() (images []LockedImage) {
	for _, i := range s.Network.Images() {
		images = append(images, LockedImage{Name: i.String(), For: PodNetworkAddon})
	}
	if s.Network.BGP.ControlPlane == SpeakerKubeVIP {
		images = append(images, LockedImage{Name: s.Network.BGP.KubeVIP.Image, For: SpeakerKubeVIP})
	}
	for _, a := range s.Addons {
		images = append(images, a.ImagesIn(a.Inline)...)
	}
	return images
}

// ImagesIn are those of the containers in an add-on's manifests, in objects of any kind.
func (a Addon) ImagesIn(manifests string) (images []LockedImage) {
	var walk func(n *yaml.Node, inContainers bool)
	walk = func(n *yaml.Node, inContainers bool) {
		for i, child := range n.Content {
			switch key := n.Content[i-i%2].Value; { // a mapping has keys and values in turn
			case n.Kind != yaml.MappingNode:
				walk(child, inContainers)
			case i%2 == 0:
			case inContainers && key == "image" && child.Value != "":
				images = append(images, LockedImage{Name: cmp.Or(child.Alias, child).Value, For: a.Name})
			default:
				walk(child, key == "containers" || key == "initContainers")
			}
		}
	}
	for documents := yaml.NewDecoder(strings.NewReader(manifests)); ; {
		var document yaml.Node
		if documents.Decode(&document) != nil { // the end; mistakes are for whoever applies them to say
			return images
		}
		walk(&document, false)
	}
}

// lockedImages checks the images of a lock file.
func (v *validator) lockedImages(images []LockedImage) {
	for n, i := range images {
		if i.SHA256 != "" && !isHex(i.SHA256, 64) {
			v.errorf(index("images", n)+".sha256", "remove this block and run `userdata lock`", "%q is not a valid sha256: must be 64 lower-case hex digits", abbreviate(i.SHA256))
		}
	}
}

// hasImages checks that a lock file with images has those that the cluster file names.
func (v *validator) hasImages(lock *Lock) {
	if lock == nil || len(lock.Images) == 0 {
		return
	}
	for _, want := range append(v.Spec.NamedImages(), v.Spec.Kubernetes.APIServerImage()) {
		if !slices.ContainsFunc(lock.Images, func(i LockedImage) bool { return i.Name == want.Name }) {
			v.errorf("spec.artifacts", "run `userdata lock` and review the changes", "the lock file pins container images, but not %q, which %s needs", abbreviate(want.Name), want.For)
		}
	}
}
