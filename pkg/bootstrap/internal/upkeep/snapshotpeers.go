package upkeep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

var errSaving = errors.New("is saving an etcd snapshot")

// queryControlPlanes returns the status of the other control planes that respond.
func (s *Snapshotter) queryControlPlanes(ctx context.Context, rows []member.Member) []session.Reply {
	var peers []seam.Peer
	for _, m := range session.ControlPlanes(rows) {
		if m.Inst != s.Self.Inst {
			peers = append(peers, seam.Peer{Inst: m.Inst, Address: m.Address})
		}
	}
	return slices.DeleteFunc(s.Query(ctx, peers), func(a session.Reply) bool { return a.Err != nil })
}

// savingNow wraps errSaving if another control plane is saving a snapshot.
func savingNow(others []session.Reply) error {
	for _, o := range others {
		if o.Status.Snapshots.Saving {
			return fmt.Errorf("%s %w", o.Status.Name, errSaving)
		}
	}
	return nil
}

// snapshotClock returns an error if most control planes are far ahead of this server's clock, or most
// are far behind it. This cannot hold for every control plane, so at least one can always save.
func snapshotClock(others []session.Reply) error {
	var ahead, behind int
	for _, o := range others {
		switch offset := o.Status.Time.Sub(o.Sent); {
		case offset > member.SnapshotClockTolerance:
			ahead++
		case offset < -member.SnapshotClockTolerance:
			behind++
		}
	}
	if 2*max(ahead, behind) <= len(others)+1 {
		return nil
	}
	return fmt.Errorf("this server's clock differs from most control planes by more than %d minutes, so snapshots would have wrong timestamps; fix NTP, or run timedatectl set-time",
		member.SnapshotClockTolerance/time.Minute)
}
