package session

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/member"
)

func MemberNames(rows []member.Member, role member.Role) (names []string) {
	for _, m := range rows {
		if m.Role == role {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

func ControlPlanes(rows []member.Member) []member.Member {
	return slices.DeleteFunc(slices.Clone(rows), func(r member.Member) bool { return r.Role != member.ControlPlane })
}

// ListMembers reads the directory, here or at a control plane; without one there
// are no rows, and status shows those in sight.
func (s *Session) ListMembers(ctx context.Context) []member.Member {
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	if rows, err := s.Directory.Members(ctx); err == nil {
		return rows
	}
	if !s.Fabric.Trust.Enrolled() {
		return nil
	}
	d := s.Fence.Decree()
	var rows []member.Member
	err := s.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		rows, err = s.Fabric.Calls.Members(ctx, p)
		return err
	})
	if err != nil {
		s.Log.Debug("reading the directory for status", "error", err)
	}
	return rows
}

var ErrMembersUnknown = errors.New("the directory does not say who the members are; docs/runbook.md, \"The directory does not answer\"")

// MemberStatuses is the status of every member, to decide by: none is left out, and name and role
// are the directory's. One that does not answer has no time.
func (s *Session) MemberStatuses(ctx context.Context) ([]member.Status, error) {
	rows := slices.DeleteFunc(s.ListMembers(ctx), func(m member.Member) bool { return !m.HasAgent() })
	if len(rows) == 0 {
		return nil, ErrMembersUnknown
	}
	var peers []seam.Peer
	for _, m := range rows {
		peers = append(peers, seam.Peer{Inst: m.Inst, Address: m.Address})
	}
	all := make([]member.Status, len(rows))
	for i, one := range s.Query(ctx, peers) {
		if one.Err == nil {
			all[i] = one.Status
		}
		all[i].Inst, all[i].Name, all[i].Role = rows[i].Inst, rows[i].Name, rows[i].Role
	}
	return all, nil
}

// absences says since when instances are out of sight, as seen from here. What was
// before the agent started it does not know, so it counts from there.
type absences struct {
	mu      sync.Mutex
	began   time.Time
	inSight map[string]bool
	gone    map[string]time.Time
}

// Observe takes who is in sight now.
func (x *absences) Observe(peers []seam.Peer, now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.began.IsZero() {
		x.began, x.gone = now, map[string]time.Time{}
	}
	seen := map[string]bool{}
	for _, p := range peers {
		seen[p.Inst] = true
		delete(x.gone, p.Inst)
	}
	for inst := range x.inSight {
		if !seen[inst] {
			x.gone[inst] = now
		}
	}
	x.inSight = seen
}

// Silence is how long an instance is out of sight, and whether it is in sight.
func (x *absences) Silence(inst string, now time.Time) (silent time.Duration, inSight bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	since, known := x.gone[inst]
	if !known {
		since = x.began
	}
	if x.inSight[inst] || since.IsZero() {
		return 0, x.inSight[inst]
	}
	return now.Sub(since), false
}
