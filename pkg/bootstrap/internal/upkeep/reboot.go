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

// reboot is the task of rebooting for the operating system.
type reboot struct {
	*session.Session
	status *upkeepStatus
	system seam.System
	done   time.Time // when this boot ended one
}

const (
	// rebootRest keeps a system that asks again at every boot from doing nothing else.
	rebootRest = 12 * time.Hour
	// rebootSteady is longer than Kubernetes needs to miss a kubelet: until then it may call a
	// node Ready from before the reboot.
	rebootSteady = time.Minute
)

func (*reboot) kind() member.Task                     { return member.TaskReboot }
func (*reboot) Prepare(context.Context, string) error { return nil }

func (r *reboot) due(context.Context) (string, error) {
	if r.Cluster.Spec.Upkeep.Reboots != cluster.RebootsRequired || r.Now().Sub(r.done) < rebootRest || r.system.RebootReason() == "" {
		return "", nil
	}
	return r.system.Boot(), nil
}

func (r *reboot) carryOut(ctx context.Context, boot string) (string, bool, error) {
	if boot != r.system.Boot() {
		r.done = r.Now()
		r.status.say("it is back, and has to be Ready after a minute")
		return "rebooted", false, session.Sleep(ctx, rebootSteady)
	}
	r.status.say("it reboots, because " + r.system.RebootReason())
	if err := r.system.Reboot(ctx); err != nil {
		return "", false, err
	}
	return "", false, cmp.Or(session.Sleep(ctx, 5*time.Minute), errors.New("systemd does not reboot; systemctl list-jobs shows what it waits for"))
}
