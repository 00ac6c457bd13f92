package turns

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// Timing of the rolling agent upgrade.
const (
	// agentSkipAfter is how long a server must be unreachable before the others continue without it. It is
	// upgraded when it returns. A reboot takes less time.
	agentSkipAfter = SkipAfter
	// AgentClaim is how long a server advertises that it is next before it begins. That gives every other
	// server time to see the claim, including one that considered it unreachable.
	AgentClaim = 10 * time.Second
)

// AgentPeer is a server as seen by a peer that wants to upgrade its own agent.
type AgentPeer struct {
	Inst, Name string
	Role       member.Role
	Answers    bool
	Silent     time.Duration // how long it has been unreachable
	Ready      bool
	Agent      member.AgentStatus
}

// AgentStep is a server's next action in an agent upgrade.
type AgentStep string

// Agent upgrade steps.
const (
	agentKeep  AgentStep = "keep"  // the pinned agent is running, or none is pinned
	agentHold  AgentStep = "hold"  // the pinned agent was rolled back on this or another server
	agentWait  AgentStep = "wait"  // another server is first
	AgentFirst AgentStep = "first" // this server may upgrade now
)

// AgentTurn decides whether a server may upgrade to the pinned agent, and gives the reason if not. Servers
// upgrade in a fixed order, workers first because least depends on them. Each waits until all earlier
// servers run the pinned agent and are Ready. This upgrades one server at a time without a lock that the
// new agent would have to release, and the first failure halts the rollout.
//
// ahead is the number of earlier servers that have not finished.
func AgentTurn(self AgentPeer, pinned string, others []AgentPeer) (step AgentStep, why string, ahead int) {
	switch {
	case pinned == "" || self.Agent.SHA256 == pinned:
		return agentKeep, "", 0
	case self.Agent.State == member.AgentReturned && self.Agent.Pinned == pinned:
		return agentHold, self.Agent.Detail, 0
	}
	for _, p := range others {
		if p.Answers && p.Agent.State == member.AgentReturned && p.Agent.Pinned == pinned {
			return agentHold, fmt.Sprintf("the upgrade was rolled back on %s: %s", p.Name, p.Agent.Detail), 0
		}
	}
	var blocking string
	block := func(text string) { blocking = cmp.Or(blocking, text) }
	for _, p := range slices.SortedFunc(slices.Values(others), agentOrder) {
		before := agentOrder(p, self) < 0
		switch {
		case !p.Answers:
			if before && p.Silent < agentSkipAfter {
				block(fmt.Sprintf("%s, which is unreachable and will be skipped after %s", p.Name, agentSkipAfter))
				ahead++
			}
		case p.Agent.State == member.AgentTrial:
			block(p.Name + ", whose new agent is in its trial period")
			ahead++
		case before && p.Agent.SHA256 != pinned:
			block(p.Name + ", which must be upgraded first")
			ahead++
		case before && !p.Ready:
			block(p.Name + ", which has been upgraded but is not ready")
			ahead++
		}
	}
	if blocking != "" {
		return agentWait, blocking, ahead
	}
	if !self.Ready {
		return agentWait, "this server to become ready", 0
	}
	return AgentFirst, "", 0
}

// AgentReply converts the result of AgentTurn into a reply.
func AgentReply(step AgentStep, why string, ahead int) agent.TurnReply {
	if step == agentWait {
		why = "waiting for " + why
	}
	return agent.TurnReply{Granted: step == AgentFirst, Yield: step != AgentFirst, Halted: step == agentHold, Why: why, Ahead: ahead}
}

// agentQueue applies AgentTurn to a survey. Workers that cannot take their turn are skipped, unless too
// many are not ready: the new agent may be the cause.
func agentQueue(self Server, pinned string, servers []Server) agent.TurnReply {
	peerOf := func(s Server) AgentPeer {
		// One slow response is not significant for a server whose claims are in the ledger.
		answers := !s.Unreachable || s.Upkeep.Coordinated && s.For < YieldAfter
		p := AgentPeer{Inst: s.Inst, Name: s.Name, Role: member.Worker, Answers: answers, Silent: s.For, Ready: s.Ready, Agent: s.Agent}
		if s.ControlPlane {
			p.Role = member.ControlPlane
		}
		return p
	}
	var others, notReady []AgentPeer
	workers := 0
	for _, s := range servers {
		if !s.ControlPlane {
			workers++
		}
		switch p := peerOf(s); {
		case s.Inst == self.Inst, s.Agent.Deferred:
		case p.Answers && !p.Ready && !s.ControlPlane && s.Agent.State != member.AgentReturned:
			notReady = append(notReady, p)
		default:
			others = append(others, p)
		}
	}
	if len(notReady) > Tolerated(workers) {
		others = append(others, notReady...)
	}
	own := peerOf(self)
	own.Ready, own.Agent = true, member.AgentStatus{} // a server asks only if it is ready and needs the agent
	return AgentReply(AgentTurn(own, pinned, others))
}

// agentOrder puts control planes last.
func agentOrder(a, b AgentPeer) int {
	last := func(p AgentPeer) int {
		if p.Role == member.ControlPlane {
			return 1
		}
		return 0
	}
	return cmp.Or(last(a)-last(b), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Inst, b.Inst))
}

// LastSeen records, by instance, when each server last responded or was first found unreachable.
type LastSeen map[string]time.Time

func (l LastSeen) note(s member.Status, now time.Time) {
	if _, known := l[s.Inst]; !s.Time.IsZero() || !known {
		l[s.Inst] = now
	}
}

// Others converts the statuses of all servers except self. runs returns the version that a server is
// running.
func (l LastSeen) Others(servers []member.Status, self string, now time.Time, runs func(member.Status) member.AgentStatus) []AgentPeer {
	var out []AgentPeer
	for _, s := range servers {
		if s.Inst == "" || s.Inst == self { // a server that never appeared has no instance
			continue
		}
		l.note(s, now)
		out = append(out, AgentPeer{
			Inst: s.Inst, Name: s.Name, Role: s.Role, Answers: !s.Time.IsZero(), Silent: now.Sub(l[s.Inst]),
			Ready: s.Phase == member.Ready, Agent: runs(s),
		})
	}
	return out
}
