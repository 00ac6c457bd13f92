package images

import (
	"context"
	"path/filepath"

	"github.com/mustermetal/muster/images/oci"
)

var metalLB = component{
	name: "metallb", module: "go.universe.tf/metallb", version: "v0.16.2", dir: "metallb",
	programs: map[string]string{"controller": "go.universe.tf/metallb/controller", "speaker": "go.universe.tf/metallb/speaker"},
}

// EnsureMetalLB builds the archives of MetalLB's images, unless they are in the cache.
// manifest is the file that its makers publish for its native BGP mode.
func EnsureMetalLB(ctx context.Context, o Options) (archives []string, manifest string, err error) {
	b, err := newBuilder(o)
	if err != nil {
		return nil, "", err
	}
	dir, err := b.extra(ctx, metalLB.name, []component{metalLB}, "", func(bin string) (images []oci.Image, _ error) {
		for name := range metalLB.programs {
			images = append(images, oci.Image{
				Name: "quay.io/metallb/" + name + ":" + metalLB.version, Arch: b.arch, Entrypoint: []string{"/" + name},
				Files: []oci.File{{Path: name, Source: filepath.Join(bin, name), Mode: 0o755}},
			})
		}
		return images, nil
	})
	if err != nil {
		return nil, "", err
	}
	source, err := b.moduleDir(ctx, metalLB)
	if err != nil {
		return nil, "", err
	}
	archives, err = filepath.Glob(filepath.Join(dir, "*.tar"))
	return archives, filepath.Join(source, "config/manifests/metallb-native.yaml"), err
}
