package upkeep

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// reboot is the task of rebooting when the operating system requires it.
type reboot struct {
	*session.Session
	status     *upkeepStatus
	system     seam.System
	lastReboot time.Time // when the last reboot completed; zero if there was none in this run
}

const (
	// rebootCooldown prevents a reboot loop on a system that requests a reboot after every boot.
	rebootCooldown = 12 * time.Hour
	// rebootSettleDelay is longer than Kubernetes takes to notice a missing kubelet. Until then, the
	// node's Ready condition may date from before the reboot.
	rebootSettleDelay = time.Minute
)

func (*reboot) kind() member.Task                     { return member.TaskReboot }
func (*reboot) Prepare(context.Context, string) error { return nil }

func (*reboot) impact(context.Context) impact {
	return impact{space: noEvictions, reboot: true, stopsServices: true}
}

func (r *reboot) due(context.Context) (string, error) {
	if r.Cluster.Spec.Upkeep.Reboots != cluster.RebootsRequired || r.Now().Sub(r.lastReboot) < rebootCooldown || r.system.RebootReason() == "" {
		return "", nil
	}
	return r.system.Boot(), nil
}

func (r *reboot) execute(ctx context.Context, boot string) (string, bool, error) {
	if boot != r.system.Boot() {
		r.lastReboot = r.Now()
		r.status.setDetail("rebooted; waiting one minute before checking that the node is Ready")
		return "rebooted", false, session.Sleep(ctx, rebootSettleDelay)
	}
	r.status.setDetail("rebooting because " + r.system.RebootReason())
	if err := r.system.Reboot(ctx); err != nil {
		return "", false, err
	}
	return "", false, cmp.Or(session.Sleep(ctx, 5*time.Minute), errors.New("systemd has not rebooted the server; see systemctl list-jobs for blocking jobs"))
}
