package bake

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

// Verify lists what keeps a root from being a good image: a server's identity, no agent or unit, and
// where it differs from the pins of a lock file. With nil pins it compares none. It writes nothing.
func Verify(ctx context.Context, dir string, prefix layout.Prefix, pins []cluster.Pin) ([]Finding, error) {
	root, err := open(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	findings, err := inspect(root)
	if err != nil {
		return nil, err
	}
	l := layer{ctx: ctx, root: root, prefix: cmp.Or(prefix, layout.Local)}
	for _, part := range []struct{ path, name string }{{l.prefix.Agent(), "the agent"}, {layout.UnitDir + "/muster.service", "the agent's unit"}} {
		if _, err := root.Stat(rel(part.path)); err != nil {
			findings = append(findings, Finding{Path: part.path, Says: part.name + " is missing", Remedy: "bake the image, or verify with the --prefix that it was baked with"})
		}
	}
	if pins == nil {
		return findings, nil
	}
	differences, err := l.compare(pins)
	return append(findings, differences...), err
}

const remedyBake = "bake the image again with this lock file"

func (l layer) compare(pins []cluster.Pin) (findings []Finding, err error) {
	arch, err := l.architecture()
	if err != nil {
		return nil, err
	}
	others, err := l.names(l.prefix.BakedArtifacts())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, p := range pins {
		want := p.For(arch).SHA256
		if want == "" && p.Name == cluster.AgentArtifact { // it may be pinned for one architecture only
			continue
		}
		if want == "" {
			return nil, fmt.Errorf("the image is for %s, but the lock file does not pin %s for that architecture; add it to spec.artifacts.architectures and run userdata lock", arch, p.Name)
		}
		others = slices.DeleteFunc(others, func(name string) bool { return name == want })
		path := l.prefix.BakedArtifacts() + "/" + want
		if p.Name == cluster.AgentArtifact {
			path = l.prefix.Agent()
		}
		switch have, err := l.sum(path); {
		case errors.Is(err, fs.ErrNotExist):
			findings = append(findings, Finding{Path: path, Says: p.Name + " is missing, so servers would download it", Remedy: remedyBake})
		case err != nil:
			return nil, fmt.Errorf("reading %s: %w", path, err)
		case have != want:
			findings = append(findings, Finding{Path: path, Says: fmt.Sprintf("%s has sha256 %s, but the lock file pins %s", p.Name, have, want), Remedy: remedyBake})
		}
	}
	for _, name := range others {
		if isArtifact(name) {
			findings = append(findings, Finding{Path: l.prefix.BakedArtifacts() + "/" + name, Says: "not pinned in the lock file", Remedy: remedyBake})
		}
	}
	return findings, nil
}

func (l layer) sum(path string) (string, error) {
	if err := l.ctx.Err(); err != nil {
		return "", err
	}
	f, err := l.root.Open(rel(path))
	if err != nil {
		return "", err
	}
	defer f.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, f)
	return fmt.Sprintf("%x", hash.Sum(nil)), err
}
