package cluster

import (
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Artifacts configures what `userdata lock` pins and where servers download it from. If a lock
// file exists next to the cluster file, servers install any artifacts that are missing from
// their image. Otherwise, the image must contain all of them.
type Artifacts struct {
	// Mirrors are base URLs (http, https, or file for a local disk), tried in order. The value
	// `publishers` refers to each project's upstream site. Under a base URL, files are stored by
	// upstream host and path, as printed by `userdata lock --list` and saved by `wget -x`. Default:
	// publishers.
	Mirrors []string `yaml:"mirrors,omitempty"`
	// Architectures lists the CPU architectures of the servers: amd64, arm64. Default: both.
	Architectures []string         `yaml:"architectures,omitempty"`
	Versions      ArtifactVersions `yaml:"versions,omitempty"`
	// Images are container image archives for sites without a registry. They are imported into
	// containerd before kubeadm needs them.
	Images []ImageArchive `yaml:"images,omitempty"`
}

// ArtifactVersions sets the versions of components other than Kubernetes. For Kubernetes, set
// kubernetes.version. The defaults are the versions that this muster release is tested with. A
// lock file keeps its versions until you run `userdata lock --update`, which moves each unset
// version to the newest patch release of the default.
type ArtifactVersions struct {
	// Agent is the muster release to install. If unset, spec.agent determines the
	// agent.
	Agent string `yaml:"agent,omitempty"`
	// Containerd is the containerd version. Must be v2.2.0 or later. Default: v2.3.8.
	Containerd string `yaml:"containerd,omitempty"`
	// Runc is the runc version. Default: v1.5.3.
	Runc string `yaml:"runc,omitempty"`
	// CNIPlugins is the containernetworking/plugins version. Default: v1.9.1.
	CNIPlugins string `yaml:"cniPlugins,omitempty"`
	// Crictl is the cri-tools version. Default: v1.36.0.
	Crictl string `yaml:"crictl,omitempty"`
	// Flannel is the version of flannel's image. If it is set, the image is pinned by digest even if
	// only mirrors or image archives are configured. Default: v0.28.11.
	Flannel string `yaml:"flannel,omitempty"`
}

// ImageArchive is an archive created by `docker save` or `ctr images export`.
type ImageArchive struct {
	// Name is the name of the archive. Must consist of lower-case letters, digits and hyphens.
	Name string `yaml:"name" required:"true" example:"control-plane"`
	// URLs are the download URLs, tried in order. ARCH is replaced by amd64 or arm64.
	URLs []string `yaml:"urls" required:"true" example:"[http://10.0.0.5/images-ARCH.tar]"`
}

// Publishers is the word in artifacts.mirrors for where each project publishes.
const Publishers = "publishers"

// architectures that the agent is built for.
var architectures = []string{"amd64", "arm64"}

// releaseWord is a version as publishers write them in URLs.
var releaseWord = regexp.MustCompile(`^v[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?$`)

func (v *validator) artifacts() {
	const at = "spec.artifacts"
	a := v.Spec.Artifacts
	for i, m := range a.Mirrors {
		if m != Publishers {
			v.artifactURL(index(at+".mirrors", i), m, use(or(nearest(m, []string{Publishers}), nearURL(m, "http", "https", "file")), "use publishers for the upstream URLs, or a base URL such as http://10.0.0.5/mirror"))
		}
	}
	v.distinct(at+".mirrors", a.Mirrors)
	for i, arch := range a.Architectures {
		if !slices.Contains(architectures, arch) {
			v.errorf(index(at+".architectures", i), allowedHint(arch, architectures), "unsupported architecture %q", abbreviate(arch))
		}
	}
	v.distinct(at+".architectures", a.Architectures)
	n := a.Versions
	for key, version := range map[string]string{"agent": n.Agent, "containerd": n.Containerd, "runc": n.Runc, "cniPlugins": n.CNIPlugins, "crictl": n.Crictl, "flannel": n.Flannel} {
		if version != "" && !releaseWord.MatchString(version) {
			v.errorf(at+".versions."+key, use(nearVersion(version), "remove it; the default version is then used"), "%q is not a valid version", abbreviate(version))
		}
	}
	names := map[string]bool{}
	for i, image := range a.Images {
		p := index(at+".images", i)
		v.name(p+".name", image.Name)
		if names[image.Name] && image.Name != "" {
			v.errorf(p+".name", renamed(image.Name, i), "duplicate archive name %q", image.Name)
		}
		names[image.Name] = true
		var file string
		for j, u := range image.URLs {
			v.artifactURL(index(p+".urls", j), u, use(nearURL(u, "http", "https", "file"), "for example http://10.0.0.5/images-ARCH.tar"))
			if j == 0 {
				file = path.Base(u)
			} else if path.Base(u) != file {
				v.errorf(index(p+".urls", j), use(sameFileName(u, file), "remove it"), "must have the same file name as the first URL")
			}
		}
	}
}

// sameFileName gives a URL another file name. It returns "" if the result is not valid.
func sameFileName(address, file string) string {
	address = nearURL(address[:strings.LastIndex(address, "/")+1]+abbreviate(file), "http", "https", "file")
	return keepIf(func(address string) bool { return path.Base(address) == file }, address)
}

// artifactURL accepts what the agent fetches from.
func (v *validator) artifactURL(path, text, hint string) {
	u, err := url.Parse(text)
	switch {
	case err == nil && u.User != nil:
		v.errorf(path, withoutCredentials(text), "must not contain credentials, because user-data is not confidential")
	case err != nil || !agentURL.MatchString(text) || u.RawQuery != "" || u.Fragment != "" || !slices.Contains([]string{"http", "https", "file"}, u.Scheme) || (u.Host == "") != (u.Scheme == "file"):
		v.errorf(path, hint, "%q is not a valid http, https or file URL", abbreviate(text))
	}
}

// Artifact is one thing to pin, before its digest is known.
type Artifact struct {
	Name, Version string
	URLs          []string // ARCH stands for the architecture
	// Sums are names of the file with the published checksum, beside the artefact, in
	// the order in which to look; ARCH as above, FILE for the artefact's own name.
	Sums []string
	// Unpublished says that there may be no checksum: the file is somebody's own.
	Unpublished bool
	// Image is the container image whose list of architectures is at the URLs, "" for a
	// file.
	Image string
	// Architectures are those for which the lock file must have a digest.
	Architectures []string
	// Local is set for the agent that is installed next to userdata. Its URLs are only for servers.
	Local bool
}

// At is where the file for an architecture is, for each URL.
func (a Artifact) At(arch string) []string {
	var at []string
	for _, u := range a.URLs {
		at = append(at, strings.ReplaceAll(u, "ARCH", arch))
	}
	return at
}

// sumsOfOwn are the checksum files that people put beside their own files; make
// dist writes the last one.
var sumsOfOwn = []string{"FILE.sha256", "FILE.sha256sum", "SHA256SUMS"}

// AgentArtifact is the name of the agent in a lock file.
const AgentArtifact = "agent"

// ImageArtifact is the name of an archive of images in a lock file.
func ImageArtifact(name string) string { return "images-" + name }

// Wanted lists what a cluster needs pinned in a new lock file, sorted by name.
func (s Spec) Wanted() []Artifact { return s.WantedWith(Lock{}) }

// WantedWith is Wanted for a cluster that has a lock file. Where the cluster file leaves a choice
// to userdata, the choice in the lock file stands, so that a new release does not make it stale.
func (s Spec) WantedWith(lock Lock) []Artifact {
	list := s.components(lock)
	for _, image := range s.Artifacts.Images {
		list = append(list, Artifact{Name: ImageArtifact(image.Name), URLs: image.URLs, Sums: sumsOfOwn, Unpublished: true})
	}
	list = append(list, s.images(lock)...)
	all := s.Architectures()
	for i := range list {
		list[i].Architectures = all
	}
	if agent, ok := s.agentArtifact(lock); ok {
		list = append(list, agent)
	}
	slices.SortFunc(list, func(a, b Artifact) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// Architectures are those of the servers.
func (s Spec) Architectures() []string {
	if len(s.Artifacts.Architectures) == 0 {
		return architectures
	}
	return slices.Clip(slices.Compact(slices.Sorted(slices.Values(s.Artifacts.Architectures))))
}

// mirrored is a publisher's path at each base.
func (s Spec) mirrored(path, version string) []string {
	path = strings.NewReplacer("VERSION", version, "NUMBER", strings.TrimPrefix(version, "v")).Replace(path)
	mirrors := s.Artifacts.Mirrors
	if len(mirrors) == 0 {
		mirrors = []string{Publishers}
	}
	var urls []string
	for _, m := range mirrors {
		if m == Publishers {
			urls = append(urls, "https://"+path)
		} else {
			urls = append(urls, fmt.Sprintf("%s/%s", strings.TrimRight(m, "/"), path))
		}
	}
	return urls
}

// onOwnMirrors returns the URLs of a file that has no publisher.
func (s Spec) onOwnMirrors(path string) []string {
	return slices.DeleteFunc(s.mirrored(path, ""), func(u string) bool { return u == "https://"+path })
}

func or(word, other string) string {
	if word != "" {
		return word
	}
	return other
}
