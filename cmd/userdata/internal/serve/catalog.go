// Package serve is the web server that hands pinned files and NoCloud seeds to booting servers.
package serve

import (
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// File is a pinned file for one architecture.
type File struct {
	Name, Arch     string
	cluster.Digest          // the agent has no size
	URLs           []string // upstream locations
	Paths          []string // URL paths to serve it at; the first is the mirror layout's
}

func (f File) String() string { return f.Name + " (" + f.Arch + ")" }

// Catalog lists the files that the servers of a cluster download, the agent first.
func Catalog(c cluster.Cluster) []File {
	agent := cluster.Pin{Name: cluster.AgentArtifact, URLs: c.Spec.Agent.URLs}
	for arch, sum := range c.Spec.Agent.SHA256 {
		agent.Set(arch, cluster.Digest{SHA256: sum})
	}
	var files []File
	for _, pin := range append([]cluster.Pin{agent}, c.Lock...) {
		for _, arch := range c.Spec.Architectures() {
			if _, pulled := pin.Image(); pulled || pin.For(arch).SHA256 == "" {
				continue
			}
			f := File{Name: pin.Name, Arch: arch, Digest: pin.For(arch), URLs: cluster.Artifact{URLs: pin.URLs}.At(arch)}
			locations := []string{mirrorPath(pin, c.Spec)}
			for _, u := range pin.URLs {
				locations = append(locations, u, layoutPath(u, c.Spec))
			}
			for _, location := range locations {
				if u, err := url.Parse(strings.ReplaceAll(location, "ARCH", arch)); err == nil && !slices.Contains(f.Paths, u.Path) {
					f.Paths = append(f.Paths, u.Path)
				}
			}
			files = append(files, f)
		}
	}
	return files
}

// mirrorPath returns the path of a pin below a mirror's base URL.
func mirrorPath(pin cluster.Pin, spec cluster.Spec) string {
	switch pin.Name {
	case cluster.AgentArtifact:
		return "/" + cluster.LocalAgentPath
	case cluster.AllImages:
		return "/" + path.Base(pin.URLs[0])
	}
	return layoutPath(pin.URLs[0], spec)
}

// layoutPath returns /HOST/PATH for an upstream URL, or for its copy on one of the mirrors.
func layoutPath(address string, spec cluster.Spec) string {
	_, rest, _ := strings.Cut(address, "://")
	for _, mirror := range spec.Artifacts.Mirrors {
		if below, ok := strings.CutPrefix(address, strings.TrimRight(mirror, "/")+"/"); ok && len(below) < len(rest) {
			rest = below
		}
	}
	return "/" + strings.TrimPrefix(rest, "/")
}

// Prefer returns a copy of the cluster whose servers try this address before any other URL.
func Prefer(c cluster.Cluster, self netip.AddrPort) cluster.Cluster {
	prepend := func(pin cluster.Pin) []string {
		own := "http://" + self.String() + mirrorPath(pin, c.Spec)
		// Other URLs with this address would only add timeouts after the server has stopped.
		others := slices.DeleteFunc(slices.Clone(pin.URLs), func(u string) bool { return Address(u) == self })
		return append([]string{own}, others...)
	}
	if len(c.Spec.Agent.SHA256) > 0 {
		c.Spec.Agent.URLs = prepend(cluster.Pin{Name: cluster.AgentArtifact, URLs: c.Spec.Agent.URLs})
	}
	c.Lock = slices.Clone(c.Lock)
	for i, pin := range c.Lock {
		if _, pulled := pin.Image(); !pulled {
			c.Lock[i].URLs = prepend(pin)
		}
	}
	return c
}

// Address returns the IP address and port of an http URL. The result is invalid for other URLs,
// including those with a host name.
func Address(location string) netip.AddrPort {
	u, err := url.Parse(location)
	if err != nil || u.Scheme != "http" {
		return netip.AddrPort{}
	}
	if u.Port() == "" {
		u.Host += ":80"
	}
	a, err := netip.ParseAddrPort(u.Host)
	if err != nil {
		return netip.AddrPort{}
	}
	return a
}
