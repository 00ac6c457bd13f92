package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// withImages adds every container image of the cluster to a lock, and their archives, which
// it writes into dir.
func (l locker) withImages(ctx context.Context, spec cluster.Spec, was, lock cluster.Lock, dir string) (cluster.Lock, error) {
	if _, taken := lock.Find(cluster.AllImages); taken {
		return lock, cli.Exit(cli.Data, fmt.Errorf("an archive in spec.artifacts.images has the artifact name %s, which is reserved for --images; rename the archive", cluster.AllImages))
	}
	images, err := l.neededImages(ctx, spec, was, lock)
	if err != nil {
		return lock, err
	}
	var errs []error
	for n, i := range images {
		if images[n].SHA256 = knownDigest(i.Name, was, lock); images[n].SHA256 != "" {
			continue
		}
		if top, err := l.source.image(ctx, i.Name, ""); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", i.For, err))
		} else {
			images[n].SHA256 = top.Digest.Hex
		}
	}
	if len(errs) > 0 {
		return lock, explain(errs)
	}
	archive, err := l.archives(ctx, spec, images, was, dir)
	lock.Images, lock.Artifacts = images, append(lock.Artifacts, archive)
	return lock, err
}

// knownDigest is the one that an image's name has, or that is pinned already: a tag that moves
// changes no lock file.
func knownDigest(image string, was, lock cluster.Lock) string {
	if _, sum, ok := strings.Cut(image, "@sha256:"); ok {
		return sum
	}
	for _, p := range lock.Artifacts {
		if i, ok := p.Image(); ok && i.String() == image {
			return cmp.Or(p.AMD64.SHA256, p.ARM64.SHA256)
		}
	}
	for _, i := range was.Images {
		if i.Name == image {
			return i.SHA256
		}
	}
	return ""
}

// neededImages are sorted by name, each once.
func (l locker) neededImages(ctx context.Context, spec cluster.Spec, was, lock cluster.Lock) ([]cluster.LockedImage, error) {
	images, err := l.kubernetesImages(ctx, spec, was, lock)
	if err != nil {
		return nil, fmt.Errorf("listing the Kubernetes images: %w", err)
	}
	images = append(images, spec.NamedImagesWith(lock)...)
	for _, a := range spec.Addons {
		manifests, err := l.manifests(ctx, a)
		if err != nil {
			return nil, fmt.Errorf("listing the images of add-on %s: %w", a.Name, err)
		}
		images = append(images, a.ImagesIn(manifests)...)
	}
	slices.SortStableFunc(images, func(a, b cluster.LockedImage) int { return strings.Compare(a.Name, b.Name) })
	images = slices.CompactFunc(images, func(a, b cluster.LockedImage) bool { return a.Name == b.Name })
	for _, i := range images {
		ref, err := name.ParseReference(i.Name)
		if err != nil {
			return nil, cli.Exit(cli.Data, fmt.Errorf("%s: %q is not a valid container image name", i.For, i.Name))
		}
		if ref.Identifier() == name.DefaultTag {
			fmt.Fprintf(l.Err, "%s: the kubelet pulls %s on every start because its tag is \"latest\"; use another tag, or set imagePullPolicy: IfNotPresent\n", i.For, i.Name)
		}
	}
	return images, nil
}

// manifests are those of an add-on that the cluster file does not hold itself.
func (l locker) manifests(ctx context.Context, a cluster.Addon) (string, error) {
	switch {
	case a.URL != "":
		_, err := l.source.tryEach(ctx, []string{a.URL}, func(s source, url string) error {
			_, err := s.download(ctx, url, a.SHA256, "the cluster file")
			return err
		})
		if err != nil {
			return "", err
		}
		data, err := input.ReadFile(l.source.downloads.path(a.SHA256), input.MaxManifests)
		return string(data), err
	case a.File != "":
		data, err := input.ReadFile(filepath.Join(l.source.from, a.File), input.MaxManifests)
		if errors.Is(err, input.ErrTooLarge) {
			return "", err
		} else if err != nil {
			return "", fmt.Errorf("%w; the add-on refers to a file in the server image: copy the file to the same path on this machine, or under the --from directory", err)
		}
		return string(data), nil
	}
	return "", nil
}

// kubernetesImages asks the pinned kubeadm, which alone knows the tags of etcd, CoreDNS and
// pause, unless the lock file has its answer.
func (l locker) kubernetesImages(ctx context.Context, spec cluster.Spec, was, lock cluster.Lock) (images []cluster.LockedImage, err error) {
	one := spec.Kubernetes.APIServerImage()
	if slices.ContainsFunc(was.Images, func(i cluster.LockedImage) bool { return i.Name == one.Name }) {
		return slices.DeleteFunc(slices.Clone(was.Images), func(i cluster.LockedImage) bool { return i.For != one.For }), nil
	}
	dir, err := os.MkdirTemp("", "userdata-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	kubeadm := filepath.Join(dir, "kubeadm")
	if err := l.fetchKubeadm(ctx, spec, lock, kubeadm); err != nil {
		return nil, err
	}
	var said strings.Builder
	cmd := exec.CommandContext(ctx, kubeadm, "config", "images", "list", "--kubernetes-version", spec.Kubernetes.Version, "--image-repository", path.Dir(one.Name))
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("kubeadm config images list: %w: %q", err, strings.TrimSpace(said.String()))
	}
	for _, image := range strings.Fields(string(out)) {
		images = append(images, cluster.LockedImage{Name: image, For: one.For})
	}
	return images, nil
}

// fetchKubeadm lays the one for this machine at a path, verified.
func (l locker) fetchKubeadm(ctx context.Context, spec cluster.Spec, lock cluster.Lock, to string) error {
	if runtime.GOOS != "linux" {
		return errors.New("kubeadm is required, but runs only on Linux; run the command on Linux or in a container")
	}
	wanted := spec.Wanted()
	artifact := wanted[slices.IndexFunc(wanted, func(a cluster.Artifact) bool { return a.Name == "kubeadm" })]
	pin, _ := lock.Find(artifact.Name)
	r := resolution{source: l.source, artifact: artifact, arch: runtime.GOARCH, pinned: pin.For(runtime.GOARCH), check: true}
	digest, err := r.resolve(ctx) // the servers may be of another architecture
	if err != nil {
		return err
	}
	if err := r.cache(ctx, digest.SHA256); err != nil {
		return err
	}
	program, err := os.ReadFile(l.source.downloads.path(digest.SHA256))
	if err != nil {
		return err
	}
	return replace(to, program, 0o700)
}

// archives pins one for each architecture. One that is pinned already is written again only
// when it was asked for and is not there.
func (l locker) archives(ctx context.Context, spec cluster.Spec, images []cluster.LockedImage, was cluster.Lock, dir string) (cluster.Pin, error) {
	a := spec.ArchiveOf(images)
	pin := cluster.Pin{Name: a.Name, Version: a.Version, URLs: a.URLs}
	former, _ := was.Find(a.Name)
	if len(former.URLs) == 0 || path.Base(former.URLs[0]) != path.Base(a.URLs[0]) {
		former = cluster.Pin{}
	}
	for _, arch := range spec.Architectures() {
		digest, file := former.For(arch), filepath.Join(dir, path.Base(a.At(arch)[0]))
		info, err := os.Stat(file)
		there := err == nil && info.Size() == digest.Size
		if !l.check && (digest.SHA256 == "" || l.images && !there) {
			if digest, err = l.writeArchive(ctx, file, images, arch); err != nil {
				return pin, err
			}
			fmt.Fprintf(l.Out, "wrote %s: %s, %d MB; bootstrap bake reads it from this path, and servers download it from %s\n", file, count(len(images), "image"), digest.Size/1e6, a.At(arch)[0])
		}
		pin.Set(arch, digest)
	}
	return pin, nil
}

func (l locker) writeArchive(ctx context.Context, file string, images []cluster.LockedImage, arch string) (cluster.Digest, error) {
	hash := sha256.New()
	err := replaceWith(file, 0o644, func(w io.Writer) error {
		archive := newImageArchive(io.MultiWriter(w, hash), arch, func(layer v1.Layer) (io.ReadCloser, error) { return l.source.layer(ctx, layer) })
		l.source.progress.expect(len(images))
		for n, i := range images {
			fmt.Fprintf(l.Err, "%s for %s (%d of %d)\n", i.Name, arch, n+1, len(images))
			end := l.source.progress.begin(i.Name)
			top, err := l.source.image(ctx, i.Name, i.SHA256)
			if err != nil {
				return err
			}
			if err := archive.add(i.Name, top); err != nil {
				return fmt.Errorf("%s: %w", i.Name, err)
			}
			end()
		}
		return archive.close()
	})
	if err != nil {
		return cluster.Digest{}, err
	}
	info, err := os.Stat(file)
	if err != nil {
		return cluster.Digest{}, err
	}
	return cluster.Digest{SHA256: fmt.Sprintf("%x", hash.Sum(nil)), Size: info.Size()}, nil
}
