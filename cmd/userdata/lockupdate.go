package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/cluster"
)

const (
	// patchGap is how many consecutive patch numbers may be missing: projects skip some, and mirrors more.
	patchGap = 4
	// maxPatches ends the search on a mirror that answers every request.
	maxPatches = 100
)

// withNewestPatches moves each runtime component whose version the cluster file leaves open to the
// newest patch release of its default minor version. It looks for the releases' checksum files, so it
// works with any mirror and needs no API token.
func (l locker) withNewestPatches(ctx context.Context, spec cluster.Spec, wanted []cluster.Artifact, was cluster.Lock) error {
	fmt.Fprintln(l.Err, "looking for new patch releases")
	var group errgroup.Group
	for i, a := range wanted {
		if !(cluster.Pin{Name: a.Name}).IsRuntime() {
			continue
		}
		pin, _ := was.Find(a.Name)
		if kept, ok := release(spec, a.Name, pin.Version); ok && patchesAhead(pin.Version, a.Version) > 0 {
			wanted[i] = kept // never move back
		}
		if a.Image != "" && (l.images || len(was.Images) > 0) {
			continue // running servers pull flannel's images, and these may have no registry
		}
		group.Go(func() (err error) {
			wanted[i], err = l.newestPatch(ctx, spec, wanted[i])
			return err
		})
	}
	return group.Wait()
}

func (l locker) newestPatch(ctx context.Context, spec cluster.Spec, newest cluster.Artifact) (cluster.Artifact, error) {
	series, first := splitPatch(newest.Version)
	for patch, found := first+1, first; patch <= min(found+patchGap+1, first+maxPatches); patch++ {
		next, allowed := release(spec, newest.Name, series+strconv.Itoa(patch))
		if !allowed {
			break
		}
		switch published, err := l.isPublished(ctx, next); {
		case err != nil:
			return newest, fmt.Errorf("cannot check whether %s %s has been released: %w; try again, or set its version in spec.artifacts.versions", next.Name, next.Version, err)
		case published:
			newest, found = next, patch
		}
	}
	return newest, nil
}

// release returns a version of an artifact, and whether a lock file may pin it.
func release(spec cluster.Spec, name, version string) (cluster.Artifact, bool) {
	all := spec.WantedWith(cluster.Lock{Artifacts: []cluster.Pin{{Name: name, Version: version}}})
	a := all[slices.IndexFunc(all, func(a cluster.Artifact) bool { return a.Name == name })]
	return a, a.Version == version
}

// isPublished reports whether a release is available for every architecture. It fails if no mirror answers.
func (l locker) isPublished(ctx context.Context, a cluster.Artifact) (bool, error) {
	for _, arch := range a.Architectures {
		missing := false
		_, err := l.source.tryEach(ctx, a.At(arch), func(s source, url string) (err error) {
			if a.Image != "" {
				_, err = (&resolution{artifact: a}).manifest(ctx, s, url)
			} else {
				_, err = s.read(ctx, sumURL(url, a.Sums[0], arch), maxSums)
			}
			refused, ok := errors.AsType[*transport.Error](err)
			missing = missing || errors.Is(err, fs.ErrNotExist) || ok && refused.StatusCode == http.StatusNotFound
			return err
		})
		if err != nil && missing {
			return false, ctx.Err()
		} else if err != nil {
			return false, err
		}
	}
	return true, nil
}

// splitPatch splits v2.3.8 into "v2.3." and 8.
func splitPatch(version string) (series string, patch int) {
	at := strings.LastIndex(version, ".") + 1
	patch, _ = strconv.Atoi(version[at:])
	return version[:at], patch
}

// patchesAhead compares two patch releases. It returns 0 for different minor versions.
func patchesAhead(version, of string) int {
	series, patch := splitPatch(version)
	if other, base := splitPatch(of); series == other {
		return cmp.Compare(patch, base)
	}
	return 0
}

// noteRuntimeChanges reports each runtime component whose version the new lock file changes.
func (l locker) noteRuntimeChanges(was, made cluster.Lock) {
	for _, pin := range made.Artifacts {
		if old, ok := was.Find(pin.Name); ok && pin.IsRuntime() && old.Version != pin.Version {
			fmt.Fprintf(l.Err, "%s: %s -> %s; applying the lock file to a running cluster installs it on each server in turn\n", pin.Name, cluster.Visible(old.Version), pin.Version)
		}
	}
}
