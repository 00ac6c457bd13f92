package images

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/mustermetal/muster/pkg/bake"
)

const debianSuite = "bookworm"

// debianPackages make a minimal Debian into a server as providers deliver one:
// systemd, cloud-init, sshd and sudo, and what Kubernetes runs on a host.
var debianPackages = []string{
	"systemd-sysv", "systemd", "dbus", "udev", "kmod", "netbase", "procps", "util-linux",
	"iproute2", "iputils-ping", "ifupdown", "ethtool", "openssh-server", "sudo", "ca-certificates",
	"cloud-init", "python3", "curl", "wget", "jq", "xz-utils",
	"iptables", "nftables", "conntrack", "ebtables", "ipset", "socat",
}

// localeFiles select the only installed locale. cloud-init would otherwise fail to generate another.
var localeFiles = map[string]string{
	"etc/default/locale":                  "LANG=C.UTF-8\n",
	"etc/cloud/cloud.cfg.d/90-locale.cfg": "locale: C.UTF-8\n",
}

// debian builds debian-KEY/root, the base of the test servers.
func (b *builder) debian(ctx context.Context) (string, error) {
	files := map[string]string{"etc/crictl.yaml": "runtime-endpoint: unix:///run/containerd/containerd.sock\n"}
	maps.Copy(files, localeFiles)
	return b.installDebian(ctx, "debian", debianPackages, files)
}

// installDebian builds NAME-KEY/root with mmdebstrap, which verifies every package against the
// archive's keyring. It then adds the files, and removes the machine's identity.
func (b *builder) installDebian(ctx context.Context, name string, packages []string, files map[string]string) (string, error) {
	k := key("2", debianSuite, b.arch, strings.Join(packages, ","), fmt.Sprint(files))
	return b.cache.product(ctx, name, k, func(ctx context.Context, dir string) error {
		return step(ctx, b.cache.log, "installing Debian "+debianSuite+" (about 1 minute)", func(ctx context.Context) error {
			root := filepath.Join(dir, "root")
			cmd := exec.CommandContext(ctx, "mmdebstrap", "--mode=root", "--variant=minbase", "--format=directory",
				"--architectures="+b.arch, "--include="+strings.Join(packages, ","), debianSuite, root)
			cmd.Env = withEnv("LC_ALL=C.UTF-8")
			if err := b.cache.runCommand(name, cmd); err != nil {
				return err
			}
			for file, content := range files {
				path := filepath.Join(root, file)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					return err
				}
				if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
					return err
				}
			}
			// mmdebstrap's "uninitialized" would make every boot a first boot, and
			// systemd-firstboot might ask questions on a console nobody reads.
			if err := os.WriteFile(filepath.Join(root, "etc/machine-id"), nil, 0o444); err != nil {
				return err
			}
			// The package's placeholder, "UNCONFIGURED FSTAB": the rig mounts.
			if err := os.Remove(filepath.Join(root, "etc/fstab")); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			_, err := bake.Bake(ctx, bake.Options{Root: root, Clean: true})
			return err
		})
	})
}
