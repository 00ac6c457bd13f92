package doctor

import (
	"context"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func TestSnapshotCheck(t *testing.T) {
	saved := func(days int) member.Status {
		return member.Status{Member: member.Member{Name: "cp1"}, Time: time.Now(),
			Snapshots: member.SnapshotStatus{Newest: member.Snapshot{Time: time.Now().AddDate(0, 0, days), Recipients: 1}}}
	}
	check := func(servers ...member.Status) member.Check {
		s := Server{Role: member.ControlPlane, Agent: func(context.Context) (Told, error) { return Told{Servers: servers}, nil }}
		return s.snapshot(t.Context())
	}
	want(t, check(saved(-3), saved(365)), member.CheckWarn, "in the last two days")
	recent := saved(0)
	want(t, check(recent, saved(365)), member.CheckOK, "0s old")
	recent.Snapshots.UploadFailingSince = time.Now()
	want(t, check(recent), member.CheckWarn, "uploads to S3 are failing on cp1")
}
