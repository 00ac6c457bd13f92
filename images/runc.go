package images

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/layout"
)

// runcComponent is not in componentList, because it needs a C compiler and libseccomp. The tags
// are those of runc's static release, except for libpathrs, which Debian 12 lacks.
var runcComponent = component{
	name: "runc", module: "github.com/opencontainers/runc", version: defaults.Runc, dir: "runc",
	tags:     []string{"seccomp", "netgo", "osusergo", "urfave_cli_no_template"},
	programs: map[string]string{"runc": "github.com/opencontainers/runc"},
}

// runc builds runc-KEY/runc. It is linked statically, so it does not depend on the servers' libraries.
func (b *builder) runc(ctx context.Context) (string, error) {
	c := runcComponent
	sources, err := treeKey(b.source, c.files()...)
	if err != nil {
		return "", err
	}
	return b.cache.product(ctx, c.name, key("1", runtime.Version(), b.arch, fmt.Sprint(compilerFlags, c), sources), func(ctx context.Context, dir string) error {
		return step(ctx, b.cache.log, "downloading and compiling runc", func(ctx context.Context) error {
			cmd := b.goCommand(ctx, filepath.Join(b.source, c.path()), "build", slices.Concat(compilerFlags, []string{
				"-tags", strings.Join(c.tags, ","), "-ldflags", "-s -w -linkmode external -extldflags -static", "-o", filepath.Join(dir, c.name), c.programs[c.name],
			})...)
			// libseccomp is in the default search paths, so pkg-config is not needed to find it.
			cmd.Env = append(cmd.Env, "CGO_ENABLED=1", "CC=gcc", "CGO_CFLAGS=-O1", "CGO_LDFLAGS=-lseccomp", "PKG_CONFIG=true")
			if err := b.cache.runCommand("compile-runc", cmd); err != nil {
				return fmt.Errorf("%w\nrunc requires gcc and libseccomp-dev, which make image installs", err)
			}
			return nil
		})
	})
}

// installRunc copies runc from its cache directory into a server's root file system.
func installRunc(dir, root string) error {
	program, err := os.ReadFile(filepath.Join(dir, runcComponent.name))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, layout.Local.Runc()), program, 0o755)
}
