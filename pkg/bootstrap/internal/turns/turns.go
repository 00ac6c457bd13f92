// Package turns decides when a server may be taken out of service for upkeep: whose turn it is
// (Decide), and whether the step is safe on that server (Safety). It does no I/O.
//
// A server claims a turn in its status, and begins only if a survey of all members that started
// after the claim shows no conflict. Of two servers that claim at once, at least one therefore sees
// the other. Agents of 6396cf5 follow the same rule, so they take turns beside later ones.
package turns

import (
	"cmp"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// SkipAfter is how long a worker must be unreachable before an upgrade stops waiting for it.
	// A reboot is shorter.
	SkipAfter = 10 * time.Minute
	// YieldAfter is how long a failure must last before a claimed turn is given back, so that one
	// slow answer does not undo a drain.
	YieldAfter = time.Minute
)

// Server is a member as the surveys saw it. A server that did not answer the last survey keeps
// the values of its last answer.
type Server struct {
	Inst, Name   string
	ControlPlane bool
	Unreachable  bool // in the last survey
	Ready        bool
	Upkeep       member.UpkeepStatus
	Agent        member.AgentStatus
	Hold         Hold          // zero unless the ledger lists it
	For          time.Duration // how long it has been in this condition
}

// Seen returns the server after another survey, which came elapsed after the previous one.
// A status without a time is that of a server that did not answer.
func (s Server) Seen(st member.Status, elapsed time.Duration) Server {
	was := s
	s.Inst, s.Name, s.ControlPlane = st.Inst, st.Name, st.Role == member.ControlPlane
	if s.Unreachable = st.Time.IsZero(); !s.Unreachable {
		s.Ready, s.Upkeep, s.Agent = st.Phase == member.Ready, st.Upkeep, st.Agent
	}
	if s.For += elapsed; was.Inst == "" || s.condition() != was.condition() {
		s.For = 0
	}
	return s
}

// condition is everything that can make a server an obstacle.
func (s *Server) condition() any {
	type condition struct {
		unreachable, ready, fetching, agentWaits bool
		kubelet, ordered                         string
	}
	return condition{s.Unreachable, s.Ready, s.Upkeep.State == member.UpkeepFetching, s.agentWaits(), s.Upkeep.Kubelet, s.Upkeep.Ordered}
}

func (s *Server) agentWaits() bool { return s.Agent.State == member.AgentWaits && !s.Agent.Deferred }

// Hold is an entry in the ledger of turns, which remembers servers that stop answering.
type Hold struct {
	Node       string      `json:"node"`
	Task       member.Task `json:"task"`
	Since      time.Time   `json:"since"`
	RolledBack bool        `json:"rolledBack,omitempty"`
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

// Claim is the task for which the server's own status claims a turn, "" if none.
func (s *Server) Claim() member.Task {
	switch {
	case s.Upkeep.State == member.UpkeepNext, s.Upkeep.State == member.UpkeepRunning:
		return s.Upkeep.Task
	case s.Agent.State == member.AgentFetches, s.Agent.State == member.AgentNext, s.Agent.State == member.AgentTrial:
		return member.TaskAgent
	}
	return ""
}

// turn is the task for which the server has a turn, by its status or by the ledger.
func (s *Server) turn() member.Task {
	if s.rolledBack() {
		return s.Claim()
	}
	return cmp.Or(s.Claim(), s.Hold.Task)
}

func (s *Server) rolledBack() bool {
	return s.Upkeep.State == member.UpkeepRolledBack || s.Hold.RolledBack
}

// Released says that the server has shown that it no longer has the turn that the ledger lists. An
// agent that has just started reports no versions, and has not read its turn from disk yet.
func (s *Server) Released() bool {
	started := s.Upkeep.Kubelet != "" || s.Hold.Task == member.TaskAgent && s.Agent.SHA256 != ""
	return !s.Unreachable && started && s.Claim() == "" && s.Upkeep.State != member.UpkeepRolledBack
}

// Request is a server's question whether it may do a task.
type Request struct {
	Self    Server
	Task    member.Task
	Ordered string // the version of an upgrade
	Claimed bool
	// MaxUnavailable is how many workers may be upgraded or rebooted at once.
	MaxUnavailable int
	// NoLedger says that claims are known from the servers' statuses only.
	NoLedger bool
}

// Tolerated is how many workers may be unavailable, outside their turns, before upkeep stops.
func Tolerated(workers int) int { return max(workers/10, min(3, workers/4)) }

// Decide answers a request. servers are all members in Order, and may include the one that asks.
func Decide(r Request, servers []Server) agent.TurnReply {
	if own := r.Self.turn(); r.Task == member.TaskAgent && own != "" && own != r.Task {
		return agent.TurnReply{Why: fmt.Sprintf("its %s is finished first", own), Yield: true}
	}
	slots := 1
	if !r.Self.ControlPlane && !r.NoLedger && (r.Task == member.TaskUpgrade || r.Task == member.TaskReboot) {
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
		case p.rolledBack() && r.Task != member.TaskAgent: // a newer agent may be the remedy
			return agent.TurnReply{Why: p.Name + " rolled an upgrade back, so no other server begins; see its line in bootstrap status", Yield: true, Halted: true}
		case p.Unreachable && p.For >= SkipAfter && !p.ControlPlane && (r.Task == member.TaskAgent || r.Task == member.TaskDefrag):
			continue // these tasks move no pods, so a lost worker does not matter to them
		case task != "":
			takes := 1
			if p.ControlPlane || task != r.Task {
				takes = slots
			}
			// Only a later server that answers and has not begun will yield.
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
		v.Why = holding(busy)
	case blocked.count > 0:
		v.Why = r.hindrance(blocked.first)
	case tooMany && unavailable.count == 1:
		v.Why = r.hindrance(unavailable.first)
	case tooMany:
		v.Why = fmt.Sprintf("%d of %d workers are unavailable, and upkeep tolerates %d: %s", unavailable.count, workers, Tolerated(workers), r.hindrance(unavailable.first))
	case busy.count+queued.count >= slots:
		v.Why = queued.first.Name + " comes first"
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
	// An unreachable server is the one that an operator has to look at.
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
	case p.Upkeep.Task != r.Task:
		return 0
	case p.ControlPlane && !r.Self.ControlPlane && r.Task == member.TaskUpgrade:
		return slots
	case p.Upkeep.Deferred, r.Claimed && r.Self.Hold.Task != "":
		return 0
	case p.ControlPlane:
		return slots
	}
	return 1
}

// obstacle is what a server without a turn means for a request.
type obstacle int

const (
	none    obstacle = iota
	ignored          // it is skipped
	counts           // it is skipped, unless more than Tolerated are
	blocks
)

func (r Request) obstacle(p *Server) obstacle {
	long := p.For >= SkipAfter
	switch {
	case r.Task == member.TaskAgent:
		return ignored // agent upgrades have their own order, and must work in a degraded cluster
	case r.Task == member.TaskDefrag && !p.ControlPlane:
		return ignored // no pod moves, and etcd must not fill up because of a worker
	case p.ControlPlane && (p.Unreachable || !p.Ready):
		return blocks
	case p.Unreachable && !long && (r.NoLedger || !p.Upkeep.Coordinated):
		return blocks // it may have claimed a turn that the ledger does not list
	case p.Unreachable && long && r.Task == member.TaskUpgrade:
		return ignored
	case p.Unreachable, !p.Ready:
		return counts
	case p.agentWaits(), p.Upkeep.Kubelet == "":
		return blocks
	case r.Task != member.TaskUpgrade, p.Upkeep.Ordered == r.Ordered && p.Upkeep.State != member.UpkeepFetching:
		return none
	case long && !p.ControlPlane:
		return counts
	}
	return blocks
}

// hindrance says why a server is an obstacle.
func (r Request) hindrance(p *Server) string {
	switch {
	case p.Unreachable && !p.ControlPlane && r.Task == member.TaskUpgrade:
		return fmt.Sprintf("%s does not answer, and is skipped after %s", p.Name, SkipAfter)
	case p.Unreachable:
		return fmt.Sprintf("%s does not answer; power it on, or remove it with bootstrap replace %[1]s", p.Name)
	case !p.Ready:
		return p.Name + " is not ready"
	case p.agentWaits():
		return "the agent of " + p.Name + " is upgraded first"
	case p.Upkeep.Kubelet == "":
		return "the agent of " + p.Name + " takes no part in upkeep yet; if it is of an earlier release, pin a newer one"
	}
	return fmt.Sprintf("%s has not fetched %s yet", p.Name, r.Ordered)
}

// holding names the servers that have the turn.
func holding(busy tally) string {
	p := busy.first
	task := p.turn()
	switch {
	case p.Unreachable && p.For >= YieldAfter:
		return fmt.Sprintf("%s had the turn, and has not answered for %s; if it does not come back, look at its console", p.Name, p.For.Round(time.Second))
	case busy.servers > 1:
		return fmt.Sprintf("%s has the turn, for its %s, with %d more servers", p.Name, task, busy.servers-1)
	}
	return fmt.Sprintf("%s has the turn, for its %s", p.Name, task)
}
