package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

// artefacts are the programs that a node is made of.
func artefacts(p layout.Prefix) []string {
	return []string{
		p.Bin() + "/kubeadm",
		p.Bin() + "/kubelet",
		p.Bin() + "/kubectl",
		p.Bin() + "/containerd",
		p.Bin() + "/containerd-shim-runc-v2",
		p.Bin() + "/ctr",
		p.Runc(),
		// containerd sets up lo of every pod with it; the rest of CNI belongs to the pod
		// network.
		layout.CNIBinDir + "/loopback",
	}
}

// podNetworkPlugins are the CNI plugins that the pod network needs beside its own, where
// muster installs it. Without them a node is Ready, and none of its pods starts.
func (h *Host) podNetworkPlugins() []string {
	switch h.Cluster.Spec.Network.PodNetwork {
	case cluster.PodNetworkFlannel:
		return []string{layout.CNIBinDir + "/bridge", layout.CNIBinDir + "/host-local", layout.CNIBinDir + "/portmap"}
	case cluster.PodNetworkCalico:
		return []string{layout.CNIBinDir + "/portmap"}
	}
	return nil
}

// checkArtefacts says all that is missing at once.
func (h *Host) checkArtefacts(ctx context.Context) error {
	var missing []string
	for _, p := range append(artefacts(h.Prefix), h.podNetworkPlugins()...) {
		info, err := os.Stat(h.path(p))
		switch {
		case errors.Is(err, fs.ErrNotExist):
			missing = append(missing, p)
		case err != nil:
			return fmt.Errorf("checking %s: %w", p, err)
		case info.IsDir() || info.Mode()&0o111 == 0:
			return fmt.Errorf("%s is not an executable file (mode %s)", p, info.Mode())
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the image does not contain %s; pin the missing files with userdata lock so that servers download them, or add them with bootstrap bake --artifacts", strings.Join(missing, ", "))
	}
	if h.anyVersion() {
		return nil
	}
	want := h.Cluster.Spec.Kubernetes.Version
	for _, v := range []struct {
		argv   []string
		before string // what the answer has before the version
	}{
		{[]string{h.Prefix.Bin() + "/kubeadm", "version", "--output", "short"}, ""},
		{[]string{h.Prefix.Bin() + "/kubelet", "--version"}, "Kubernetes "},
	} {
		out, err := h.Run(ctx, v.argv[0], v.argv[1:]...)
		if err != nil {
			return fmt.Errorf("checking the version: %w", err)
		}
		if have := strings.TrimPrefix(strings.TrimSpace(string(out)), v.before); have != want {
			return fmt.Errorf("%s is %s, but spec.kubernetes.version is %s: pin that version with userdata lock, bake an image with that version, or change the cluster file", v.argv[0], have, want)
		}
	}
	return nil
}

// images are those that a node of this version runs, as kubeadm lists them; with
// a version given it does not ask the network. It lists none for a version that is two
// minor ones older than itself.
func (h *Host) images(ctx context.Context) ([]string, error) {
	kubeadm, version := h.Prefix.Bin()+"/kubeadm", h.Cluster.Spec.Kubernetes.Version
	if h.anyVersion() {
		out, err := h.Run(ctx, kubeadm, "version", "--output", "short")
		if err != nil {
			return nil, fmt.Errorf("checking the version: %w", err)
		}
		version = strings.TrimSpace(string(out))
	}
	return h.imagesOf(ctx, kubeadm, version)
}

func (h *Host) imagesOf(ctx context.Context, kubeadm, version string) ([]string, error) {
	args := []string{"config", "images", "list", "--kubernetes-version", version}
	if from := h.Cluster.Spec.Kubernetes.ImageRepository; from != "" {
		args = append(args, "--image-repository", from)
	}
	out, err := h.Run(ctx, kubeadm, args...)
	if err != nil {
		return nil, fmt.Errorf("listing the images that kubeadm requires: %w", err)
	}
	return strings.Fields(string(out)), nil
}

// diskSpace is the free space that each directory needs for a first start. With less,
// kubeadm fails, or the kubelet evicts pods soon (nodefs below 10 %). The advised space
// allows for etcd's quota of 2 GiB and for tens of GiB of images.
var diskSpace = []struct {
	path            string
	needed, advised uint64 // bytes
}{
	{layout.State, 64 << 20, 256 << 20},
	{layout.EtcdData, 512 << 20, 4 << 30},
	{"/var/lib/kubelet", 256 << 20, 4 << 30},
	{"/var/lib/containerd", 1 << 30, 20 << 30},
}

// checkSpace looks at the file systems that fill up.
func (h *Host) checkSpace() error {
	for _, r := range diskSpace {
		free, err := h.Free(h.existingParent(r.path))
		if err != nil {
			return fmt.Errorf("checking free space on %s: %w", r.path, err)
		}
		if free < r.needed {
			return fmt.Errorf("%s has %d MiB free, expected at least %d; free up space or use a larger disk", r.path, free>>20, r.needed>>20)
		}
		if free < r.advised {
			h.Log.Warn("low disk space", "path", r.path, "freeMiB", free>>20, "advisedMiB", r.advised>>20)
		}
	}
	return nil
}

// existingParent is the path itself, or the nearest directory above it that exists.
func (h *Host) existingParent(path string) string {
	for p := h.path(path); ; p = filepath.Dir(p) {
		if _, err := os.Stat(p); err == nil || p == filepath.Dir(p) {
			return p
		}
	}
}

// Free is the space in bytes that root may still use on the file system of path.
func Free(path string) (uint64, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return 0, err
	}
	return s.Bavail * uint64(s.Bsize), nil
}
