package upkeep

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/internal/etcdsize"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// defrag is the task of defragmenting this server's etcd member.
type defrag struct {
	*session.Session
	status       *upkeepStatus
	etcd         seam.EtcdData
	defragmenter seam.Defragmenter

	lastStatus  member.EtcdStatus // the member's last reported status
	lastAttempt time.Time         // when the last attempt ended
}

const (
	// defragCooldown follows every attempt, so that neither a failure nor a workload that keeps
	// freeing space causes a loop.
	defragCooldown = 12 * time.Hour
	// defragGoal is constant, because a changed goal releases the turn.
	defragGoal = "defragmented"
)

func (*defrag) kind() member.Task { return member.TaskDefrag }

// Prepare fails while a snapshot is being saved. Otherwise the task would start and then wait, and its
// safety check would go stale.
func (d *defrag) Prepare(context.Context, string) error {
	if d.Board.Read().Snapshots.Saving {
		return errors.New("waiting for this server to finish saving an etcd snapshot")
	}
	return nil
}

// impact needs space for a copy of the data in use, whose pages etcd fills to 90%.
func (d *defrag) impact(ctx context.Context) impact {
	d.refresh(ctx)
	return impact{space: turns.Space{Path: layout.EtcdData, Bytes: d.lastStatus.SizeInUse + d.lastStatus.SizeInUse/8}}
}

// refresh updates lastStatus and reports whether the member responded. A member does not respond while
// it is defragmenting.
func (d *defrag) refresh(ctx context.Context) (responded bool) {
	s := d.etcd.Ask(ctx, d.Self.Node.Private)[0]
	if s.Size > 0 {
		d.lastStatus = s
	}
	return s.Size > 0
}

func (d *defrag) due(ctx context.Context) (string, error) {
	if !d.IsControlPlane() || d.Now().Sub(d.lastAttempt) < defragCooldown || !d.refresh(ctx) || !defragWanted(d.lastStatus, d.Cluster.Spec.Servers.ControlPlanes) {
		return "", nil
	}
	return defragGoal, nil
}

// defragWanted reports whether a member should be defragmented automatically. A full etcd is left to
// an operator, who must find out what filled it. If no other members can serve requests, the
// defragmentation must be quick.
func defragWanted(s member.EtcdStatus, controlPlanes int) bool {
	if s.Full || !etcdsize.Fragmented(s.Size, s.SizeInUse) {
		return false
	}
	return len(s.Voters) >= 3 || controlPlanes == 1 && len(s.Voters) == 1 && etcdsize.QuickDefrag(s.SizeInUse)
}

// execute makes one attempt. etcd continues across an agent restart, so the database size determines
// whether any work remains.
func (d *defrag) execute(ctx context.Context, _ string) (outcome string, failed bool, err error) {
	if !d.refresh(ctx) {
		return "", false, errors.New("waiting for etcd, which does not respond while defragmenting; if this persists, see crictl logs $(crictl ps -aql --name etcd)")
	}
	before := d.lastStatus
	if !defragWanted(before, d.Cluster.Spec.Servers.ControlPlanes) {
		return fmt.Sprintf("the etcd database is %d MiB, with %d MiB in use", before.Size>>20, before.SizeInUse>>20), false, nil
	}
	d.status.setDetail(fmt.Sprintf("defragmenting etcd to free %d MiB", (before.Size-before.SizeInUse)>>20))
	err = d.defragmenter.Defragment(ctx)
	if ctx.Err() != nil {
		return "", false, ctx.Err()
	}
	if d.lastAttempt = d.Now(); err != nil {
		return fmt.Sprintf("etcd defragmentation failed and will be retried in %.0f hours: %s", defragCooldown.Hours(), err), true, nil
	}
	if !d.refresh(ctx) {
		return "defragmented etcd", false, nil
	}
	return fmt.Sprintf("defragmented etcd from %d MiB to %d MiB", before.Size>>20, d.lastStatus.Size>>20), false, nil
}
