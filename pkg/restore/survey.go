package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// survey is what all servers that answer see.
type survey struct {
	self     member.Record
	own      heard
	answers  []heard // own among them
	members  []member.Record
	inSight  []agent.Peer
	expected int // founding servers, as those that answer count them
}

// surveyTimeout is above what a server takes to find that etcd does not answer.
const surveyTimeout = 8 * time.Second

// survey asks the members, and whoever else is in sight. Without members to go by, answers
// count unsigned: they only say where snapshots are.
func (v *Voter) survey(ctx context.Context, n Notary, members []member.Record) (survey, error) {
	s := survey{self: v.Self, members: slices.Clone(members), inSight: v.Server.InSight(), expected: election.FromSpec(v.Spec).N}
	peers := append([]agent.Peer{{Inst: v.Self.Inst, Address: v.Self.Address}}, s.inSight...)
	for _, m := range members {
		peers = append(peers, agent.Peer{Inst: m.Inst, Address: m.Address})
	}
	slices.SortStableFunc(peers, func(a, b agent.Peer) int { return cmp.Compare(a.Inst, b.Inst) })
	peers = slices.CompactFunc(peers, func(a, b agent.Peer) bool { return a.Inst == b.Inst })
	peers = slices.DeleteFunc(peers, func(p agent.Peer) bool { return s.member(p.Inst).Removed })
	look := request{Message: election.RestoreMessage{Kind: msgLook, Ballot: election.Ballot{Run: rand.Text()}}}
	for _, h := range ask(ctx, v.call(n), n, peers, look, surveyTimeout) {
		if h.Inst == v.Self.Inst {
			s.own = h
		} else if h.err != nil || h.hw == "" && (n.Endorse(nil) != nil || len(members) > 0) {
			continue
		}
		s.answers = append(s.answers, h)
		if s.votes(h) {
			s.expected = h.Founder
		}
	}
	slices.SortFunc(s.answers, func(a, b heard) int { return cmp.Compare(a.Name, b.Name) })
	s.addPlanes()
	return s, s.own.err
}

// addPlanes adds the control planes that only others know of, or only etcd. They have no vote.
func (s *survey) addPlanes() {
	add := func(inst, name string, at netip.Addr) {
		if inst != "" && inst != s.self.Inst && s.member(inst).Inst == "" {
			s.members = append(s.members, member.Record{Inst: inst, Name: member.NameOf(inst, name), Address: at, Role: member.ControlPlane, Extra: true})
		}
	}
	for _, h := range s.answers {
		for _, p := range h.Planes {
			add(p.Inst, p.Name, p.Address)
		}
		add(h.State.Life.Inst, h.State.Life.Name, h.State.Life.Address)
		for _, e := range h.Etcd.Voters {
			if !slices.ContainsFunc(s.members, func(m member.Record) bool { return m.Address == e.Address && !m.Removed }) && e.Address != s.self.Address {
				add(member.UnknownInst(e.Name), e.Name, e.Address)
			}
		}
	}
}

func (s *survey) member(inst string) member.Record {
	if i := slices.IndexFunc(s.members, func(m member.Record) bool { return m.Inst == inst }); i >= 0 {
		return s.members[i]
	}
	return member.Record{}
}

// votes says that the directory, and the server itself, call it a founding one. A certificate
// alone is not enough: the secret of the user-data gets one.
func (s *survey) votes(h heard) bool {
	m := s.member(h.Inst)
	return h.Founder > 0 && h.hw != "" && m.HW == h.hw && !m.Extra
}

func (s *survey) voters() (n int) {
	for _, h := range s.answers {
		if s.votes(h) {
			n++
		}
	}
	return n
}

func (s *survey) hasMajority() bool { return s.voters() >= election.Majority(s.expected) }

func (s *survey) peers() (all []agent.Peer) {
	for _, h := range s.answers {
		all = append(all, h.Peer)
	}
	return all
}

// silent are those that must be without power: control planes, and, where no majority is left,
// the founding servers that could make one.
func (s *survey) silent() []member.Record {
	majority := s.hasMajority()
	all := slices.DeleteFunc(slices.Clone(s.members), func(m member.Record) bool {
		return m.Removed || m.Role != member.ControlPlane && (majority || m.Extra) || slices.ContainsFunc(s.answers, func(h heard) bool { return h.Inst == m.Inst })
	})
	slices.SortFunc(all, func(a, b member.Record) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// alive says why nothing may be restored, whatever the operator confirms. An order that names its
// source may take over from a restore that has not got etcd to run.
func (s *survey) alive(named bool) error {
	for _, h := range s.answers {
		if h.Restoring && !named && h.Inst != s.self.Inst {
			return fmt.Errorf("%s is already restoring etcd (see bootstrap status for progress); if it cannot finish, specify another source with --from", h.Name)
		}
	}
	for _, h := range s.answers {
		if h.Leader != "" {
			return fmt.Errorf("etcd has a leader (reported by %s, endpoint %s), so a restore would create a second cluster; run bootstrap status to diagnose the problem", h.Name, cluster.Visible(h.Leader))
		}
	}
	for _, m := range s.silent() {
		for _, h := range s.answers {
			if slices.Contains(h.Seen, m.Inst) || h.Inst == s.self.Inst && slices.ContainsFunc(s.inSight, func(p agent.Peer) bool { return p.Inst == m.Inst }) {
				return fmt.Errorf("the agent on %s is not responding, but the server is still reachable from %s: power off %[1]s or repair its agent, then try again in 30 seconds", m.Name, h.Name)
			}
		}
	}
	return nil
}

// replaced is the dead control plane whose place a new server takes: its own former life, or any.
func (s *survey) replaced() (member.Record, error) {
	if s.member(s.self.Inst).Inst != "" || s.own.Node {
		return member.Record{}, nil
	}
	dead := slices.DeleteFunc(s.silent(), func(m member.Record) bool { return m.Role != member.ControlPlane })
	for _, m := range s.members {
		if m.Removed || m.Name != s.self.Name {
			continue
		}
		if !slices.Contains(dead, m) {
			return m, fmt.Errorf("the cluster already has a %s node named %s: change this server's hostname", m.Role, m.Name)
		}
		return m, nil
	}
	i := slices.IndexFunc(dead, func(m member.Record) bool { return m.HW == s.self.HW || m.Address == s.self.Address })
	return append(dead, member.Record{})[max(i, 0)], nil
}
