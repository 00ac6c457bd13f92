package kubeadm

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// Check returns why a restore cannot work on this server, before anything is stopped for it. free
// is the space for etcd's data, in bytes.
func (r Restorer) Check(life election.Life, free int64) error {
	size, err := r.databaseSize(life)
	if err != nil {
		return err
	}
	const log = 128 << 20 // which etcd allocates when it starts
	if free < size+log {
		return fmt.Errorf("the restored database needs %d MiB in %s, but only %d MiB are free; free some space, then run the command again", (size+log)>>20, layout.EtcdData, free>>20)
	}
	if HasEtcd(r.Kubeadm.Root) {
		return errors.Join(r.checkQuota(size), r.checkEtcdVersion(life))
	}
	if life.Snapshot == "" {
		return nil
	}
	missing, err := r.missingFiles(life)
	if len(missing) > 0 {
		return fmt.Errorf("the control plane configuration in the snapshot refers to files that are neither in the snapshot nor on this server: %s; copy them to this server, then run the command again", strings.Join(missing, ", "))
	}
	return err
}

// fills says whether a database leaves no room for writes below a quota.
func fills(size, quota int64) bool { return size >= quota-quota/100 }

// quotaFor leaves a quarter of the size to grow, rounded up to whole GiB.
func quotaFor(size int64) int64 { return ((size+size/4)>>30 + 1) << 30 }

func (r Restorer) checkQuota(size int64) error {
	etcd, err := r.Kubeadm.settingsOf(config.EtcdPod)
	if quota := config.BackendQuota(etcd.Args[config.BackendQuotaFlag]); err == nil && fills(size, quota) {
		return fmt.Errorf("the database is %d MiB and the etcd quota is %d MiB, so the restored etcd would reject writes; set --%s=%d in %s on this server and on each control plane that rejoins, then run the command again",
			size>>20, quota>>20, config.BackendQuotaFlag, quotaFor(size), etcdManifest)
	}
	return err
}

// checkEtcdVersion refuses a database of a later minor version, whose schema etcd does not open.
func (r Restorer) checkEtcdVersion(life election.Life) error {
	if life.Snapshot == "" {
		return nil
	}
	own, known := r.Kubeadm.etcdMinorVersion()
	saved, _ := r.saved(life).etcdMinorVersion()
	if known && saved.Compare(own) > 0 {
		return fmt.Errorf("the snapshot is from etcd %d.%d, which this server's etcd %d.%d cannot open; choose an earlier snapshot with --from, or restore on an upgraded control plane or a new server", saved.Major, saved.Minor, own.Major, own.Minor)
	}
	return nil
}

func (k *Kubeadm) etcdMinorVersion() (plan.Version, bool) {
	image, _ := k.imageIn(etcdManifest)
	tag, _ := tagOf(image, "etcd")
	v, known := plan.ParseVersion("v" + strings.TrimPrefix(tag, "v"))
	v.Patch = 0
	return v, known
}
