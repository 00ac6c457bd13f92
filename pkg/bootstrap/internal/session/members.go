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

// MemberNames returns the sorted names of the members with the given role.
func MemberNames(rows []member.Member, role member.Role) (names []string) {
	for _, m := range rows {
		if m.Role == role {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// ControlPlanes returns the members that are control planes.
func ControlPlanes(rows []member.Member) []member.Member {
	return slices.DeleteFunc(slices.Clone(rows), func(r member.Member) bool { return r.Role != member.ControlPlane })
}

// ListMembers reads the directory, locally or from a control plane. If none is available it returns no
// rows, and status falls back to the reachable servers.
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
		s.Log.Debug("cannot read the directory for status", "error", err)
	}
	return rows
}

// ErrMembersUnknown is returned when the member list cannot be read from the directory.
var ErrMembersUnknown = errors.New("cannot read the member list from the directory; see docs/runbook.md, \"The directory is unavailable\"")

// MemberStatuses returns the status of every member, as a basis for decisions: no member is omitted, and
// names and roles come from the directory. An unreachable member has a zero Time.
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

// Absences tracks how long instances have been unreachable from this server. Nothing is known about the
// time before the agent started, so durations count from then at the earliest.
type Absences struct {
	mu               sync.Mutex
	began            time.Time
	reachable        map[string]bool
	unreachableSince map[string]time.Time
}

// Observe records which peers are currently reachable.
func (a *Absences) Observe(peers []seam.Peer, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.began.IsZero() {
		a.began, a.unreachableSince = now, map[string]time.Time{}
	}
	seen := map[string]bool{}
	for _, p := range peers {
		seen[p.Inst] = true
		delete(a.unreachableSince, p.Inst)
	}
	for inst := range a.reachable {
		if !seen[inst] {
			a.unreachableSince[inst] = now
		}
	}
	a.reachable = seen
}

// Silence returns how long an instance has been unreachable, and whether it is reachable now.
func (a *Absences) Silence(inst string, now time.Time) (silent time.Duration, reachable bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	since, known := a.unreachableSince[inst]
	if !known {
		since = a.began
	}
	if a.reachable[inst] || since.IsZero() {
		return 0, a.reachable[inst]
	}
	return now.Sub(since), false
}
