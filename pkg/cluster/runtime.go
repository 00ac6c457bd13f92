package cluster

import (
	"fmt"
	"slices"
	"strings"
)

// IsRuntime reports whether a running cluster is upgraded when this pin changes: it is containerd,
// runc, the CNI plugins, crictl or one of flannel's images.
func (p Pin) IsRuntime() bool {
	_, plugin := FlannelImages()
	_, versioned := ArtifactVersions{}.byName()[p.Name]
	return versioned || p.Name == plugin.Pin
}

// Matches reports whether an installed component is the pinned one. The version decides only if the
// digest is unknown, as it is for a program from the server's image.
func (p Pin) Matches(version, sha256 string) bool {
	if sha256 != "" {
		return sha256 == p.AMD64.SHA256 || sha256 == p.ARM64.SHA256
	}
	return version == p.Version
}

// runtime checks the pins in a revision, or copies them from the lock file of a spec that is being applied.
func (v *validator) runtime(revision, applying bool) {
	if _, present := v.values["runtime"]; present && !revision {
		v.errorf("runtime", "remove it; `userdata lock` pins the artifacts in the lock file, and `bootstrap apply` adds them to the spec revision", "must not be set in the cluster file")
		return
	}
	v.pins("runtime", v.Runtime) // unknown names are ignored, because a later release may add some
	for i, p := range v.Runtime {
		if p.IsRuntime() && !releaseWord.MatchString(p.Version) {
			v.errorf(index("runtime", i)+".version", use(nearVersion(p.Version), "for example v2.3.8"), "%q is not a valid version", abbreviate(p.Version))
		}
	}
	for _, p := range v.Lock {
		if applying && p.IsRuntime() {
			v.Runtime = append(v.Runtime, p)
		}
	}
}

// versionOf returns the version of a component: the one in the cluster file, else the one in the lock
// file if this release supports it, else the default.
func (s Spec) versionOf(name, byDefault string, lock Lock) string {
	if chosen := s.Artifacts.Versions.byName()[name]; chosen != "" {
		return chosen
	}
	pin, _ := lock.Find(name)
	supports := func(base string) bool { return isPatchOf(pin.Version, base) }
	if pin.IsRuntime() && (supports(byDefault) || slices.ContainsFunc(formerDefaults[name], supports)) {
		return pin.Version
	}
	return byDefault
}

// isPatchOf reports whether version is base, or a later patch release of the same minor version.
func isPatchOf(version, base string) bool {
	series := base[:strings.LastIndex(base, ".")+1] + "%d"
	var patch, first int
	_, _ = fmt.Sscanf(version, series, &patch) // the comparisons below reject what does not parse
	_, _ = fmt.Sscanf(base, series, &first)
	return version == fmt.Sprintf(series, patch) && base == fmt.Sprintf(series, first) && patch >= first
}

// networkImages returns the pod network's images, with the tags that the cluster file or lock selects.
func (s Spec) networkImages(lock Lock) []Image {
	images := s.Network.Images()
	for n, i := range images {
		images[n].Tag = s.versionOf(i.Pin, i.Tag, lock)
	}
	return images
}

// NamedImagesWith is NamedImages for a cluster whose lock file may pin a later release of flannel.
func (s Spec) NamedImagesWith(lock Lock) []LockedImage {
	daemon, _ := FlannelImages()
	s.Artifacts.Versions.Flannel = s.versionOf(daemon.Pin, daemon.Tag, lock)
	return s.NamedImages()
}
