package turns

import (
	"cmp"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// SkipAfter is how long a worker must be unreachable before an upgrade stops waiting for it. A reboot
	// takes less time.
	SkipAfter = 10 * time.Minute
	// YieldAfter is how long a failure must last before a claimed turn is released, so that one slow
	// response does not undo a drain.
	YieldAfter = time.Minute
	// BrokenAfter is how long a server must be not ready before a rollout stops waiting for it to recover,
	// because the rollout may be the repair.
	BrokenAfter = 2 * time.Minute
)

// Server is a member as observed by the surveys. A server that did not respond to the last survey keeps
// the values from its last response.
type Server struct {
	Inst, Name   string
	ControlPlane bool
	Unreachable  bool // in the last survey
	Ready        bool
	Spec         member.SpecStatus
	Upkeep       member.UpkeepStatus
	Agent        member.AgentStatus
	Hold         Hold          // zero unless the ledger lists it
	For          time.Duration // how long it has been in this condition
}

// Seen returns the server updated by a survey that ran elapsed after the previous one. A status with a
// zero Time means that the server did not respond.
func (s Server) Seen(st member.Status, elapsed time.Duration) Server {
	was := s
	s.Inst, s.Name, s.ControlPlane = st.Inst, st.Name, st.Role == member.ControlPlane
	if s.Unreachable = st.Time.IsZero(); !s.Unreachable {
		s.Ready, s.Upkeep, s.Agent, s.Spec = st.Phase == member.Ready, st.Upkeep, st.Agent, st.Spec
	}
	if s.For += elapsed; was.Inst == "" || s.condition() != was.condition() {
		s.For = 0
	}
	return s
}

// condition returns everything that can make a server an obstacle, as a comparable value.
func (s *Server) condition() any {
	type condition struct {
		unreachable, ready, fetching, agentWaits bool
		kubelet, ordered                         string
		trial                                    uint64
		agentTurn                                bool
	}
	return condition{s.Unreachable, s.Ready, s.Upkeep.State == member.UpkeepFetching, s.agentWaits(), s.Upkeep.Kubelet, s.Upkeep.Ordered, s.Upkeep.Revision, s.Agent.State == member.AgentTrial}
}

func (s *Server) agentWaits() bool { return s.Agent.State == member.AgentWaits && !s.Agent.Deferred }

func (s *Server) hostWaits() bool { return s.Upkeep.Task == member.TaskHost && !s.Upkeep.Deferred }

// Hold is an entry in the ledger, which preserves a turn if its holder becomes unreachable.
type Hold struct {
	Node       string      `json:"node"`
	Task       member.Task `json:"task"`
	Since      time.Time   `json:"since"`
	RolledBack bool        `json:"rolledBack,omitempty"`
	Revision   uint64      `json:"revision,omitempty"` // of a host configuration
}

// Order puts control planes first, because no kubelet may be newer than an API server.
func Order(a, b Server) int {
	if a.ControlPlane != b.ControlPlane {
		if a.ControlPlane {
			return -1
		}
		return 1
	}
	return cmp.Compare(a.Name, b.Name)
}

// Claim returns the task for which the server's own status claims a turn, or "" if there is none.
func (s *Server) Claim() member.Task {
	switch {
	case s.Upkeep.State == member.UpkeepNext, s.Upkeep.State == member.UpkeepRunning:
		return s.Upkeep.Task
	case s.Agent.State == member.AgentFetches, s.Agent.State == member.AgentNext, s.Agent.State == member.AgentTrial:
		return member.TaskAgent
	}
	return ""
}

// turn returns the task for which the server holds a turn, according to its status or the ledger.
func (s *Server) turn() member.Task {
	if s.rolledBack() {
		return s.Claim()
	}
	return cmp.Or(s.Claim(), s.Hold.Task)
}

// IsUpgrading reports whether the server may be in the middle of a Kubernetes upgrade.
func (s *Server) IsUpgrading() bool { return s.turn() == member.TaskUpgrade }

func (s *Server) rolledBack() bool {
	return s.Upkeep.State == member.UpkeepRolledBack || s.Hold.RolledBack && (s.Unreachable || s.Claim() == "")
}

// halted is the reply while a server's rollback stops upkeep.
func halted(p *Server) agent.TurnReply {
	change := cmp.Or(p.Upkeep.Task.Traits().Rollout, p.Hold.Task.Traits().Rollout, "an upgrade")
	return agent.TurnReply{Why: p.Name + " rolled back " + change + ", so upkeep is halted on all other servers (see bootstrap status)", Yield: true, Halted: true}
}

// broken reports whether a server responds, but has not been ready for a while.
func (s *Server) broken() bool { return !s.Unreachable && !s.Ready && s.For >= BrokenAfter }

// Released reports whether the server has confirmed that it no longer holds the turn in the ledger. An
// agent that has just started reports no versions, and has not read its turn from disk yet.
func (s *Server) Released() bool {
	started := s.Upkeep.Kubelet != "" || s.Hold.Task == member.TaskAgent && s.Agent.SHA256 != ""
	return !s.Unreachable && started && s.Claim() == "" && s.Upkeep.State != member.UpkeepRolledBack
}

// Request is a server's request for a turn.
type Request struct {
	Self     Server
	Task     member.Task
	Ordered  string // the target version of an upgrade, or the sha256 of an agent
	Revision uint64 // the target of a host configuration
	Claimed  bool
	// MaxUnavailable is how many workers may be upgraded or rebooted at once.
	MaxUnavailable int
	// NoLedger is true if claims are known only from the servers' statuses.
	NoLedger bool
}

// Tolerated returns how many workers may be unavailable, outside their turns, before upkeep stops.
func Tolerated(workers int) int { return max(workers/10, min(3, workers/4)) }

// Decide answers a request for any task, from the spec revision and from what each server runs. servers
// lists all members, sorted by Order, and may include the requester.
//
// A server claims a turn in its status, and begins only if a survey of all members that started after the
// claim shows no conflict. If two servers claim at the same time, at least one therefore sees the other.
// Agents of 6396cf5 follow the same rule, so they can take turns alongside later ones.
func Decide(r Request, servers []Server) (v agent.TurnReply) {
	switch r.Task {
	case member.TaskHost:
		v = r.hostTurn(servers)
	case member.TaskAgent:
		if v = agentQueue(r.Self, r.Ordered, servers); v.Granted {
			v = r.disruptiveTurn(servers)
		}
	default:
		v = r.disruptiveTurn(servers)
	}
	if why := r.precondition(servers); why != "" && v.Granted {
		return agent.TurnReply{Why: why, Yield: true}
	}
	if v.Halted { // nothing changes until an operator acts
		v.Ahead = len(servers)
	}
	return v
}

// repairs reports whether the requester is broken, so that its task may be the repair. Other servers that are
// not ready then do not hold it up. Its safety check still protects etcd's quorum.
func (r Request) repairs() bool {
	return r.Task.IsRollout() && !r.Self.Ready && r.Self.For >= YieldAfter
}

// disruptiveTurn decides whether a server may go out of service.
func (r Request) disruptiveTurn(servers []Server) agent.TurnReply {
	if own := r.Self.turn(); r.Task == member.TaskAgent && own != "" && own != r.Task {
		return agent.TurnReply{Why: fmt.Sprintf("waiting for this server's %s to finish", own), Yield: true}
	}
	slots := 1
	if !r.Self.ControlPlane && !r.NoLedger && r.Task.Traits().Parallel {
		slots = max(1, r.MaxUnavailable)
	}
	var busy, queued, blocked, unavailable tally
	var taken, workers, waiting int
	for i := range servers {
		p := &servers[i]
		if !p.ControlPlane {
			workers++
		}
		if p.Inst == r.Self.Inst {
			continue
		}
		before := Order(*p, r.Self) < 0
		// Without a turn, a server that could not use its last one lets the others go first.
		passes := r.Self.Upkeep.Deferred && !r.Claimed && p.Upkeep.Coordinated && p.ControlPlane == r.Self.ControlPlane
		if (before || passes) && p.Upkeep.Task == r.Task && !p.Upkeep.Deferred {
			waiting++
		}
		switch task := p.turn(); {
		// A newer agent may be the remedy. A rollback on a broken worker says nothing about the change.
		case p.rolledBack() && r.Task != member.TaskAgent && (p.ControlPlane || !p.broken()):
			return halted(p)
		case p.Unreachable && p.For >= SkipAfter && !p.ControlPlane && !r.Task.Traits().MovesPods:
			continue
		case task != "":
			takes := 1
			if p.ControlPlane || task != r.Task {
				takes = slots
			}
			// Only a later server that is reachable and has not begun will yield.
			if busy.add(p, takes); before || p.Unreachable || p.Upkeep.State == member.UpkeepRunning {
				taken += takes
			}
			continue
		}
		switch r.obstacle(p) {
		case blocks:
			blocked.add(p, 1)
		case counts:
			unavailable.add(p, 1)
		case none:
			if takes := r.precedes(p, slots); (before || passes) && takes > 0 {
				queued.add(p, takes)
			}
		}
	}
	tooMany := unavailable.count > Tolerated(workers)
	v := agent.TurnReply{Ahead: waiting / slots}
	v.Yield = taken+queued.count >= slots || blocked.lasting > 0 || unavailable.lasting > Tolerated(workers)
	switch {
	case busy.count >= slots:
		v.Why = describeHolders(busy)
	case blocked.count > 0:
		v.Why = r.describeObstacle(blocked.first)
	case tooMany && unavailable.count == 1:
		v.Why = r.describeObstacle(unavailable.first)
	case tooMany:
		v.Why = fmt.Sprintf("%d of %d workers are unavailable (upkeep tolerates %d): %s", unavailable.count, workers, Tolerated(workers), r.describeObstacle(unavailable.first))
	case busy.count+queued.count >= slots:
		v.Why = "waiting for " + queued.first.Name + ", which is ahead in the queue"
	default:
		v.Granted = true
	}
	return v
}

// tally counts servers of one kind.
type tally struct {
	first                   *Server
	count, servers, lasting int
}

func (t *tally) add(p *Server, weight int) {
	// Prefer an unreachable server, because it needs an operator's attention.
	if t.first == nil || p.Unreachable && p.For >= SkipAfter && !t.first.Unreachable {
		t.first = p
	}
	t.count, t.servers = t.count+weight, t.servers+1
	if p.For >= YieldAfter {
		t.lasting++
	}
}

// precedes returns how many slots are reserved for an earlier server that waits.
func (r Request) precedes(p *Server, slots int) int {
	switch {
	case r.repairs() && p.Ready: // it may be waiting for the requester
		return 0
	case p.Upkeep.Task != r.Task, r.Task == member.TaskRuntime && p.Upkeep.Deferred: // runtime versions need no order
		return 0
	case p.ControlPlane && !r.Self.ControlPlane && r.Task.IsRollout():
		return slots
	case p.Upkeep.Deferred, r.Claimed && r.Self.Hold.Task != "":
		return 0
	case p.ControlPlane:
		return slots
	}
	return 1
}

// obstacle classifies how a server without a turn affects a request.
type obstacle int

const (
	none    obstacle = iota
	ignored          // the server is skipped
	counts           // the server is skipped, unless the count exceeds Tolerated
	blocks
)

func (r Request) obstacle(p *Server) obstacle {
	long := p.For >= SkipAfter
	switch {
	case r.Task == member.TaskAgent:
		return ignored // agent upgrades have their own order, and must work in a degraded cluster
	case !p.ControlPlane && !r.Task.Traits().MovesPods:
		return ignored
	case r.repairs() && !p.Unreachable && !p.Ready && p.ControlPlane == r.Self.ControlPlane:
		return ignored
	case p.ControlPlane && (p.Unreachable || !p.Ready):
		return blocks
	case p.Unreachable && !long && (r.NoLedger || !p.Upkeep.Coordinated):
		return blocks // it may have claimed a turn that the ledger does not list
	case p.Unreachable && long && r.Task.IsRollout():
		return ignored
	case p.Unreachable, !p.Ready:
		return counts
	case p.agentWaits(), p.hostWaits(), p.Upkeep.Kubelet == "", r.otherRevision(p), r.upgradesFirst(p):
		return blocks
	case r.Task != member.TaskUpgrade, p.Upkeep.Ordered == r.Ordered && p.Upkeep.State != member.UpkeepFetching:
		return none
	case long && !p.ControlPlane:
		return counts
	}
	return blocks
}

// otherRevision reports whether a control plane has another spec than the requester. Its status then
// says nothing about the requester's change: it may not have tried it yet, or have rolled it back.
func (r Request) otherRevision(p *Server) bool {
	return p.ControlPlane && p.Spec.Revision != r.Self.Spec.Revision && r.Task.IsRollout()
}

// upgradesFirst reports whether a reconfiguration must wait for a server's upgrade. The configuration may
// need the new version, and kubeadm would install published kubelet settings without their trial.
func (r Request) upgradesFirst(p *Server) bool {
	return r.Task == member.TaskConfigure && !p.Upkeep.Deferred && (p.ControlPlane || p.Upkeep.State != member.UpkeepFetching) &&
		(p.awaitsUpgrade() || p.Upkeep.Task == member.TaskUpgrade || p.Upkeep.Task == member.TaskRuntime)
}

// describeObstacle explains why a server is an obstacle.
func (r Request) describeObstacle(p *Server) string {
	switch {
	case p.Unreachable && !p.ControlPlane && r.Task.IsRollout():
		return fmt.Sprintf("%s is unreachable and will be skipped after %s", p.Name, SkipAfter)
	case p.Unreachable:
		return fmt.Sprintf("%s is unreachable; power it on, or remove it with bootstrap replace %[1]s", p.Name)
	case !p.Ready:
		return p.Name + " is not ready"
	case p.agentWaits():
		return "waiting for the agent upgrade on " + p.Name
	case p.Upkeep.Kubelet == "":
		return "the agent on " + p.Name + " is not participating in upkeep yet; if it is from an earlier release, pin a newer agent"
	case p.hostWaits():
		return "waiting for the host configuration on " + p.Name
	case r.otherRevision(p):
		return fmt.Sprintf("%s is on spec revision %d, and this server is on revision %d", p.Name, p.Spec.Revision, r.Self.Spec.Revision)
	case r.upgradesFirst(p):
		return fmt.Sprintf("waiting for the %s on %s", cmp.Or(p.Upkeep.Task, member.TaskUpgrade), p.Name)
	}
	return fmt.Sprintf("%s has not downloaded %s yet", p.Name, r.Ordered)
}

// describeHolders names the servers that hold the turn.
func describeHolders(busy tally) string {
	p := busy.first
	task := p.turn()
	switch {
	case p.Unreachable && p.For >= YieldAfter:
		return fmt.Sprintf("%s holds the upkeep turn but has been unreachable for %s; if it does not come back, check its console", p.Name, p.For.Round(time.Second))
	case busy.servers > 1:
		return fmt.Sprintf("waiting for %s and %d more (%s in progress)", p.Name, busy.servers-1, task)
	}
	return fmt.Sprintf("waiting for %s (%s in progress)", p.Name, task)
}
