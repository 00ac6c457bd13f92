package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Versions are the versions of Kubernetes on this server, in layout.Versions, as the spec pins them.
type Versions struct {
	*Host
	Files VersionFiles
}

// VersionFiles are the pinned files in layout.Versions, by their sha256. The programs of
// each version are links to them.
type VersionFiles interface {
	Fetch(ctx context.Context, pins []cluster.Pin, report func(member.Fetching)) error
	Path(ctx context.Context, p cluster.Pin) (string, error)
	Keep(sums ...string) error
}

// Fetch implements bootstrap.Programs.
func (v Versions) Fetch(ctx context.Context, u plan.Upgrade) error {
	if err := v.clean(u); err != nil {
		return err
	}
	if err := v.checkRoom(u); err != nil {
		return err
	}
	if err := v.Files.Fetch(ctx, u.Pins, func(member.Fetching) {}); err != nil {
		return err
	}
	for _, p := range u.Pins {
		if isImages(p) {
			continue
		}
		if err := v.lay(ctx, p, u.Version); err != nil {
			return err
		}
	}
	return v.fetchImages(ctx, u)
}

// room must stay free for votes and journals, in bytes.
const room = 64 << 20

// checkRoom checks the space for what is not there yet, before any of it is written.
func (v Versions) checkRoom(u plan.Upgrade) error {
	need := uint64(0)
	for _, p := range u.Pins {
		if !v.exists(filepath.Join(layout.Versions, p.For(v.Arch).SHA256)) {
			need += uint64(p.For(v.Arch).Size)
		}
	}
	if need == 0 {
		return nil
	}
	free, err := v.Free(v.existingParent(layout.Versions))
	if err != nil {
		return fmt.Errorf("checking free space on %s: %w", layout.Versions, err)
	}
	if need += room; free < need {
		return fmt.Errorf("%s has %d MiB free, expected at least %d to download Kubernetes %s; free up space or use a larger disk", layout.Versions, free>>20, need>>20, u.Version)
	}
	return nil
}

// of is where the programs of a version lie.
func (v Versions) of(version string) string {
	return v.path(filepath.Join(layout.Versions, version))
}

// lay gives a fetched program its place. Both names are one file, so that it takes no more
// space and other servers may still fetch it here.
func (v Versions) lay(ctx context.Context, p cluster.Pin, version string) error {
	file, err := v.Files.Path(ctx, p)
	if err != nil {
		return fmt.Errorf("%s %s: %w", p.Name, version, err)
	}
	place := filepath.Join(v.of(version), p.Name)
	if there, err := sameFile(file, place); there || err != nil {
		return err
	}
	if err := os.MkdirAll(v.of(version), 0o700); err != nil {
		return err
	}
	beside := place + ".new"
	if err := os.Remove(beside); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(os.Chmod(file, 0o700), os.Link(file, beside), os.Rename(beside, place))
}

func sameFile(a, b string) (bool, error) {
	first, err := os.Stat(a)
	if err != nil {
		return false, err
	}
	second, err := os.Stat(b)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && os.SameFile(first, second), err
}

// clean removes other versions, and files that nobody has pinned any more.
func (v Versions) clean(u plan.Upgrade) error {
	entries, err := os.ReadDir(v.path(layout.Versions))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if _, is := plan.ParseVersion(e.Name()); is && e.Name() != u.Version {
			if err := os.RemoveAll(v.of(e.Name())); err != nil {
				return err
			}
		}
	}
	var sums []string
	for _, p := range slices.Concat(u.Pins, v.Cluster.Programs) {
		sums = append(sums, p.For(v.Arch).SHA256)
	}
	return v.Files.Keep(sums...)
}

// imagesNeed is the space that the images of a version take beside those that run, in bytes.
const imagesNeed = 1 << 30

// fetchImages has containerd hold what the new kubeadm names: from the archives that came
// with the order, else from the registry.
func (v Versions) fetchImages(ctx context.Context, u plan.Upgrade) error {
	want, err := v.imagesOf(ctx, filepath.Join(layout.Versions, u.Version, "kubeadm"), u.Version)
	if err != nil {
		return err
	}
	if !v.exists(layout.APIServer) {
		want = slices.DeleteFunc(want, onlyControlPlane)
	}
	missing, err := v.missing(ctx, want)
	if err != nil || len(missing) == 0 {
		return err
	}
	const images = "/var/lib/containerd"
	free, err := v.Free(v.existingParent(images))
	if err != nil {
		return fmt.Errorf("checking free space on %s: %w", images, err)
	}
	if free < imagesNeed {
		return fmt.Errorf("%s has %d MiB free, expected at least %d for the Kubernetes %s images; free up space or use a larger disk", images, free>>20, imagesNeed>>20, u.Version)
	}
	for _, p := range u.Pins {
		if !isImages(p) {
			continue
		}
		if err := v.importImages(ctx, v.Files, p); err != nil {
			return err
		}
	}
	if missing, err = v.missing(ctx, want); err != nil {
		return err
	}
	for _, image := range missing {
		if err := (Containers{v.Prefix, v.Run, v.Root}).pull(ctx, image); err != nil {
			return fmt.Errorf("cannot pull %s (to avoid the registry, add an image archive to spec.artifacts.images): %w", image, err)
		}
		v.Log.Info("pulled", "image", image)
	}
	return nil
}

// onlyControlPlane says of an image that workers do not run it.
func onlyControlPlane(image string) bool {
	name, _, _ := strings.Cut(image[strings.LastIndex(image, "/")+1:], ":")
	return slices.Contains([]string{"kube-apiserver", "kube-controller-manager", "kube-scheduler", "etcd"}, name)
}

// Take implements bootstrap.Programs.
func (v Versions) Take(ctx context.Context, u plan.Upgrade) error {
	if err := v.Fetch(ctx, u); err != nil {
		return err
	}
	for _, name := range cluster.KubernetesPrograms {
		data, err := os.ReadFile(filepath.Join(v.of(u.Version), name))
		if err != nil {
			return err
		}
		if err := v.Write(v.path(v.Prefix.Bin()+"/"+name), data, 0o755); err != nil {
			return err
		}
	}
	return nil
}
