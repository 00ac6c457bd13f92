package upkeep

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// reconfiguration is the task of applying the spec's configuration to the Kubernetes components. Its goal
// is the spec revision that requested it.
type reconfiguration struct {
	*session.Session
	status    *upkeepStatus
	host      seam.Reconfigurer // nil disables the task
	publisher seam.Publisher
	snapshots *Snapshotter
	planned   plan.Disruption // cached while this server waits, because planning runs kubeadm
}

func (*reconfiguration) kind() member.Task { return member.TaskConfigure }

func (r *reconfiguration) goal() string {
	return strconv.Itoa(r.Cluster.ConfigurationRevision)
}

// pending reports whether this server has yet to apply the spec's configuration.
func (r *reconfiguration) pending() (last plan.Reconfiguration, pending bool, err error) {
	if r.host == nil || r.Cluster.ConfigurationRevision == 0 {
		return last, false, nil
	}
	last, err = r.host.State()
	return last, err == nil && (last.Revision != r.Cluster.ConfigurationRevision || last.Stage != plan.ReconfigureDone), err
}

// republish covers restores that no agent reconciled: manual ones, and those of an earlier release.
func (r *reconfiguration) republish(ctx context.Context) {
	if r.publisher == nil || r.Cluster.ConfigurationRevision == 0 || !r.IsControlPlane() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := r.publisher.Republish(ctx, r.Self.Node); err != nil {
		r.Log.Debug("comparing kubeadm's ConfigMaps with this control plane", "error", err) // the API server may be down for hours
	}
}

func (r *reconfiguration) due(ctx context.Context) (string, error) {
	last, pending, err := r.pending()
	switch {
	case err != nil:
		return "", err
	case !pending:
		r.planned = plan.Disruption{}
		r.republish(ctx)
		return "", nil
	case last.Revision == r.Cluster.ConfigurationRevision && last.Stage == plan.ReconfigureRolledBack:
		r.status.set(ctx, member.TaskConfigure, member.UpkeepRolledBack)
		return "", fmt.Errorf("%s; apply a corrected or the previous cluster file, or retry with apply --reconfigure", last.Why)
	case r.planned.Changes || last.Active():
		return r.goal(), nil
	}
	if r.planned, err = r.host.Plan(ctx, r.Self.Node); r.planned.Changes {
		return r.goal(), nil
	}
	if err == nil {
		err = r.host.Skip(ctx, r.Self.Node)
	}
	if err != nil {
		r.status.set(ctx, member.TaskConfigure, member.UpkeepWaiting)
	}
	return "", err
}

func (r *reconfiguration) Prepare(ctx context.Context, _ string) (err error) {
	if r.planned, err = r.host.Plan(ctx, r.Self.Node); err != nil || !r.planned.Etcd {
		return err
	}
	if err := r.snapshots.EnsureFresh(ctx, 10*time.Minute); err != nil {
		return fmt.Errorf("a recent etcd snapshot is required: %w", err)
	}
	return nil
}

// impact needs no disk space, because the configuration may lower the eviction thresholds. After an agent
// restart the plan is not known, and the API server counts as affected.
func (r *reconfiguration) impact(context.Context) impact {
	return impact{drain: r.planned.Drain, keepsServing: r.planned.Changes && !r.planned.APIServer}
}

func (r *reconfiguration) execute(ctx context.Context, goal string) (string, bool, error) {
	for {
		last, err := r.host.State()
		ended := strconv.Itoa(last.Revision) == goal && last.Stage != plan.ReconfigureUpgrading
		switch {
		case err != nil:
		case last.Active():
			r.status.setDetail(describeReconfiguration(last))
			err = r.host.Continue(ctx, r.Self.Node)
		case ended && last.Stage == plan.ReconfigureRolledBack:
			return fmt.Sprintf("rolled back the configuration of spec revision %s: %s", goal, last.Why), true, nil
		case ended:
			return "applied the configuration of spec revision " + goal, false, nil
		case goal != r.goal(): // the newer configuration must wait for its own turn
			return "skipped the configuration of spec revision " + goal + ", which has been replaced", false, nil
		default:
			err = r.host.Start(ctx, r.Self.Node)
		}
		if err != nil {
			return "", false, err
		}
	}
}

func describeReconfiguration(r plan.Reconfiguration) string {
	switch {
	case r.Stage == plan.ReconfigureRollingBack:
		return "rolling back: " + r.Why
	case r.Component != "":
		return "restarting " + r.Component + " with the new configuration"
	}
	return "applying the new configuration"
}
