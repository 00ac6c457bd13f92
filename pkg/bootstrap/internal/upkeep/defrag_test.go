package upkeep

import (
	"context"
	"net/netip"
	"testing"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// oneDatabase is an etcd member that answers with a fixed status.
type oneDatabase struct {
	seam.EtcdData
	status member.EtcdStatus
}

func (o *oneDatabase) Ask(context.Context, ...netip.Addr) []member.EtcdStatus {
	return []member.EtcdStatus{o.status}
}

func TestDefragSpace(t *testing.T) {
	db := &oneDatabase{status: member.EtcdStatus{Size: 2 << 30, SizeInUse: 800 << 20}}
	d := &defrag{Session: &session.Session{}, etcd: db}
	for range 2 { // a member that misses an answer needs no less
		if s := d.impact(t.Context()).space; s.Path != layout.EtcdData || s.Bytes != 900<<20 {
			t.Errorf("got %d MiB in %s", s.Bytes>>20, s.Path)
		}
		db.status = member.EtcdStatus{}
	}
}

func TestDefragWanted(t *testing.T) {
	for _, c := range []struct {
		name           string
		inUse          int64 // MiB of 2048
		voters, planes int
		full, want     bool
	}{
		{"three members", 1024, 3, 3, false, true},
		{"little to free", 1600, 3, 3, false, false},
		{"NOSPACE", 1024, 3, 3, true, false},
		{"two of three", 10, 2, 3, false, false},
		{"one of three", 10, 1, 3, false, false},
		{"a learner, which lists no voters", 10, 0, 3, false, false},
		{"the only one, quickly", 64, 1, 1, false, true},
		{"the only one, for long", 65, 1, 1, false, false},
	} {
		s := member.EtcdStatus{Size: 2048 << 20, SizeInUse: c.inUse << 20, Full: c.full, Voters: make([]member.EtcdVoter, c.voters)}
		if got := defragWanted(s, c.planes); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}
