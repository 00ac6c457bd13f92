package cluster

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// LockKind is the kind of a lock file; its apiVersion is that of the cluster file.
const LockKind = "Lock"

// Lock is a lock file: what servers install, by digest.
type Lock struct {
	// APIVersion is the version of this format.
	APIVersion string `yaml:"apiVersion" required:"true" allowed:"muster/v1alpha1"`
	// Kind is always Lock.
	Kind string `yaml:"kind" required:"true" allowed:"Lock"`
	// Artifacts are sorted by name, one block each, so that concurrent changes merge.
	Artifacts []Pin `yaml:"artifacts" required:"true" example:"[] made by userdata lock"`
	// Images are all container images of the cluster, sorted by name, after `userdata lock
	// --images`. One of the artifacts is then their archive.
	Images []LockedImage `yaml:"images,omitempty"`
}

// Pin is an artifact and its digests.
type Pin struct {
	// Name is the name of the artifact, such as kubelet.
	Name string `yaml:"name" required:"true" example:"kubelet"`
	// Version is the version of the artifact. Empty for unversioned files.
	Version string `yaml:"version,omitempty"`
	// URLs are the download URLs, tried in order. ARCH is replaced by amd64 or arm64.
	URLs  []string `yaml:"urls" required:"true" example:"[https://dl.k8s.io/release/v1.36.3/bin/linux/ARCH/kubelet]"`
	AMD64 Digest   `yaml:"amd64,omitempty"`
	ARM64 Digest   `yaml:"arm64,omitempty"`
}

// Digest identifies a file by its checksum and size.
type Digest struct {
	// SHA256 is the SHA-256 checksum of the file, as 64 hex digits.
	SHA256 string `yaml:"sha256" required:"true" example:"\"9f86…\", made by userdata lock"`
	// Size is the size of the file in bytes.
	Size int64 `yaml:"size" required:"true" example:"58523812"`
}

// For is the digest for an architecture as Go calls it.
func (p Pin) For(arch string) Digest {
	if arch == "arm64" {
		return p.ARM64
	}
	return p.AMD64
}

// Set gives an architecture its digest.
func (p *Pin) Set(arch string, d Digest) {
	if arch == "arm64" {
		p.ARM64 = d
	} else {
		p.AMD64 = d
	}
}

// Find is the pin of an artefact.
func (l Lock) Find(name string) (Pin, bool) {
	i := slices.IndexFunc(l.Artifacts, func(p Pin) bool { return p.Name == name })
	if i < 0 {
		return Pin{}, false
	}
	return l.Artifacts[i], true
}

// ParseLock reads a lock file as strictly as Parse reads a cluster file.
func ParseLock(name string, data []byte) (Lock, []Problem) {
	var l Lock
	d := newDecoder(name, data)
	data = Text(data)
	if root := d.document(data, LockKind); root != nil {
		d.value(root, "", "", reflect.ValueOf(&l).Elem())
		v := validator{report: d.report}
		v.pins("artifacts", l.Artifacts)
		v.lockedImages(l.Images)
		d.report = v.report
	}
	problems := d.sorted()
	excerpts(problems, data)
	return l, problems
}

// pins checks a list of pins at path.
func (v *validator) pins(path string, list []Pin) {
	var names []string
	for i, p := range list {
		at := index(path, i)
		v.pin(at, p)
		if slices.Contains(names, p.Name) && p.Name != "" {
			v.errorf(at+".name", "keep one of them and run `userdata lock`", "%s is pinned twice", p.Name)
		}
		names = append(names, p.Name)
	}
}

// pin checks one of them.
func (v *validator) pin(at string, p Pin) {
	const remedy = "remove this block and run `userdata lock`"
	v.name(at+".name", p.Name)
	for j, u := range p.URLs {
		if p.Name != AgentArtifact { // curl and wget fetch that one
			v.artifactURL(index(at+".urls", j), u, remedy)
		} else if !agentURL.MatchString(u) {
			v.errorf(index(at+".urls", j), remedy, "%q is not a valid URL", abbreviate(u))
		}
	}
	for _, arch := range architectures {
		digest := p.For(arch)
		if digest.SHA256 != "" && !isHex(digest.SHA256, 64) {
			v.errorf(at+"."+arch+".sha256", remedy, "%q is not a valid sha256: must be 64 lower-case hex digits", abbreviate(digest.SHA256))
		}
		if digest.SHA256 != "" && digest.Size < 1 {
			v.errorf(at+"."+arch+".size", remedy, "invalid artifact size %d: must be at least 1 byte", digest.Size)
		}
	}
	if p.AMD64.SHA256 == "" && p.ARM64.SHA256 == "" && p.Name != "" {
		v.errorf(at, remedy, "%s has no digest", p.Name)
	}
}

// ParseUnlocked is ParseBeside for whoever makes the lock file: that nothing has a
// digest yet is no problem.
func ParseUnlocked(name string, data []byte, beside Beside) (Cluster, []Problem) {
	c, problems := parse(name, data, false, beside)
	return c, slices.DeleteFunc(problems, func(p Problem) bool {
		return p.Message == noLock || p.Path == "spec.agent.sha256" && p.Message == "is missing"
	})
}

// FetchEnv is /etc/muster/fetch.env, which muster-fetch sources. The validation lets no
// character through that ends a quoted word of a shell.
func (a AgentSource) FetchEnv() string {
	return fmt.Sprintf("MUSTER_URLS='%s'\nMUSTER_SHA256_amd64='%s'\nMUSTER_SHA256_arm64='%s'\n",
		strings.Join(a.URLs, " "), a.SHA256["amd64"], a.SHA256["arm64"])
}

// noLock is what is wrong when a cluster file asks for what only a lock can give.
const noLock = "no lock file found next to the cluster file, so artifacts are not pinned"

// apply gives the cluster the pins of a lock.
func (v *validator) apply(lock *Lock) {
	if v.Spec.Kubernetes.Version == "" || !v.fine("spec.kubernetes.version", "spec.artifacts", "spec.agent.urls") {
		return
	}
	wanted := v.Spec.Wanted()
	if len(lock.Images) > 0 {
		wanted = append(wanted, v.Spec.ArchiveOf(lock.Images))
	}
	for _, want := range wanted {
		pin, ok := lock.Find(want.Name)
		stale := ""
		switch {
		case !ok:
			stale = "has no digest for " + want.Name
		case pin.Version != want.Version:
			stale = fmt.Sprintf("pins %s %s, expected %s", pin.Name, or(pin.Version, "without a version"), or(want.Version, "none"))
		case !slices.Equal(pin.URLs, want.URLs):
			stale = fmt.Sprintf("pins %s from %s, expected %s", pin.Name, strings.Join(pin.URLs, " "), strings.Join(want.URLs, " "))
		}
		for _, arch := range v.Spec.Architectures() {
			if stale == "" && pin.For(arch).SHA256 == "" {
				stale = fmt.Sprintf("has no digest for %s on %s", pin.Name, arch)
			}
		}
		if stale == "" {
			v.take(pin)
			continue
		}
		v.errorf(placeOf(want.Name), "run `userdata lock` and review the changes", "the lock file %s", stale)
		if want.Name == AgentArtifact {
			v.broken["spec.agent.sha256"] = true // said already
		}
	}
}

// take puts one pin where servers read it.
func (v *validator) take(pin Pin) {
	if pin.Name != AgentArtifact {
		v.Lock = append(v.Lock, pin)
		return
	}
	a := &v.Spec.Agent
	a.URLs = pin.URLs
	sums := map[string]string{}
	for _, arch := range architectures {
		own, sum := a.SHA256[arch], pin.For(arch).SHA256
		if own != "" && sum != "" && own != sum {
			v.errorf("spec.agent.sha256."+arch, "remove sha256 from the cluster file to use the lock file's pin", "the lock file pins %s", sum)
		}
		if sum = or(own, sum); sum != "" {
			sums[arch] = sum
		}
	}
	a.SHA256 = sums
}

// placeOf is where the cluster file asks for an artefact.
func placeOf(name string) string {
	switch name {
	case AgentArtifact:
		return "spec.agent"
	case "kubeadm", "kubectl", "kubelet":
		return "spec.kubernetes.version"
	}
	if _, pulled := (Pin{Name: name}).Image(); pulled {
		return "spec.network.podNetwork"
	}
	return "spec.artifacts"
}

// locked checks what ParseServer reads, and what asks for a lock where there is none.
func (v *validator) locked(server, given bool) {
	_, present := v.values["lock"]
	if present && !server {
		v.errorf("lock", "remove it; `userdata lock` writes it to the lock file, and `userdata render` adds it", "must not be set in the cluster file")
	} else if server {
		v.pins("lock", v.Lock)
	}
	if _, asked := v.values["spec.artifacts"]; asked && !given && len(v.Lock) == 0 {
		v.errorf("spec.artifacts", "run `userdata lock`", noLock)
	}
}

// lockHeader opens every lock file.
const lockHeader = "# What servers install, by digest. Written by `userdata lock`; commit it with the cluster file.\n"

// Marshal writes a lock file, byte for byte the same every time.
func (l Lock) Marshal() ([]byte, error) {
	l.APIVersion, l.Kind = APIVersion, LockKind
	l.Artifacts = slices.SortedFunc(slices.Values(l.Artifacts), func(a, b Pin) int { return strings.Compare(a.Name, b.Name) })
	body, err := marshal(reflect.ValueOf(l))
	if err != nil {
		return nil, fmt.Errorf("encoding the lock file: %w", err)
	}
	return append([]byte(lockHeader), body...), nil
}
