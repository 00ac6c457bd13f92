package turns

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// noticeWithin is how long the other servers may take to see a revision and join the queue.
const noticeWithin = 30 * time.Second

// hostTurn decides whether a server may try a revision's host settings. One worker goes first, because
// least depends on it, then the control planes, then the other workers.
//
// The trial takes no server out of service, and the revision may be what repairs the cluster. So a server
// that is broken, or stuck in another task or revision, delays it at most for SkipAfter.
func (r Request) hostTurn(servers []Server) agent.TurnReply {
	others := slices.DeleteFunc(slices.Clone(servers), func(p Server) bool { return p.Inst == r.Self.Inst })
	proven := slices.ContainsFunc(others, func(p Server) bool { return p.Ready && r.passedOnWorker(&p) })
	slots := 1
	if proven && !r.Self.ControlPlane && !r.NoLedger {
		slots = max(1, r.MaxUnavailable)
	}
	var busy, queued tally
	var absent *Server
	taken := 0
	for i := range others {
		p, takes := &others[i], 1
		if p.ControlPlane || p.turn() != "" && p.turn() != member.TaskHost {
			takes = slots
		}
		switch {
		case p.rolledBackHost(r.Revision):
			return halted(p)
		case p.occupiesHostTurn(r.Revision):
			// All tasks settle simultaneous claims by the same order, or two servers could wait for each other.
			if busy.add(p, takes); Order(*p, r.Self) < 0 || p.Hold.Task != "" || p.Upkeep.State == member.UpkeepRunning {
				taken += takes
			}
		case p.For < SkipAfter && (p.Unreachable && r.NoLedger || p.ControlPlane && r.Self.ControlPlane && r.Self.Ready && (p.Unreachable || !p.Ready)):
			absent = p // etcd might lose its quorum, or p might be cut off by its own trial
		case p.For < SkipAfter && r.Self.Ready && !proven && r.passedOnWorker(p):
			absent = p // it has yet to come back with the whole revision
		case hostOrder(p, &r.Self, proven) < 0 && !r.Claimed && r.queuesForHost(p):
			queued.add(p, takes)
		}
	}
	// It keeps its turn across a restart, or another server would try settings that may have broken it.
	holds := r.Self.Hold.Task == member.TaskHost && r.Self.Hold.Revision == r.Revision && !r.Self.Hold.RolledBack
	switch {
	case absent != nil:
		return agent.TurnReply{Why: fmt.Sprintf("waiting for %s to be ready, for at most %s", absent.Name, SkipAfter), Yield: !holds}
	case holds:
		return agent.TurnReply{Granted: true}
	case busy.count >= slots:
		return agent.TurnReply{Why: describeHolders(busy), Yield: taken >= slots, Ahead: queued.count / slots}
	case busy.count+queued.count >= slots:
		return agent.TurnReply{Why: "waiting for " + queued.first.Name + ", which is ahead in the queue", Yield: true, Ahead: queued.count / slots}
	}
	return agent.TurnReply{Granted: true}
}

func (r Request) passedOnWorker(p *Server) bool {
	return !p.ControlPlane && p.Spec.Tried >= r.Revision
}

// hostOrder puts a broken control plane before the others, whose trials would endanger etcd's quorum,
// and a broken worker after the others, because its trial proves little.
func hostOrder(a, b *Server, proven bool) int {
	rank := func(s *Server) int {
		switch {
		case s.ControlPlane && !s.Ready:
			return 1
		case s.ControlPlane:
			return 2
		case s.Ready && !proven:
			return 0
		}
		return 3
	}
	return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Name, b.Name))
}

// queuesForHost reports whether a server waits to try the requested revision, or may be about to.
func (r Request) queuesForHost(p *Server) bool {
	if p.Unreachable || !p.Spec.Tries || p.Spec.Revision >= r.Revision {
		return false
	}
	if p.Upkeep.Revision == r.Revision {
		return !p.Upkeep.Deferred
	}
	return r.Self.Upkeep.Revision != r.Revision || r.Self.For < noticeWithin
}

func (s *Server) rolledBackHost(revision uint64) bool {
	return s.Upkeep.State == member.UpkeepRolledBack && s.Upkeep.Revision == revision || s.Hold.RolledBack && s.Hold.Revision == revision
}

// occupiesHostTurn is false for a server that only waits within the turn of another task, and for one that
// was lost in the trial of an earlier revision.
func (s *Server) occupiesHostTurn(revision uint64) bool {
	task := s.turn()
	if task == member.TaskHost || s.Hold.Task == member.TaskHost && !s.Hold.RolledBack && s.Hold.Revision > s.Spec.Revision {
		lost := s.For >= SkipAfter && max(s.Hold.Revision, s.Upkeep.Revision) < revision
		return !lost && (s.Claim() == member.TaskHost || s.Hold.Revision > s.Spec.Revision)
	}
	return task != "" && !s.Upkeep.Stalled && (s.For < SkipAfter || !s.Unreachable && task != member.TaskAgent)
}
