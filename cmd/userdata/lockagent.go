package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/version"
)

// releasedAgents is set by images/dist.sh to ARCH:SHA256:SIZE of each agent, separated by commas.
var releasedAgents string

// ownRelease returns the tag of this program's release, or "" for a build from source. Tests
// replace it.
var ownRelease = func() string {
	if !version.IsRelease() {
		return ""
	}
	return version.This().Version
}

// ownAgentFrom returns the value of spec.agent.from that selects the agent built with this program.
func ownAgentFrom() string {
	if ownRelease() != "" {
		return cluster.AgentFromRelease
	}
	return cluster.AgentFromLocal
}

// builtInDigest returns the digest of an artifact if it is the agent of this program's release.
func builtInDigest(a cluster.Artifact, arch string) cluster.Digest {
	// An agent from spec.agent.urls may be another build of the same version.
	pin := cluster.Pin{Version: a.Version, URLs: a.URLs}
	if a.Name != cluster.AgentArtifact || a.Version != ownRelease() || pin.AgentFrom() != cluster.AgentFromRelease {
		return cluster.Digest{}
	}
	for agent := range strings.SplitSeq(releasedAgents, ",") {
		if fields := strings.Split(agent, ":"); len(fields) == 3 && fields[0] == arch {
			if size, err := strconv.ParseInt(fields[2], 10, 64); err == nil {
				return cluster.Digest{SHA256: fields[1], Size: size}
			}
		}
	}
	return cluster.Digest{}
}

func wantedAgent(wanted []cluster.Artifact) (cluster.Artifact, bool) {
	i := slices.IndexFunc(wanted, func(a cluster.Artifact) bool { return a.Name == cluster.AgentArtifact })
	if i < 0 {
		return cluster.Artifact{}, false
	}
	return wanted[i], true
}

// wanted returns the artifacts to pin. It chooses the agent if neither the cluster file nor the
// lock file does.
func (l locker) wanted(spec cluster.Spec, was cluster.Lock) ([]cluster.Artifact, error) {
	kept := was
	if l.update {
		kept = cluster.Lock{}
	}
	if _, chosen := wantedAgent(spec.WantedWith(kept)); chosen {
		return spec.WantedWith(kept), nil
	}
	// A lock file without an agent, or a sha256 without a source, means that the image has the agent.
	_, pinned := wantedAgent(spec.WantedWith(was))
	byDefault := spec.Agent.From == "" && len(spec.Agent.SHA256) == 0 && (pinned || len(was.Artifacts) == 0)
	switch release := ownRelease(); {
	case release != "" && (byDefault || spec.Agent.From == cluster.AgentFromRelease):
		spec.Artifacts.Versions.Agent = release
	case spec.Agent.From == cluster.AgentFromRelease:
		return nil, cli.Exit(cli.Data, errors.New("spec.agent.from is release, but the userdata binary was built from source: set spec.artifacts.versions.agent to a release tag, or set spec.agent.from: local"))
	case byDefault && hasLocalAgents(spec):
		spec.Agent.From = cluster.AgentFromLocal
	case byDefault && pinned:
		pin, _ := was.Find(cluster.AgentArtifact)
		kept.Artifacts = []cluster.Pin{pin}
	}
	return spec.WantedWith(kept), nil
}

// hasLocalAgents reports whether from: local would find what it needs.
func hasLocalAgents(spec cluster.Spec) bool {
	found := localArchitectures(spec)
	return len(found) > 0 && len(found) >= len(spec.Artifacts.Architectures)
}

func localArchitectures(spec cluster.Spec) []string {
	return slices.DeleteFunc(slices.Clone(spec.Architectures()), func(arch string) bool {
		_, err := localAgent(arch)
		return err != nil
	})
}

// pinLocalAgent hashes the agents next to this program, and copies them to the download cache.
// A new pin upgrades the agent on every server, so it keeps an earlier build while that is cached.
func (l locker) pinLocalAgent(spec cluster.Spec, a cluster.Artifact, was cluster.Pin) (cluster.Pin, error) {
	pin := cluster.Pin{Name: a.Name, URLs: a.URLs}
	architectures := a.Architectures
	if len(architectures) == 0 {
		architectures = spec.Architectures()
	}
	missing, unchanged := map[string]error{}, was.Version == ""
	for _, arch := range architectures {
		path, err := localAgent(arch)
		if err != nil {
			missing[arch] = err
			continue
		}
		digest, err := digestOfFile(path)
		if old := was.For(arch); err == nil && digest != old && l.keepsBuild(spec, was, arch) {
			fmt.Fprintf(l.Err, "agent %s: keeping the pinned build (sha256 %s); to pin %s instead, run userdata lock --update\n", arch, old.SHA256, path)
			digest = old
		} else if err == nil && !l.check {
			err = l.source.cacheFile(path, digest.SHA256)
		}
		if err != nil {
			return pin, fmt.Errorf("agent %s: %w", arch, err)
		}
		pin.Set(arch, digest)
		unchanged = unchanged && digest == was.For(arch)
	}
	var errs []error
	for _, arch := range architectures {
		switch {
		case missing[arch] == nil:
		case unchanged && was.For(arch).SHA256 != "": // the lock file was written on a machine that has it
			pin.Set(arch, was.For(arch))
			fmt.Fprintf(l.Err, "agent %s: keeping the pin in the lock file; %v\n", arch, missing[arch])
		default:
			errs = append(errs, fmt.Errorf("agent %s: %w", arch, missing[arch]))
		}
	}
	if len(a.Architectures) == 0 && len(errs) < len(architectures) {
		return pin, nil
	}
	return pin, errors.Join(errs...)
}

// keepsBuild reports whether the local agent in the lock file stays pinned for an architecture.
func (l locker) keepsBuild(spec cluster.Spec, was cluster.Pin, arch string) bool {
	sum := was.For(arch).SHA256
	if l.update || was.AgentFrom() != cluster.AgentFromLocal || cmp.Or(spec.Agent.SHA256[arch], sum) != sum {
		return false
	}
	_, cached := l.source.downloads.find(sum)
	return cached
}

// cacheFile copies a local file to the download cache.
func (s source) cacheFile(path, sum string) error {
	_, err := s.downloads.get(download{url: path, sum: sum, sumFrom: "an earlier read", open: func(int64) (io.ReadCloser, int64, error) {
		f, err := os.Open(path)
		return f, 0, err
	}})
	return err
}

// cacheInstalledAgent saves a download if the agent next to this program has the wanted sha256.
func (s source) cacheInstalledAgent(arch, sum string) {
	if path, err := localAgent(arch); err == nil && sum != "" {
		_ = s.cacheFile(path, sum) // another build: the wanted one is downloaded
	}
}
