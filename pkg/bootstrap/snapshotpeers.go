package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

var errSaving = errors.New("is saving etcd")

// askControlPlanes returns the answers of the other control planes that answer.
func (k *snapshotKeeper) askControlPlanes(ctx context.Context, rows []member.Member) []answer {
	var peers []Peer
	for _, m := range controlPlanes(rows) {
		if m.Inst != k.self.Inst {
			peers = append(peers, Peer{Inst: m.Inst, Address: m.Address})
		}
	}
	return slices.DeleteFunc(k.askEvery(ctx, peers), func(a answer) bool { return a.err != nil })
}

// savingNow wraps errSaving if another control plane is saving a snapshot.
func savingNow(others []answer) error {
	for _, o := range others {
		if o.status.Snapshots.Saving {
			return fmt.Errorf("%s %w", o.status.Name, errSaving)
		}
	}
	return nil
}

// snapshotClock is an error if most control planes are far ahead of this one's clock, or most
// are far behind it. That is never true of all of them, so one always saves.
func snapshotClock(others []answer) error {
	var ahead, behind int
	for _, o := range others {
		switch offset := o.status.Time.Sub(o.asked); {
		case offset > member.SnapshotClockTolerance:
			ahead++
		case offset < -member.SnapshotClockTolerance:
			behind++
		}
	}
	if 2*max(ahead, behind) <= len(others)+1 {
		return nil
	}
	return fmt.Errorf("this server's clock differs from most control planes by more than %d minutes, which misdates snapshots; fix NTP, or run timedatectl set-time",
		member.SnapshotClockTolerance/time.Minute)
}
