package bootstrap

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
)

// Times of the exchange of agents, one server at a time.
const (
	// agentSilence is how long a server must not have answered before the others go on
	// without it; it has its turn when it is back. A reboot is shorter.
	agentSilence = turns.SkipAfter
	// agentClaim is how long a server says that it is next before it begins. In that
	// time every other server hears of it, also one that thought it gone.
	agentClaim = 10 * time.Second
)

// agentPeer is a server as another one sees it that wants to exchange its agent.
type agentPeer struct {
	Inst, Name string
	Role       member.Role
	Answers    bool
	Silent     time.Duration // for how long it has not answered
	Ready      bool
	Agent      member.AgentStatus
}

// agentStep is what a server does about its agent now.
type agentStep string

// Steps.
const (
	agentKeep  agentStep = "keep"  // it runs what is pinned, or nothing is
	agentHold  agentStep = "hold"  // the agent was tried, here or elsewhere, and did not do
	agentWait  agentStep = "wait"  // another server is first
	agentFirst agentStep = "first" // it is this server's turn
)

// agentTurn decides whether it is a server's turn to exchange its agent for the pinned
// one, and says why not. Servers go in one order, workers first, because least hangs
// on them; each waits until all before it run the pinned agent and are Ready. So one
// exchanges at a time, without a lock that a new agent would have to give back, and
// the first one whose agent does not do holds all others up.
//
// ahead is how many are before it in that order and not done.
func agentTurn(self agentPeer, pinned string, others []agentPeer) (step agentStep, why string, ahead int) {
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
	return agentFirst, "", 0
}

// agentReply turns the result of agentTurn into a reply.
func agentReply(step agentStep, why string, ahead int) agent.TurnReply {
	if step == agentWait {
		why = "waits for " + why
	}
	return agent.TurnReply{Granted: step == agentFirst, Yield: step != agentFirst, Halted: step == agentHold, Why: why, Ahead: ahead}
}

// agentQueue applies agentTurn to a survey. Workers that cannot take their turn are skipped, unless
// too many are not ready: the new agent may be the cause.
func agentQueue(self turns.Server, pinned string, servers []turns.Server) agent.TurnReply {
	peerOf := func(s turns.Server) agentPeer {
		// One slow answer says little about a server whose claims are in the ledger.
		answers := !s.Unreachable || s.Upkeep.Coordinated && s.For < turns.YieldAfter
		p := agentPeer{Inst: s.Inst, Name: s.Name, Role: member.Worker, Answers: answers, Silent: s.For, Ready: s.Ready, Agent: s.Agent}
		if s.ControlPlane {
			p.Role = member.ControlPlane
		}
		return p
	}
	var others, notReady []agentPeer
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
	if len(notReady) > turns.Tolerated(workers) {
		others = append(others, notReady...)
	}
	own := peerOf(self)
	own.Ready, own.Agent = true, member.AgentStatus{} // it asks only if it is ready and needs the agent
	return agentReply(agentTurn(own, pinned, others))
}

// agentOrder puts control planes last.
func agentOrder(a, b agentPeer) int {
	last := func(p agentPeer) int {
		if p.Role == member.ControlPlane {
			return 1
		}
		return 0
	}
	return cmp.Or(last(a)-last(b), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Inst, b.Inst))
}
