package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// Before it upgrades etcd, kubeadm runs cp -r on the data directory of the running member, and
// keeps the copy (cmd/kubeadm/app/phases/upgrade/staticpods.go). muster relies on a snapshot
// instead, and kubeadm-upgrade.service hides layout.EtcdData, so that the copy is empty. A data
// directory that was moved elsewhere is still copied.
const (
	kubeadmTemp = layout.Kubernetes + "/tmp"
	etcdCopies  = kubeadmTemp + "/kubeadm-backup-etcd-*"
)

// SpaceNeeded returns where kubeadm writes during an upgrade of this server, and how much at
// most. The programs and images of the new version are not counted.
func (u *Upgrades) SpaceNeeded() (path string, bytes int64) {
	bytes = 1 << 20 // new and former manifests, and the kubelet's configuration
	if dir := u.etcdDataDir(); !strings.HasPrefix(dir+"/", layout.EtcdData+"/") {
		bytes += treeSize(u.path(dir))
	}
	return u.path(layout.Kubernetes), bytes
}

// etcdDataDir is the data directory of this server's etcd, or the default if there is none.
func (u *Upgrades) etcdDataDir() string {
	manifest, _ := os.ReadFile(u.path(etcdManifest)) // a worker has none
	if dir, _ := config.FlagValue(manifest, "data-dir"); dir != "" {
		return filepath.Clean(dir)
	}
	return layout.EtcdData
}

// treeSize sums the files below a directory. etcd may remove some meanwhile.
func treeSize(dir string) (bytes int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// maxPlaneTimeout keeps the sum of kubeadm's timeouts below that of kubeadm-upgrade.service.
const maxPlaneTimeout = 15 * time.Minute

// planeTimeout is how long a component of the control plane may take to become healthy. etcd
// reads its whole database when it starts, and the API server fills its caches from it.
func (u *Upgrades) planeTimeout() time.Duration {
	db, err := os.Stat(u.path(u.etcdDataDir() + "/member/snap/db"))
	if err != nil {
		return planeDeadline
	}
	return min(planeDeadline+time.Duration(db.Size()>>30)*time.Minute, maxPlaneTimeout)
}

// busyTimeout is how long an upgrade waits for an API server that gives no answer.
func (u *Upgrades) busyTimeout() time.Duration { return 2 * u.planeTimeout() }

// etcdChanges reports whether a version of Kubernetes upgrades the etcd that runs here. kubeadm
// never downgrades etcd, but finds that out only after it has copied the data.
func (u *Upgrades) etcdChanges(ctx context.Context, version string) (bool, error) {
	image, err := u.imageIn(etcdManifest)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil // a worker
	}
	if err != nil {
		return false, fmt.Errorf("reading the current etcd image: %w", err)
	}
	out, err := u.Run(ctx, filepath.Join(layout.Versions, version, "kubeadm"), "config", "images", "list", "--kubernetes-version", version)
	if err != nil {
		return false, fmt.Errorf("listing the images that kubeadm %s requires: %w", version, err)
	}
	for _, name := range strings.Fields(string(out)) {
		if tag, found := tagOf(name, "etcd"); found {
			running, _ := tagOf(image, "etcd")
			from, knownFrom := plan.ParseVersion("v" + strings.TrimPrefix(running, "v"))
			to, knownTo := plan.ParseVersion("v" + strings.TrimPrefix(tag, "v"))
			older := knownFrom && knownTo && to.Compare(from) < 0
			return tag != running && !older, nil
		}
	}
	return false, fmt.Errorf("kubeadm %s lists no etcd image", version)
}

// etcdFailed reports whether kubeadm failed while it upgraded etcd. Another run would take the
// member down again.
func (u *Upgrades) etcdFailed(ctx context.Context, version string, failure error) bool {
	if says(failure, "failed to back up etcd data") || says(failure, "fatal error") && says(failure, "etcd") {
		return true
	}
	// Whatever kubeadm calls it: it began with etcd, and the former etcd is still there.
	if copied, _ := filepath.Glob(u.path(etcdCopies + "/*")); len(copied) == 0 {
		return false
	}
	pending, err := u.etcdChanges(ctx, version)
	return pending || err != nil
}

// removeEtcdCopies removes kubeadm's copies of etcd's data, which may have all Secrets.
func (u *Upgrades) removeEtcdCopies() error {
	copies, err := filepath.Glob(u.path(etcdCopies))
	for _, path := range copies {
		err = errors.Join(err, os.RemoveAll(path))
	}
	if err != nil {
		return fmt.Errorf("removing kubeadm's etcd backups: %w", err)
	}
	return nil
}
