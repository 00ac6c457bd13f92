package images

import (
	"context"
	"path/filepath"
	"slices"
)

// stockPackages are all that muster requires of a server image.
var stockPackages = []string{"systemd-sysv", "cloud-init", "openssh-server", "curl"}

// Stock returns an image without muster or Kubernetes: Debian's base system with systemd,
// cloud-init, sshd, curl and the extra packages.
func Stock(ctx context.Context, o Options, extra ...string) (Image, error) {
	b, err := newBuilder(o)
	if err != nil {
		return Image{}, err
	}
	dir, err := b.installDebian(ctx, "stock", slices.Concat(stockPackages, extra), localeFiles)
	return Image{Lower: []string{filepath.Join(dir, "root")}}, err
}
