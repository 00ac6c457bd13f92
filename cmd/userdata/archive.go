package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mustermetal/muster/pkg/cli"
)

// imageArchive writes images of one architecture as a tar in the OCI layout, which containerd
// imports. The library's own writers cannot leave the other architectures out and keep
// the digest of their list, by which manifests name an image. The bytes depend on the
// images alone.
type imageArchive struct {
	tar     *tar.Writer
	arch    string
	written map[v1.Hash]bool
	named   []v1.Descriptor
	open    func(v1.Layer) (io.ReadCloser, error)
}

func newImageArchive(w io.Writer, arch string, open func(v1.Layer) (io.ReadCloser, error)) *imageArchive {
	return &imageArchive{tar: tar.NewWriter(w), arch: arch, open: open, written: map[v1.Hash]bool{}}
}

// add writes an image under the names by which the kubelet may ask for it.
func (a *imageArchive) add(image string, top *remote.Descriptor) error {
	ref, err := name.ParseReference(image)
	if err != nil {
		return err
	}
	images, err := imagesFor(top, a.arch)
	if err != nil {
		return err
	}
	if len(images) == 0 {
		return cli.Exit(cli.Data, fmt.Errorf("no image for linux/%s; if no server needs this architecture, exclude it with spec.artifacts.architectures", a.arch))
	}
	if err := a.small(top.Manifest); err != nil {
		return err
	}
	for _, one := range images {
		if err := a.image(one); err != nil {
			return err
		}
	}
	names := []string{repositoryOf(ref) + "@" + top.Digest.String()}
	if tag, ok := ref.(name.Tag); ok {
		names = append(names, repositoryOf(ref)+":"+tag.TagStr())
	}
	for _, n := range names {
		a.named = append(a.named, v1.Descriptor{MediaType: top.MediaType, Digest: top.Digest, Size: top.Size, Annotations: map[string]string{"io.containerd.image.name": n}})
	}
	return nil
}

// imagesFor are those of a list that run on an architecture, or the one that is no list.
func imagesFor(top *remote.Descriptor, arch string) (images []v1.Image, err error) {
	fits := func(p *v1.Platform) bool { return p != nil && p.OS == "linux" && p.Architecture == arch }
	if !top.MediaType.IsIndex() {
		one, err := top.Image()
		if err != nil {
			return nil, err
		}
		if config, err := one.ConfigFile(); err != nil || !fits(config.Platform()) {
			return nil, err
		}
		return []v1.Image{one}, nil
	}
	list, err := top.ImageIndex()
	if err != nil {
		return nil, err
	}
	entries, err := list.IndexManifest()
	if err != nil {
		return nil, err
	}
	for _, m := range entries.Manifests {
		if fits(m.Platform) {
			one, err := list.Image(m.Digest)
			if err != nil {
				return nil, err
			}
			images = append(images, one)
		}
	}
	return images, nil
}

// image writes manifest, configuration and layers, which the library verifies as they come.
func (a *imageArchive) image(one v1.Image) error {
	for _, read := range []func() ([]byte, error){one.RawManifest, one.RawConfigFile} {
		data, err := read()
		if err != nil {
			return err
		}
		if err := a.small(data); err != nil {
			return err
		}
	}
	manifest, err := one.Manifest()
	if err != nil {
		return err
	}
	for _, d := range manifest.Layers {
		layer, err := one.LayerByDigest(d.Digest)
		if err != nil {
			return err
		}
		if err := a.blob(d.Digest, d.Size, func() (io.ReadCloser, error) { return a.open(layer) }); err != nil {
			return err
		}
	}
	return nil
}

func (a *imageArchive) small(data []byte) error {
	sum, size, err := v1.SHA256(bytes.NewReader(data))
	if err != nil {
		return err
	}
	return a.blob(sum, size, func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil })
}

// blob writes what images share once.
func (a *imageArchive) blob(sum v1.Hash, size int64, open func() (io.ReadCloser, error)) error {
	if a.written[sum] {
		return nil
	}
	a.written[sum] = true
	r, err := open()
	if err != nil {
		return err
	}
	return errors.Join(a.file("blobs/"+sum.Algorithm+"/"+sum.Hex, size, r), r.Close())
}

func (a *imageArchive) file(path string, size int64, r io.Reader) error {
	if err := a.tar.WriteHeader(&tar.Header{Name: path, Mode: 0o644, Size: size}); err != nil {
		return err
	}
	_, err := io.Copy(a.tar, r)
	return err
}

func (a *imageArchive) close() error {
	index, err := json.Marshal(v1.IndexManifest{SchemaVersion: 2, MediaType: types.OCIImageIndex, Manifests: a.named})
	if err != nil {
		return err
	}
	layout := []byte(`{"imageLayoutVersion":"1.0.0"}`)
	return errors.Join(a.file("index.json", int64(len(index)), bytes.NewReader(index)), a.file("oci-layout", int64(len(layout)), bytes.NewReader(layout)), a.tar.Close())
}
