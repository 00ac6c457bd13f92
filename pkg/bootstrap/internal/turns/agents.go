package turns

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// Times of the exchange of agents, one server at a time.
const (
	// agentSilence is how long a server must not have answered before the others go on
	// without it; it has its turn when it is back. A reboot is shorter.
	agentSilence = SkipAfter
	// AgentClaim is how long a server says that it is next before it begins. In that
	// time every other server hears of it, also one that thought it gone.
	AgentClaim = 10 * time.Second
)

// AgentPeer is a server as another one sees it that wants to exchange its agent.
type AgentPeer struct {
	Inst, Name string
	Role       member.Role
	Answers    bool
	Silent     time.Duration // for how long it has not answered
	Ready      bool
	Agent      member.AgentStatus
}

// AgentStep is what a server does about its agent now.
type AgentStep string

// Steps.
const (
	agentKeep  AgentStep = "keep"  // it runs what is pinned, or nothing is
	agentHold  AgentStep = "hold"  // the agent was tried, here or elsewhere, and did not do
	agentWait  AgentStep = "wait"  // another server is first
	AgentFirst AgentStep = "first" // it is this server's turn
)

// AgentTurn decides whether it is a server's turn to exchange its agent for the pinned
// one, and says why not. Servers go in one order, workers first, because least hangs
// on them; each waits until all before it run the pinned agent and are Ready. So one
// exchanges at a time, without a lock that a new agent would have to give back, and
// the first one whose agent does not do holds all others up.
//
// ahead is how many are before it in that order and not done.
func AgentTurn(self AgentPeer, pinned string, others []AgentPeer) (step AgentStep, why string, ahead int) {
	switch {
	case pinned == "" || self.Agent.SHA256 == pinned:
		return agentKeep, "", 0
	case self.Agent.State == member.AgentReturned && self.Agent.Pinned == pinned:
		return agentHold, self.Agent.Detail, 0
	}
	for _, p := range others {
		if p.Answers && p.Agent.State == member.AgentReturned && p.Agent.Pinned == pinned {
			return agentHold, fmt.Sprintf("%s tried it and went back: %s", p.Name, p.Agent.Detail), 0
		}
	}
	var blocking string
	say := func(text string) { blocking = cmp.Or(blocking, text) }
	for _, p := range slices.SortedFunc(slices.Values(others), agentOrder) {
		before := agentOrder(p, self) < 0
		switch {
		case !p.Answers:
			if before && p.Silent < agentSilence {
				say(fmt.Sprintf("%s, which does not answer and is skipped after %s", p.Name, agentSilence))
				ahead++
			}
		case p.Agent.State == member.AgentTrial:
			say(p.Name + ", which is trying it")
			ahead++
		case before && p.Agent.SHA256 != pinned:
			say(p.Name + ", which is upgraded before this server")
			ahead++
		case before && !p.Ready:
			say(p.Name + ", which runs it but is not ready")
			ahead++
		}
	}
	if blocking != "" {
		return agentWait, blocking, ahead
	}
	if !self.Ready {
		return agentWait, "this server, which is not ready", 0
	}
	return AgentFirst, "", 0
}

// AgentReply turns the result of agentTurn into a reply.
func AgentReply(step AgentStep, why string, ahead int) agent.TurnReply {
	if step == agentWait {
		why = "waits for " + why
	}
	return agent.TurnReply{Granted: step == AgentFirst, Yield: step != AgentFirst, Halted: step == agentHold, Why: why, Ahead: ahead}
}

// agentQueue applies agentTurn to a survey. Workers that cannot take their turn are skipped, unless
// too many are not ready: the new agent may be the cause.
func agentQueue(self Server, pinned string, servers []Server) agent.TurnReply {
	peerOf := func(s Server) AgentPeer {
		// One slow answer says little about a server whose claims are in the ledger.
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
	own.Ready, own.Agent = true, member.AgentStatus{} // it asks only if it is ready and needs the agent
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

// LastSeen says when servers answered last, or were missed first, by instance.
type LastSeen map[string]time.Time

func (r LastSeen) note(s member.Status, now time.Time) {
	if _, known := r[s.Inst]; !s.Time.IsZero() || !known {
		r[s.Inst] = now
	}
}

// Others are the other servers as they answer now. runs says which program each has.
func (r LastSeen) Others(servers []member.Status, self string, now time.Time, runs func(member.Status) member.AgentStatus) []AgentPeer {
	var out []AgentPeer
	for _, s := range servers {
		if s.Inst == "" || s.Inst == self { // one that never came has no instance
			continue
		}
		r.note(s, now)
		out = append(out, AgentPeer{
			Inst: s.Inst, Name: s.Name, Role: s.Role, Answers: !s.Time.IsZero(), Silent: now.Sub(r[s.Inst]),
			Ready: s.Phase == member.Ready, Agent: runs(s),
		})
	}
	return out
}
