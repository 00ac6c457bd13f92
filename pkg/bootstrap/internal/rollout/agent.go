package rollout

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// Pauses between two looks.
const (
	agentLook    = 5 * time.Second
	agentSettled = 30 * time.Second // there is nothing to exchange
	agentTrial   = time.Second
	agentGoOn    = 10 * time.Second // an exchange under way starts by itself within
)

// AgentUpgrader exchanges this server's agent for the pinned one.
type AgentUpgrader struct {
	*session.Session
	program seam.Program
	servers func(context.Context) []member.Status // as status has them
	gate    *turns.Gate

	running string // sha256 of the program that runs
	heard   turns.LastSeen
	claimed time.Time // since when this server is next
	fetched string    // sha256 of what lies here

	underWay time.Time // since when an exchange is
	hindered string    // why it does not go on
}

// Run exchanges it when it is this server's turn, and tells in status how that stands.
func (x *AgentUpgrader) Run(ctx context.Context) error {
	if x.program == nil {
		return nil
	}
	said := ""
	for {
		pause, err := x.look(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			x.Board.Update(func(s *member.Status) { s.Agent.Detail = err.Error() })
			if err.Error() != said {
				x.Log.Warn("exchange of the agent", "error", err)
			}
			said = err.Error()
		}
		if session.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// look is one look, and one step where it is this server's turn.
func (x *AgentUpgrader) look(ctx context.Context) (time.Duration, error) {
	last, err := x.program.Last()
	if err != nil {
		return agentSettled, err
	}
	x.running, err = x.program.Running()
	if err != nil {
		return agentSettled, err
	}
	pinned := x.program.Pinned()
	if last.UnderWay {
		return x.goOn(ctx, last)
	}
	x.underWay, x.hindered = time.Time{}, ""
	if pinned == "" || pinned == x.running {
		x.tell(member.AgentStatus{})
		return agentSettled, x.program.Keep(x.running, pinned)
	}
	own := member.AgentStatus{SHA256: x.running, Pinned: pinned}
	if last.Returned != "" && last.To == pinned {
		own.State, own.Detail = member.AgentReturned, last.Returned
		x.claimed = time.Time{}
		x.tell(own)
		return agentSettled, nil
	}
	v, unsafe := x.verdict(ctx, pinned)
	switch {
	case v.Granted:
		return x.takeTurn(ctx, own)
	case !x.claimed.IsZero() && !v.Yield:
		own.State, own.Detail = member.AgentNext, v.Why
		x.tell(own)
		return turns.ClaimedPoll, nil
	case v.Halted:
		own.State, own.Detail = member.AgentHeld, v.Why
	default:
		own.State, own.Detail, own.Deferred = member.AgentWaits, v.Why, unsafe && !x.IsControlPlane()
	}
	x.claimed = time.Time{}
	x.tell(own)
	return turns.RetryDelay(v, false), nil
}

// agentSpace is room for the new program, and for a copy of the running one.
const agentSpace = 128 << 20

// verdict says whether this server may go ahead. unsafe says that its own safety check forbids it.
func (x *AgentUpgrader) verdict(ctx context.Context, pinned string) (v agent.TurnReply, unsafe bool) {
	if x.AwaitsAgent.Load() { // nothing runs here yet, so it needs no turn
		others := x.heard.Others(x.servers(ctx), x.Self.Inst, x.Now(), func(s member.Status) member.AgentStatus { return s.Agent })
		others = slices.DeleteFunc(others, func(p turns.AgentPeer) bool { return p.Agent.State != member.AgentReturned || p.Agent.Pinned != pinned })
		return turns.AgentReply(turns.AgentTurn(turns.AgentPeer{Ready: true}, pinned, others)), false
	}
	if x.Board.Read().Phase != member.Ready {
		return agent.TurnReply{Why: "waits for this server, which is not ready", Yield: true}, false
	}
	r := agent.TurnRequest{Task: member.TaskAgent, Target: pinned, Claimed: !x.claimed.IsZero()}
	if r.Claimed {
		r.ClaimedFor = x.Now().Sub(x.claimed)
	}
	return x.gate.Admit(ctx, r, func(context.Context) (string, int64) { return layout.State, agentSpace })
}

// tell says in status how it stands.
func (x *AgentUpgrader) tell(s member.AgentStatus) {
	s.SHA256 = x.running
	x.Board.Update(func(st *member.Status) { st.Agent = s })
}

// goOn waits for an exchange that is under way. All other servers wait for it too, so
// one whose unit does not run is started again, and what keeps it is told.
func (x *AgentUpgrader) goOn(ctx context.Context, last seam.Exchange) (time.Duration, error) {
	trial := member.AgentStatus{Pinned: last.To, State: member.AgentTrial, Detail: x.hindered}
	if trial.Detail == "" {
		trial.Detail = "bootstrap " + session.ShortHash(last.To) + " has to be ready in time, or the former one comes back"
	}
	x.tell(trial)
	if x.underWay.IsZero() {
		x.underWay = x.Now()
	}
	if x.Now().Sub(x.underWay) < agentGoOn {
		return agentTrial, nil
	}
	if err := x.program.GoOn(ctx); err != nil {
		err = fmt.Errorf("the upgrade to bootstrap %s is stuck, and all other servers wait for it: %w", session.ShortHash(last.To), err)
		x.hindered = err.Error()
		return agentLook, err
	}
	return agentTrial, nil
}

// takeTurn claims the turn, has the program fetched, and begins, in as many looks: the
// others are looked at again before it begins.
func (x *AgentUpgrader) takeTurn(ctx context.Context, own member.AgentStatus) (time.Duration, error) {
	if x.claimed.IsZero() {
		own.State = member.AgentNext
		x.tell(own)
		x.claimed = x.Now()
	}
	if x.fetched != own.Pinned {
		own.State = member.AgentFetches
		x.tell(own)
		if err := x.program.Keep(own.SHA256, own.Pinned); err != nil {
			return agentLook, err
		}
		if err := x.program.Fetch(ctx, own.Pinned); err != nil {
			return agentLook, fmt.Errorf("fetching bootstrap %s: %w", session.ShortHash(own.Pinned), err)
		}
		x.fetched = own.Pinned
		own.State = member.AgentNext
		x.tell(own)
		return max(agentTrial, turns.AgentClaim-x.Now().Sub(x.claimed)), nil
	}
	if left := turns.AgentClaim - x.Now().Sub(x.claimed); left > 0 {
		own.State = member.AgentNext
		x.tell(own)
		return left, nil
	}
	own.State, own.Detail = member.AgentTrial, "begins"
	x.tell(own)
	x.Log.Info("the agent is exchanged", "from", own.SHA256, "to", own.Pinned)
	if err := x.program.Exchange(ctx, own.Pinned); err != nil {
		return agentLook, fmt.Errorf("exchanging the agent for %s: %w", session.ShortHash(own.Pinned), err)
	}
	return agentTrial, nil
}

// AgentProblem is what a person has to do something about.
func AgentProblem(s member.AgentStatus) string {
	if s.State != member.AgentReturned && s.State != member.AgentHeld {
		return ""
	}
	return fmt.Sprintf("bootstrap %s is pinned but not used: %s; pin another one, or see docs/operations.md", session.ShortHash(s.Pinned), s.Detail)
}

// OnTrial says whether this server's program is being exchanged.
func (x *AgentUpgrader) OnTrial() bool {
	if x.program == nil {
		return false
	}
	last, err := x.program.Last()
	return err == nil && last.UnderWay
}
