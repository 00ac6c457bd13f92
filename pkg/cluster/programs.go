package cluster

import (
	"slices"
	"strings"
)

// KubernetesPrograms are the programs that a version of Kubernetes is made of.
var KubernetesPrograms = []string{"kubeadm", "kubectl", "kubelet"}

// ProgramsOf are the pins of a version of Kubernetes that servers get with a revision of
// the spec: its programs, and the archives of images that were given with it. It returns
// none unless all programs are there.
func (c Cluster) ProgramsOf(version string) []Pin {
	var pins []Pin
	programs := 0
	for _, p := range c.Programs {
		if p.Version != version || version == "" {
			continue
		}
		pins = append(pins, p)
		if slices.Contains(KubernetesPrograms, p.Name) {
			programs++
		}
	}
	if programs < len(KubernetesPrograms) {
		return nil
	}
	return pins
}

// LockedPrograms are the pins of Kubernetes in the lock file, as a revision of the spec has
// them: archives of images are of that version.
func (c Cluster) LockedPrograms() []Pin {
	var pins []Pin
	kubeadm, _ := Lock{Artifacts: c.Lock}.Find("kubeadm")
	for _, p := range c.Lock {
		if strings.HasPrefix(p.Name, ImageArtifact("")) {
			p.Version = kubeadm.Version
		} else if !slices.Contains(KubernetesPrograms, p.Name) {
			continue
		}
		pins = append(pins, p)
	}
	return pins
}

// programs checks the pins that a revision has. Only `bootstrap apply` puts them there.
func (v *validator) programs(revision bool) {
	if _, present := v.values["programs"]; present && !revision {
		v.errorf("programs", "remove it; `userdata lock` pins the artifacts in the lock file, and `bootstrap apply` adds them to the spec revision", "must not be set in the cluster file")
		return
	}
	seen := map[string]bool{}
	for i, p := range v.Programs {
		at := index("programs", i)
		v.pin(at, p)
		if !slices.Contains(KubernetesPrograms, p.Name) && !strings.HasPrefix(p.Name, ImageArtifact("")) {
			v.errorf(at+".name", "remove "+at, "%q is neither a Kubernetes binary nor an image archive", abbreviate(p.Name))
		}
		if !releaseWord.MatchString(p.Version) {
			v.errorf(at+".version", use(nearVersion(p.Version), "for example v1.36.8"), "%q is not a valid version", abbreviate(p.Version))
		}
		if key := p.Name + " " + p.Version; seen[key] {
			v.errorf(at+".name", "remove "+at, "%s is listed twice", key)
		} else {
			seen[key] = true
		}
	}
}
