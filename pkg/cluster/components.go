package cluster

import (
	"path"
	"strings"
)

// DefaultVersions returns the component versions that `userdata lock` pins unless the cluster file
// sets others. The test servers run the same versions. containerd 2.3 is the long-term support
// release for Kubernetes 1.36, and runc is the version that containerd is tested with.
func DefaultVersions() ArtifactVersions {
	return ArtifactVersions{Containerd: "v2.3.8", Runc: "v1.5.3", CNIPlugins: "v1.9.1", Crictl: "v1.36.0"}
}

// formerDefaults are the defaults of earlier releases, which existing lock files pin. When you
// change a default, add the old one here.
var formerDefaults = map[string][]string{"containerd": {"v2.3.4"}, "runc": {"v1.4.3"}}

// published lists where projects put their releases (VERSION with its v, NUMBER without) and
// checksums. Sources: kubernetes.io/releases/download, and each project's release assets on
// GitHub. runc's checksum file is one clearsigned list; the others hold one digest.
var published = []struct{ name, path, sums string }{
	{"cni-plugins", "github.com/containernetworking/plugins/releases/download/VERSION/cni-plugins-linux-ARCH-VERSION.tgz", "FILE.sha256"},
	// The dynamically linked build requires glibc 2.35, which RHEL 9 lacks.
	{"containerd", "github.com/containerd/containerd/releases/download/VERSION/containerd-static-NUMBER-linux-ARCH.tar.gz", "FILE.sha256sum"},
	{"crictl", "github.com/kubernetes-sigs/cri-tools/releases/download/VERSION/crictl-VERSION-linux-ARCH.tar.gz", "FILE.sha256"},
	{"kubeadm", "dl.k8s.io/release/VERSION/bin/linux/ARCH/kubeadm", "FILE.sha256"},
	{"kubectl", "dl.k8s.io/release/VERSION/bin/linux/ARCH/kubectl", "FILE.sha256"},
	{"kubelet", "dl.k8s.io/release/VERSION/bin/linux/ARCH/kubelet", "FILE.sha256"},
	{"runc", "github.com/opencontainers/runc/releases/download/VERSION/runc.ARCH", "runc.sha256sum"},
}

// components returns the published files that servers install.
func (s Spec) components(lock Lock) (list []Artifact) {
	defaults := DefaultVersions().byName()
	for _, name := range KubernetesPrograms {
		defaults[name] = s.Kubernetes.Version
	}
	for _, p := range published {
		pin, _ := lock.Find(p.name)
		version := s.versionOf(p.name, defaults[p.name], lock)
		if pin.Version == version && pin.isDynamicContainerd() {
			p.path = strings.Replace(p.path, "containerd-static-", "containerd-", 1)
		}
		list = append(list, Artifact{Name: p.name, Version: version, URLs: s.mirrored(p.path, version), Sums: []string{p.sums}})
	}
	return list
}

// isDynamicContainerd reports whether p is the build of containerd that earlier releases pinned.
func (p Pin) isDynamicContainerd() bool {
	return len(p.URLs) > 0 && path.Base(p.URLs[0]) == "containerd-"+strings.TrimPrefix(p.Version, "v")+"-linux-ARCH.tar.gz"
}

// byName maps the names in a lock file to these versions.
func (v ArtifactVersions) byName() map[string]string {
	return map[string]string{"containerd": v.Containerd, "runc": v.Runc, "cni-plugins": v.CNIPlugins, "crictl": v.Crictl, "flannel": v.Flannel}
}
