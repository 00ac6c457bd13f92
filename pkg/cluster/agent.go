package cluster

import (
	"net/url"
	"strings"
)

// AgentSource configures where servers get the agent from.
type AgentSource struct {
	// From is the source of the agent if no URLs are set. `release` is a published muster release.
	// `local` is the bootstrap binary that is installed next to userdata. `image` means that the
	// server image includes the agent.
	From string `yaml:"from,omitempty" allowed:"release local image"`
	// URLs are the download URLs, tried in order. ARCH is replaced by amd64 or arm64. Any scheme
	// that curl or wget supports is allowed, because the sha256 is verified.
	URLs []string `yaml:"urls,omitempty"`
	// SHA256 maps each architecture (amd64, arm64) to the agent's SHA-256 checksum, as 64 hex
	// digits.
	SHA256 map[string]string `yaml:"sha256,omitempty"`
}

// Values of AgentSource.From.
const (
	AgentFromRelease = "release"
	AgentFromLocal   = "local"
	AgentFromImage   = "image"
)

func (v *validator) agent() {
	const at = "spec.agent"
	a := v.Spec.Agent
	for _, arch := range sortedKeys(a.SHA256) {
		p := at + ".sha256." + arch
		if arch != "amd64" && arch != "arm64" {
			v.errorf(p, "allowed: amd64, arm64", "unsupported architecture %q", arch)
		}
		if sum := a.SHA256[arch]; !isHex(sum, 64) {
			v.errorf(p, "compute it with `sha256sum bootstrap_linux_"+arch+"`", "%q is not a valid sha256: must be 64 lower-case hex digits", abbreviate(sum))
		}
	}
	if len(a.URLs) > 0 && len(a.SHA256) == 0 && !v.unlocked {
		v.missing(at+".sha256", "for example sha256: {amd64: …}; compute it with `sha256sum`. Without a checksum, a mirror could run arbitrary code as root on every server")
	}
	for i, u := range a.URLs {
		p := index(at+".urls", i)
		parsed, err := url.Parse(u)
		switch {
		case err == nil && parsed.User != nil:
			v.errorf(p, "serve the file without authentication; its sha256 is verified", "must not contain credentials, because user-data is not confidential")
		case err != nil || !agentURL.MatchString(u) || strings.ContainsAny(u, "[]") && parsed.Host == "":
			v.errorf(p, "for example https://mirror.example.net/bootstrap_linux_ARCH; percent-encode special characters, such as %24 for $", "%q is not a valid URL", abbreviate(u))
		case len(a.SHA256) > 1 && !strings.Contains(u, "ARCH"):
			v.errorf(p, "use ARCH instead of amd64 or arm64 in the file name", "a single file cannot match the checksums of %d architectures", len(a.SHA256))
		}
	}
	v.distinct(at+".urls", a.URLs)
}
