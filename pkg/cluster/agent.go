package cluster

import (
	"net/url"
	"slices"
	"strings"
)

// AgentSource configures where servers get the agent from.
type AgentSource struct {
	// From is the source of the agent if no URLs are set. `release` is a published muster release.
	// `local` is the bootstrap binary that is installed next to userdata. `image` means that the
	// server image includes the agent. If unset, a new lock file pins `release` when userdata is a
	// released build and `local` otherwise, and an existing lock file keeps its source.
	From string `yaml:"from,omitempty" allowed:"release local image"`
	// URLs are the download URLs, tried in order. ARCH is replaced by amd64 or arm64. Any scheme
	// that curl or wget supports is allowed, because the sha256 is verified.
	URLs []string `yaml:"urls,omitempty"`
	// SHA256 maps each architecture (amd64, arm64) to the agent's SHA-256 checksum, as 64 hex
	// digits. `userdata lock` pins the agent only for these architectures.
	SHA256 map[string]string `yaml:"sha256,omitempty"`
}

// Values of AgentSource.From.
const (
	AgentFromRelease = "release"
	AgentFromLocal   = "local"
	AgentFromImage   = "image"
)

// LocalAgentPath is the path below a mirror at which userdata serve offers the agent.
const LocalAgentPath = "muster/local/bootstrap_linux_ARCH"

// agentReleases is the path of a released agent below a mirror.
const agentReleases = "github.com/mustermetal/muster/releases/download/VERSION/bootstrap_linux_ARCH"

// NeedsServe reports whether the agent has URLs, and all of them are those of userdata serve.
func (a AgentSource) NeedsServe() bool {
	return len(a.URLs) > 0 && !slices.ContainsFunc(a.URLs, func(u string) bool { return !strings.HasSuffix(u, "/"+LocalAgentPath) })
}

// agentArtifact returns the agent to pin. It returns false if the agent comes from the image, or
// from a release that neither the cluster file nor the lock file names.
func (s Spec) agentArtifact(lock Lock) (Artifact, bool) {
	a := Artifact{Name: AgentArtifact, Version: s.Artifacts.Versions.Agent, Sums: sumsOfOwn, Architectures: s.Architectures()}
	pin, _ := lock.Find(AgentArtifact)
	from := s.Agent.From
	if from == "" && len(s.Agent.SHA256) == 0 { // a sha256 without a source is that of the image's agent
		from = pin.AgentFrom()
	}
	switch {
	case len(s.Agent.URLs) > 0:
		a.URLs = s.Agent.URLs
	case a.Version != "":
		a.URLs = s.mirrored(agentReleases, a.Version)
	case from == AgentFromRelease && pin.AgentFrom() == AgentFromRelease:
		a.Version, a.URLs = pin.Version, s.mirrored(agentReleases, pin.Version)
	case from == AgentFromLocal:
		// A local build is usually for one architecture, so the default of both is not required.
		a.Local, a.Sums, a.URLs, a.Architectures = true, nil, s.onOwnMirrors(LocalAgentPath), s.Artifacts.Architectures
	default:
		return Artifact{}, false
	}
	named := slices.DeleteFunc(slices.Clone(s.Architectures()), func(arch string) bool { return s.Agent.SHA256[arch] == "" })
	if len(named) > 0 {
		a.Architectures = named
	}
	return a, true
}

// AgentFrom returns the value of spec.agent.from that results in this pin, or "" if none does.
func (p Pin) AgentFrom() string {
	endsWith := func(path string) bool { return len(p.URLs) > 0 && strings.HasSuffix(p.URLs[0], "/"+path) }
	switch {
	case releaseWord.MatchString(p.Version) && endsWith(strings.Replace(agentReleases, "VERSION", p.Version, 1)):
		return AgentFromRelease
	case p.Name == AgentArtifact && p.Version == "" && (len(p.URLs) == 0 || endsWith(LocalAgentPath)):
		return AgentFromLocal
	}
	return ""
}

func (v *validator) agent() {
	const at = "spec.agent"
	a := v.Spec.Agent
	switch release := v.Spec.Artifacts.Versions.Agent; {
	case a.From != AgentFromLocal && a.From != AgentFromImage:
	case release != "":
		v.errorf(at+".from", "use release, or remove spec.artifacts.versions.agent", "is %s, but spec.artifacts.versions.agent selects release %q", a.From, abbreviate(release))
	case a.From == AgentFromImage && len(a.URLs) > 0:
		v.errorf(at+".from", "remove it, or remove spec.agent.urls", "is image, but spec.agent.urls makes servers download the agent")
	}
	for _, arch := range sortedKeys(a.SHA256) {
		p := at + ".sha256." + arch
		if arch != "amd64" && arch != "arm64" {
			hint := "remove it; only amd64 and arm64 are supported"
			if near := nearest(arch, architectures); near != "" && a.SHA256[near] == "" {
				hint = "did you mean " + near + "?"
			}
			v.errorf(p, hint, "unsupported architecture %q", arch)
			continue
		}
		if sum := a.SHA256[arch]; !isHex(sum, 64) {
			v.errorf(p, use(nearHex(sum, 64), "compute it with `sha256sum bootstrap_linux_"+arch+"`"), "%q is not a valid sha256: must be 64 lower-case hex digits", abbreviate(sum))
		}
	}
	if len(a.URLs) > 0 && len(a.SHA256) == 0 && !v.unlocked {
		v.missing(at+".sha256", "run `userdata lock`, or set it to the output of `sha256sum` for each architecture; without a checksum, a mirror could run arbitrary code as root on every server")
	}
	for i, u := range a.URLs {
		p := index(at+".urls", i)
		parsed, err := url.Parse(u)
		switch {
		case err == nil && parsed.User != nil:
			v.errorf(p, withoutCredentials(u), "must not contain credentials, because user-data is not confidential")
		case err != nil || !agentURL.MatchString(u) || strings.ContainsAny(u, "[]") && parsed.Host == "":
			v.errorf(p, use(nearURL(u, "https", "http", "ftp", "tftp", "file"), "for example https://mirror.example.net/bootstrap_linux_ARCH; special characters must be percent-encoded"), "%q is not a valid URL", abbreviate(u))
		case len(a.SHA256) > 1 && !strings.Contains(u, "ARCH"):
			each := strings.NewReplacer("amd64", "ARCH", "arm64", "ARCH").Replace(u)
			if each == u {
				each += "_ARCH"
			}
			v.errorf(p, use(nearURL(each, parsed.Scheme), "remove it")+"; servers replace ARCH with amd64 or arm64", "a single file cannot match the checksums of %d architectures", len(a.SHA256))
		}
	}
	v.distinct(at+".urls", a.URLs)
}
