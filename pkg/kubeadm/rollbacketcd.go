package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// etcdGrace is short, because kubeadm or planeStands has already waited for the new etcd.
const etcdGrace = time.Minute

// rollBackEtcd restores etcd's previous manifest if the new member does not work. Since 1.36.7 and 1.37.3,
// kubeadm skips that when its backup is empty, as it is here (see etcdCopies).
//
// The data is never rolled back, because the member has acknowledged those writes. Once all members have run
// a new minor version, the previous etcd exits on that data, and the new manifest is put back.
func (u *Upgrades) rollBackEtcd(ctx context.Context, n plan.Node, f *upgradeFile) error {
	former, unproven := f.Former[etcdManifest]
	if !unproven {
		return nil
	}
	if f.FailedEtcd == nil {
		current, err := os.ReadFile(u.path(etcdManifest))
		if err != nil || etcdTag(current) == etcdTag(former) || u.etcdWorks(ctx, n) || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		f.FailedEtcd = current
		if err := u.write(*f); err != nil {
			return err
		}
	}
	if err := u.replaceEtcd(ctx, former); err != nil {
		return err
	}
	if !sameMinor(etcdTag(former), etcdTag(f.FailedEtcd)) && !u.etcdStarts(ctx) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := u.replaceEtcd(ctx, f.FailedEtcd); err != nil {
			return err
		}
		f.Why += "; etcd keeps the new version, because the previous one does not start with its data (see crictl logs for etcd)"
	}
	f.FailedEtcd = nil
	return nil
}

func etcdTag(manifest []byte) string {
	image, _ := config.Image(etcdManifest, manifest) // an invalid manifest has no tag
	tag, _ := tagOf(image, "etcd")
	return strings.TrimPrefix(tag, "v")
}

func sameMinor(tag, other string) bool {
	a, knownA := plan.ParseVersion("v" + tag)
	b, knownB := plan.ParseVersion("v" + other)
	return knownA && knownB && a.Major == b.Major && a.Minor == b.Minor
}

// etcdWorks reports whether the local member votes. The quorum may depend on it.
func (u *Upgrades) etcdWorks(ctx context.Context, n plan.Node) bool {
	_, members := u.looks()
	return becomes(ctx, 0, etcdGrace, func(ctx context.Context) bool {
		all, err := members(ctx)
		return err == nil && slices.ContainsFunc(all, func(m plan.EtcdMember) bool { return m.Name == n.Name && (m.Healthy || m.Full) })
	})
}

// etcdStarts reports whether etcd's container keeps running. Its health would also depend on the other members.
func (u *Upgrades) etcdStarts(ctx context.Context) bool {
	return becomes(ctx, componentSteady, u.planeTimeout(), func(ctx context.Context) bool {
		began, err := u.Containers.Began(ctx, componentEtcd)
		return err == nil && !began.IsZero()
	})
}

// becomes reports whether a condition becomes true within a time, and stays so for steady.
func becomes(ctx context.Context, steady, within time.Duration, condition func(context.Context) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return awaitSteady(ctx, steady, func(ctx context.Context) error {
		if !condition(ctx) {
			return errors.New("not yet")
		}
		return nil
	}) == nil
}

// halter is implemented by Containers that can kill a container which ignores SIGTERM.
type halter interface {
	Halt(ctx context.Context, name string, grace time.Duration) error
}

// replaceEtcd replaces the pod while the kubelet is stopped, for the same reason as restorePod.
func (u *Upgrades) replaceEtcd(ctx context.Context, manifest []byte) error {
	if err := u.Units.Stop(ctx, layout.UnitKubelet); err != nil {
		return err
	}
	err := u.put(etcdManifest, manifest, 0o600)
	if c, ok := u.Containers.(halter); ok && err == nil {
		err = c.Halt(ctx, componentEtcd, apiServerGrace)
	}
	if err = errors.Join(err, u.Units.Start(ctx, layout.UnitKubelet)); err != nil {
		return fmt.Errorf("replacing the etcd pod: %w", err)
	}
	return nil
}
