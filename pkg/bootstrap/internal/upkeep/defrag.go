package upkeep

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/etcdsize"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// defrag is the task of defragmenting this server's etcd member.
type defrag struct {
	*session.Session
	status *upkeepStatus
	etcd   seam.EtcdData
	hands  seam.Defragmenter

	known member.EtcdStatus // the member's last answer
	tried time.Time         // when the last attempt ended
}

const (
	// defragRest follows every attempt, so that neither a failure nor a workload that keeps
	// freeing space causes a loop.
	defragRest = 12 * time.Hour
	// defragGoal is constant, because a changed goal gives the turn back.
	defragGoal = "defragmented"
)

func (*defrag) kind() member.Task { return member.TaskDefrag }

// Prepare keeps the task from beginning while it could only wait: its safety check would go stale.
func (d *defrag) Prepare(context.Context, string) error {
	if d.Board.Read().Snapshots.Saving {
		return errors.New("waiting for the snapshot that this server is saving")
	}
	return nil
}

// space is for the copy of the data in use, whose pages etcd fills to 90 %.
func (d *defrag) space(ctx context.Context) (path string, bytes int64) {
	d.ask(ctx)
	return layout.EtcdData, d.known.SizeInUse + d.known.SizeInUse/8
}

// ask updates known. A member does not answer while it defragments.
func (d *defrag) ask(ctx context.Context) (answers bool) {
	s := d.etcd.Ask(ctx, d.Self.Node.Private)[0]
	if s.Size > 0 {
		d.known = s
	}
	return s.Size > 0
}

func (d *defrag) due(ctx context.Context) (string, error) {
	if !d.IsControlPlane() || d.Now().Sub(d.tried) < defragRest || !d.ask(ctx) || !defragWanted(d.known, d.Cluster.Spec.Servers.ControlPlanes) {
		return "", nil
	}
	return defragGoal, nil
}

// defragWanted says whether a member should be defragmented unattended. A full etcd needs a
// person, who finds what filled it. Without other members to serve, it has to be quick.
func defragWanted(s member.EtcdStatus, controlPlanes int) bool {
	if s.Full || !etcdsize.Fragmented(s.Size, s.SizeInUse) {
		return false
	}
	return len(s.Voters) >= 3 || controlPlanes == 1 && len(s.Voters) == 1 && etcdsize.QuickDefrag(s.SizeInUse)
}

// carryOut makes one attempt. etcd continues when the agent restarts, so the size of the database
// says whether anything is left to do.
func (d *defrag) carryOut(ctx context.Context, _ string) (outcome string, failed bool, err error) {
	if !d.ask(ctx) {
		return "", false, errors.New("waiting for etcd, which does not answer while it defragments; if this lasts, see crictl logs $(crictl ps -aql --name etcd)")
	}
	before := d.known
	if !defragWanted(before, d.Cluster.Spec.Servers.ControlPlanes) {
		return fmt.Sprintf("etcd's database is %d MiB, of which %d MiB are in use", before.Size>>20, before.SizeInUse>>20), false, nil
	}
	d.status.say(fmt.Sprintf("defragmenting etcd to free %d MiB", (before.Size-before.SizeInUse)>>20))
	err = d.hands.Defragment(ctx)
	if ctx.Err() != nil {
		return "", false, ctx.Err()
	}
	if d.tried = d.Now(); err != nil {
		return fmt.Sprintf("defragmenting etcd failed, and is tried again in %.0f hours: %s", defragRest.Hours(), err), true, nil
	}
	if !d.ask(ctx) {
		return "defragmented etcd", false, nil
	}
	return fmt.Sprintf("defragmented etcd from %d MiB to %d MiB", before.Size>>20, d.known.Size>>20), false, nil
}
