package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

// resolution finds the digest of one artifact for one architecture.
type resolution struct {
	source   source
	artifact cluster.Artifact
	arch     string
	pinned   cluster.Digest // from the lock file; zero if it has none
	given    string         // the sha256 in spec.agent.sha256, which replaces the published checksum
	check    bool           // do not download large files
	notes    []string
}

// resolve returns the digest. Unless check is set, it also puts the file into the download cache.
func (r *resolution) resolve(ctx context.Context) (cluster.Digest, error) {
	digest, err := r.digest(ctx)
	if err != nil || r.check || r.artifact.Image != "" {
		return digest, err
	}
	// The pin is valid without the file, so a failure here only affects the commands that need it.
	if err := r.cache(ctx, digest.SHA256); ctx.Err() != nil {
		return digest, ctx.Err()
	} else if err != nil {
		r.notes = append(r.notes, fmt.Sprintf("pinned, but not in the download cache (needed by userdata serve and userdata render --format iso): %v", err))
	}
	return digest, nil
}

// cache downloads the file with a sha256, unless it is cached.
func (r *resolution) cache(ctx context.Context, sum string) error {
	if r.artifact.Name == cluster.AgentArtifact {
		r.source.cacheInstalledAgent(r.arch, sum)
	}
	if _, cached := r.source.downloads.find(sum); cached {
		return nil
	}
	_, err := r.source.tryEach(ctx, r.artifact.At(r.arch), func(s source, url string) error {
		_, err := s.download(ctx, url, sum, "the pin")
		return err
	})
	return err
}

func (r *resolution) digest(ctx context.Context) (digest cluster.Digest, err error) {
	builtIn := builtInDigest(r.artifact, r.arch)
	switch {
	case r.given != "" && r.given == r.pinned.SHA256:
		return r.pinned, nil
	case builtIn.SHA256 != "" && r.pinned.SHA256 != "" && r.pinned != builtIn:
		return digest, r.changed("this release of userdata", builtIn.SHA256)
	case builtIn.SHA256 != "":
		return builtIn, nil
	case r.given != "" && r.check:
		return cluster.Digest{SHA256: r.given, Size: 1}, nil // the lock file is stale, whatever the size
	case r.given != "":
		r.source.cacheInstalledAgent(r.arch, r.given)
		if digest, cached := r.source.downloads.find(r.given); cached {
			return digest, nil
		}
	}
	failures, err := r.source.tryEach(ctx, r.artifact.At(r.arch), func(s source, url string) (err error) {
		digest, err = r.ask(ctx, s, url)
		return err
	})
	r.notes = append(r.notes, failures...)
	return digest, err
}

func (r *resolution) ask(ctx context.Context, s source, url string) (cluster.Digest, error) {
	if r.artifact.Image != "" {
		return r.image(ctx, s, url)
	}
	if r.given != "" {
		return s.download(ctx, url, r.given, "spec.agent.sha256."+r.arch)
	}
	sum, at, err := r.publishedSum(ctx, s, url)
	switch {
	case err != nil:
		return cluster.Digest{}, err
	case r.pinned.SHA256 != "" && sum == r.pinned.SHA256:
		return r.pinned, nil
	case r.pinned.SHA256 != "" && sum != "" && r.artifact.Version != "":
		return cluster.Digest{}, r.changed(at, sum)
	case r.check && sum == "" && r.pinned.SHA256 != "":
		r.notes = append(r.notes, "no checksum is published, so the file was not verified")
		return r.pinned, nil
	case r.check:
		return cluster.Digest{SHA256: sum, Size: 1}, nil // the lock file is stale, whatever the size
	}
	digest, err := s.download(ctx, url, sum, at)
	if err == nil && sum == "" {
		r.notes = append(r.notes, fmt.Sprintf("no checksum found next to %s, so the file was not verified", url))
	}
	return digest, err
}

// changed refuses a release that is not what was pinned.
func (r *resolution) changed(at, sum string) error {
	return cli.Exit(cli.Data, fmt.Errorf("the lock file pins sha256 %s, but %s now has %s; released files should not change: investigate, then remove the entry from the lock file to accept the new checksum", r.pinned.SHA256, at, sum))
}

// maxSums bounds a file of checksums; runc's, the longest known, has 3 KiB.
const maxSums = 1 << 20

// publishedSum finds the checksum beside a file and says where it was; "" when
// there is none and none is needed.
func (r *resolution) publishedSum(ctx context.Context, s source, url string) (sum, at string, err error) {
	var failures []string
	for _, name := range r.artifact.Sums {
		at := sumURL(url, name, r.arch)
		data, err := s.read(ctx, at, maxSums)
		if err != nil && (!errors.Is(err, fs.ErrNotExist) || ctx.Err() != nil) {
			return "", at, err
		}
		if err != nil {
			failures = append(failures, err.Error())
			continue
		}
		sum, err := findSum(data, path.Base(url))
		if err != nil {
			return "", at, cli.Exit(cli.Data, fmt.Errorf("%s: %w", at, err))
		}
		return sum, at, nil
	}
	if r.artifact.Unpublished {
		return "", "", nil
	}
	if r.artifact.Name == cluster.AgentArtifact && r.artifact.Version == "" {
		failures = append(failures, "publish one of these files, or set spec.agent.sha256")
	}
	return "", "", fmt.Errorf("fetching the checksum: %s", strings.Join(failures, "; "))
}

// sumURL is the URL of a checksum file beside a file.
func sumURL(url, name, arch string) string {
	dir, file := path.Split(url)
	return dir + strings.NewReplacer("FILE", file, "ARCH", arch).Replace(name)
}

var (
	bareSum  = regexp.MustCompile(`^[0-9a-fA-F]{64}$`)
	namedSum = regexp.MustCompile(`^([0-9a-fA-F]{64})[ \t]+\*?(\S+)$`)
)

// findSum reads a published checksum in the shapes that are in use: the digest
// alone (dl.k8s.io), or lines of sha256sum (all others), which may be signed in
// clear text (runc), so other lines mean nothing.
func findSum(data []byte, file string) (string, error) {
	if bare := string(bytes.TrimSpace(data)); bareSum.MatchString(bare) {
		return strings.ToLower(bare), nil
	}
	var others int
	for line := range strings.Lines(string(data)) {
		m := namedSum.FindStringSubmatch(strings.TrimSpace(line))
		switch {
		case m == nil:
		case path.Base(m[2]) == file:
			return strings.ToLower(m[1]), nil
		default:
			others++
		}
	}
	if others > 0 {
		return "", fmt.Errorf("contains checksums for %d other files, but none for %s", others, file)
	}
	return "", errors.New("no sha256 found; expected 64 hex digits or sha256sum output")
}
