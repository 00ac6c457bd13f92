package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"github.com/mustermetal/muster/images/oci"
	"github.com/mustermetal/muster/pkg/cluster"
)

var flannelDaemon = component{
	name: "flannel", module: "github.com/flannel-io/flannel", version: "v0.28.11", dir: sharedModule,
	programs: map[string]string{"flanneld": "github.com/flannel-io/flannel", "install-conf": "github.com/flannel-io/flannel/cmd/install_conf"},
}

// flannelPlugin is the last that containernetworking had: flannel's own is no Go module.
var flannelPlugin = component{
	name: "flannel-cni", module: "github.com/containernetworking/plugins", version: "v0.9.1", dir: "flannel-cni",
	programs: map[string]string{"flannel": "github.com/containernetworking/plugins/plugins/meta/flannel"},
}

// flannelWithout are backends that are left out, as no manifest of muster's asks for them:
// one needs a C compiler, others large libraries.
var flannelWithout = []string{"alloc", "extension", "hostgw", "ipip", "ipsec", "tencentvpc", "udp"}

// flannelSource copies flannel's module to dir, with nothing in the packages that are left
// out, and returns a go.mod that takes the copy.
func (b *builder) flannelSource(ctx context.Context, dir string) (modfile string, err error) {
	component := filepath.Join(b.source, flannelDaemon.path())
	module, err := b.moduleDir(ctx, flannelDaemon)
	if err != nil {
		return "", err
	}
	source := filepath.Join(dir, "flannel")
	if err := os.CopyFS(source, os.DirFS(module)); err != nil {
		return "", err
	}
	for _, name := range flannelWithout {
		backend := filepath.Join(source, "pkg/backend", name)
		if err := errors.Join(os.RemoveAll(backend), os.Mkdir(backend, 0o755), os.WriteFile(filepath.Join(backend, "none.go"), []byte("package "+name+"\n"), 0o644)); err != nil {
			return "", err
		}
	}
	for _, name := range []string{"go.mod", "go.sum"} {
		data, err := os.ReadFile(filepath.Join(component, name))
		if err != nil {
			return "", err
		}
		if name == "go.mod" {
			data = fmt.Appendf(data, "\nreplace %s => %s\n", flannelDaemon.module, source)
		}
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			return "", err
		}
	}
	return filepath.Join(dir, "go.mod"), nil
}

// flannelImages are laid out as the published ones, as far as muster's manifest asks.
func (b *builder) flannelImages(bin, root string) ([]oci.Image, error) {
	filters, err := proxyTools(root, b.arch, "usr/bin/dash", "usr/bin/sleep", "usr/bin/ip")
	if err != nil {
		return nil, fmt.Errorf("collecting flannel's tools from Debian: %w", err)
	}
	copying, err := debianPrograms(root, b.arch, "usr/bin/cp")
	if err != nil {
		return nil, fmt.Errorf("collecting cp from Debian: %w", err)
	}
	filters = append(filters, oci.File{Path: "usr/bin/sh", Link: "dash"})
	for _, name := range []string{"flanneld", "install-conf"} {
		filters = append(filters, oci.File{Path: path.Join("opt/bin", name), Source: filepath.Join(bin, name), Mode: 0o755})
	}
	daemon, plugin := cluster.FlannelImages()
	return []oci.Image{
		{Name: daemon.String(), Arch: b.arch, Entrypoint: []string{"/opt/bin/flanneld"}, Files: filters},
		{Name: plugin.String(), Arch: b.arch, Files: append(copying, oci.File{Path: "flannel", Source: filepath.Join(bin, "flannel"), Mode: 0o755})},
	}, nil
}
