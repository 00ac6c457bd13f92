package images

import (
	"context"
	"path/filepath"
	"runtime"

	"github.com/mustermetal/muster/images/oci"
)

// WebImage is this module's own web server, by which tests and the demo see that a
// Service answers. No registry has it.
const WebImage = "muster.test/web:1"

const webPackage = "images/components/web"

// web makes web-KEY/*.tar: the archive of WebImage. It is a product of its own, so that
// a change to it compiles no Kubernetes.
func (b *builder) web(ctx context.Context) (string, error) {
	source, err := treeKey(b.source, webPackage+"/main.go")
	if err != nil {
		return "", err
	}
	return b.cache.product(ctx, "web", key("1", runtime.Version(), b.arch, source), func(ctx context.Context, dir string) error {
		program := filepath.Join(dir, "web")
		cmd := b.goCommand(ctx, b.source, "build", "-ldflags", "-s -w", "-o", program, "./"+webPackage)
		if err := b.cache.runCommand("compile-web", cmd); err != nil {
			return err
		}
		return writeArchive(dir, oci.Image{Name: WebImage, Arch: b.arch, Entrypoint: []string{"/web"}, Files: []oci.File{{Path: "web", Source: program, Mode: 0o755}}})
	})
}
