package upkeep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// kubernetesUpgrade is the task of upgrading to the Kubernetes version in the cluster's spec.
type kubernetesUpgrade struct {
	*session.Session
	status    *upkeepStatus
	programs  seam.Programs
	upgrades  seam.Upgrades
	snapshots *Snapshotter
	renewer   *CertificateRenewer
	configure *reconfiguration
	fetched   bool // never reset: a different version restarts the agent
}

func (*kubernetesUpgrade) kind() member.Task { return member.TaskUpgrade }

// spaceEstimator is implemented by Upgrades that know how much kubeadm writes.
type spaceEstimator interface {
	SpaceNeeded() (path string, bytes int64)
}

func (u *kubernetesUpgrade) impact(context.Context) impact {
	i := impact{space: noEvictions, drain: true, stopsServices: true}
	if s, ok := u.upgrades.(spaceEstimator); ok {
		i.space.Path, i.space.Bytes = s.SpaceNeeded()
	}
	return i
}

// MustChange reports whether a binary of version runs must be replaced with the version in the spec.
// The spec may be out of date, so a newer version that an operator installed is kept.
func MustChange(runs string, c cluster.Cluster, last plan.UpgradeState) bool {
	is, known := plan.ParseVersion(runs)
	to, _ := plan.ParseVersion(c.Spec.Kubernetes.Version)
	ours := last.To == runs || len(c.ProgramsOf(runs)) > 0
	return known && is != to && (is.Compare(to) < 0 || ours && is.Minor == to.Minor)
}

func (u *kubernetesUpgrade) due(ctx context.Context) (string, error) {
	order, ordered := plan.UpgradeOf(u.Cluster)
	last, err := u.upgrades.Last()
	kubelet, apiServer, unknown := u.upgrades.Versions(ctx)
	tried, pending, unread := u.configure.pending()
	corrected := pending && tried.Revision != u.Cluster.ConfigurationRevision // the upgrade may work now
	switch err = errors.Join(err, unknown, unread); {
	case err != nil:
		return "", err
	case !ordered || !MustChange(kubelet, u.Cluster, last) && !MustChange(apiServer, u.Cluster, last):
		if last.Stage == plan.UpgradeReturned { // allow that version to be applied again
			err = u.upgrades.Forget()
		}
		return "", err
	case last.Stage == plan.UpgradeReturned && last.To == order.Version && !corrected:
		u.status.set(ctx, member.TaskUpgrade, member.UpkeepRolledBack)
		return "", fmt.Errorf("%s; apply another version, or see docs/runbook.md, \"Upkeep is stuck\"", last.Why)
	case !u.fetched:
		u.status.set(ctx, member.TaskUpgrade, member.UpkeepFetching)
		err = u.programs.Fetch(ctx, order)
		u.fetched = err == nil
	}
	return order.Version, err
}

func (u *kubernetesUpgrade) Prepare(ctx context.Context, version string) error {
	// The kubelet may have removed unused images while this server waited.
	order, _ := plan.UpgradeOf(u.Cluster)
	last, err := u.upgrades.Last()
	if err = cmp.Or(err, u.programs.Fetch(ctx, order)); err == nil && last.To == version {
		err = u.upgrades.Forget()
	}
	if err != nil || !u.IsControlPlane() {
		return err
	}
	if u.renewer.due() { // kubeadm reads admin.conf once, and fails if it expires during the upgrade
		return errors.New("waiting for this server's certificates to be renewed")
	}
	if err := u.withConfiguration(func(host seam.Reconfigurer) error { return host.CheckUpgrade(ctx, u.Self.Node, version) }); err != nil {
		return err
	}
	if err := u.snapshots.EnsureFresh(ctx, 10*time.Minute); err != nil {
		return fmt.Errorf("a recent etcd snapshot is required: %w", err)
	}
	return nil
}

// withConfiguration runs a step if the configuration changes together with the version.
func (u *kubernetesUpgrade) withConfiguration(step func(seam.Reconfigurer) error) error {
	if _, pending, err := u.configure.pending(); !pending {
		return err
	}
	return step(u.configure.host)
}

var upgradeStages = map[plan.UpgradeStage]string{
	plan.UpgradeKubeadm: "running kubeadm upgrade (see journalctl -u kubeadm-upgrade)",
	plan.UpgradeKubelet: "the new kubelet is in its trial period, and the node must stay Ready for one minute",
	plan.UpgradeFinish:  "cleaning up; if etcd was upgraded on this server, it restarts once more",
	plan.UpgradeBack:    "rolling back",
}

func (u *kubernetesUpgrade) execute(ctx context.Context, version string) (string, bool, error) {
	for {
		last, err := u.upgrades.Last()
		switch {
		case err != nil:
		case last.To != version:
			if err = u.withConfiguration(func(host seam.Reconfigurer) error { return host.JoinUpgrade(ctx, u.Self.Node, version) }); err == nil {
				err = u.upgrades.Begin(ctx, version)
			}
		case last.Stage == plan.UpgradeDone:
			return fmt.Sprintf("upgraded from %s to %s", last.From, last.To), false, nil
		case last.Stage == plan.UpgradeReturned:
			err = u.withConfiguration(func(host seam.Reconfigurer) error { return host.LeaveUpgrade(ctx) })
			return fmt.Sprintf("rolled back from %s: %s", last.To, last.Why), true, err
		default:
			u.status.setDetail(upgradeStages[last.Stage])
			err = u.upgrades.GoOn(ctx, u.Self.Node)
		}
		if err != nil {
			return "", false, err
		}
	}
}
