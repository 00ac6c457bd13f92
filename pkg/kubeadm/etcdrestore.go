package kubeadm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/layout"
)

// Restorer replaces the data of this server's etcd.
type Restorer struct {
	Kubeadm *Kubeadm
	// Halt returns when no container of that name runs.
	Halt func(ctx context.Context, name string, grace time.Duration) error
}

// HasEtcd says whether the kubelet below root would start one.
func HasEtcd(root string) bool { return exists(filepath.Join(root, etcdManifest)) }

// HasData says whether there is a database to restore from.
func (r Restorer) HasData() bool { return exists(r.Kubeadm.path(etcdDatabase)) }

// Stop ends the kubelet and the control plane, whose caches may be ahead of what is restored.
// Other pods run on.
func (r Restorer) Stop(ctx context.Context) error {
	k := r.Kubeadm
	if !HasEtcd(k.Root) {
		return nil
	}
	if !etcdInPlace(k.Root) {
		return fmt.Errorf("%s does not store the etcd data in %s, the only location that muster can restore to; move the data back there", etcdManifest, layout.EtcdData)
	}
	// An upgrade that loses its etcd would put its own backup in place of the restored data.
	if err := errors.Join(k.Units.Stop(ctx, layout.UnitKubeadmUpgrade), k.Units.Stop(ctx, layout.UnitKubelet), k.Units.Start(ctx, layout.UnitContainerd)); err != nil {
		return err
	}
	var all errgroup.Group
	// Only etcd has anything to write down.
	for name, grace := range map[string]time.Duration{"kube-apiserver": 0, "kube-controller-manager": 0, "kube-scheduler": 0, "etcd": 5 * time.Second} {
		all.Go(func() error { return r.Halt(ctx, name, grace) })
	}
	return all.Wait()
}

// SetAside moves the data to that name, so that this member joins anew.
func (r Restorer) SetAside(ctx context.Context, name string) error {
	return r.order(ctx, EtcdOrder{Aside: name})
}

func (r Restorer) order(ctx context.Context, o EtcdOrder) error {
	k := r.Kubeadm
	data, err := json.Marshal(o)
	if err = errors.Join(err, os.RemoveAll(k.path(layout.EtcdRejoins)), r.Stop(ctx)); err != nil {
		return err
	}
	if err := k.put(layout.EtcdOrder, data, 0o600); err != nil {
		return err
	}
	return errors.Join(k.Units.Restart(ctx, layout.UnitRestore), os.Remove(k.path(layout.EtcdOrder)))
}

// Unpacked is where the snapshot for a life lies, with the files of the server that saved it.
func Unpacked(sha256 string) string { return filepath.Join(layout.RestoreWork, filepath.Base(sha256)) }

// databaseOf is the database that a life begins with.
func databaseOf(life election.Life) string {
	if life.Snapshot == "" {
		return etcdDatabase
	}
	return Unpacked(life.Snapshot) + "/etcd.db"
}

// Restore gives etcd the data with which a life begins, and moves what it had to aside.
func (r Restorer) Restore(ctx context.Context, life election.Life, aside string) (err error) {
	k, o, manifest := r.Kubeadm, EtcdOrder{Aside: aside, Database: databaseOf(life), Life: life}, etcdManifest
	if life.Snapshot != "" {
		if !HasEtcd(k.Root) {
			manifest = Unpacked(life.Snapshot) + etcdManifest
		}
		if err := r.addKeys(life); err != nil {
			return err
		}
	}
	if o.Image, err = k.imageIn(manifest); err != nil {
		return err
	}
	if err := r.order(ctx, o); err != nil || !HasEtcd(k.Root) {
		return err
	}
	_, err = k.joinsOnly()
	return errors.Join(err, k.Journal.Finish(StepEtcdRejoin))
}

// saved is kubeadm on the server that saved a snapshot, as it was then.
func (r Restorer) saved(life election.Life) *Kubeadm {
	return &Kubeadm{Root: r.Kubeadm.path(Unpacked(life.Snapshot))}
}

// addKeys lets the API server read the Secrets of a snapshot, whose key may have been rotated away.
func (r Restorer) addKeys(life election.Life) error {
	then, err := r.saved(life).encryptionFile()
	now, unread := r.Kubeadm.encryptionFile()
	if err = errors.Join(err, unread); err != nil || then.None() {
		return err
	}
	return r.AdoptKeys(now.With(then))
}

// Version is that of Kubernetes in the snapshot for a life.
func (r Restorer) Version(life election.Life) string { return r.saved(life).apiServerVersion() }
