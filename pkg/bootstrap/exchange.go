package bootstrap

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// Program is the agent's own program, and the way to another one.
type Program interface {
	// Running is the sha256 of the program that runs.
	Running() (string, error)
	// Pinned is that of the program that is to run on this server, "" when any may.
	Pinned() string
	// Last is the last exchange on this server; empty when there was none.
	Last() (Exchange, error)
	// Fetch returns when the pinned program lies on this server, verified.
	Fetch(ctx context.Context, sha256 string) error
	// Exchange begins an exchange for it; the agent is started anew by it.
	Exchange(ctx context.Context, sha256 string) error
	// Keep removes the fetched programs that are none of these.
	Keep(sha256 ...string) error
	// GoOn starts what carries an exchange out, where that does not run, and returns when
	// the exchange is over or cannot go on.
	GoOn(ctx context.Context) error
}

// Exchange is one of agents.
type Exchange struct {
	To       string // sha256
	UnderWay bool
	Returned string // why the former program is back
}

// Pauses between two looks.
const (
	agentLook    = 5 * time.Second
	agentSettled = 30 * time.Second // there is nothing to exchange
	agentTrial   = time.Second
	agentGoOn    = 10 * time.Second // an exchange under way starts by itself within
)

// agentExchange exchanges this server's agent for the pinned one.
type agentExchange struct {
	*session
	program Program
	servers func(context.Context) []member.Status // as status has them
	gate    *gate

	running string // sha256 of the program that runs
	heard   lastHeard
	claimed time.Time // since when this server is next
	fetched string    // sha256 of what lies here

	underWay time.Time // since when an exchange is
	hindered string    // why it does not go on
}

// keep exchanges it when it is this server's turn, and tells in status how that stands.
func (x *agentExchange) keep(ctx context.Context) error {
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
			x.board.change(func(s *member.Status) { s.Agent.Detail = err.Error() })
			if err.Error() != said {
				x.log.Warn("exchange of the agent", "error", err)
			}
			said = err.Error()
		}
		if sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// look is one look, and one step where it is this server's turn.
func (x *agentExchange) look(ctx context.Context) (time.Duration, error) {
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
		return claimedPoll, nil
	case v.Halted:
		own.State, own.Detail = member.AgentHeld, v.Why
	default:
		own.State, own.Detail, own.Deferred = member.AgentWaits, v.Why, unsafe && !x.isControlPlane()
	}
	x.claimed = time.Time{}
	x.tell(own)
	return askAgain(v, false), nil
}

// agentSpace is room for the new program, and for a copy of the running one.
const agentSpace = 128 << 20

// verdict says whether this server may go ahead. unsafe says that its own safety check forbids it.
func (x *agentExchange) verdict(ctx context.Context, pinned string) (v agent.TurnReply, unsafe bool) {
	if x.awaitsAgent.Load() { // nothing runs here yet, so it needs no turn
		others := x.heard.others(x.servers(ctx), x.self.Inst, x.now(), func(s member.Status) member.AgentStatus { return s.Agent })
		others = slices.DeleteFunc(others, func(p agentPeer) bool { return p.Agent.State != member.AgentReturned || p.Agent.Pinned != pinned })
		return agentReply(agentTurn(agentPeer{Ready: true}, pinned, others)), false
	}
	if x.board.read().Phase != member.Ready {
		return agent.TurnReply{Why: "waits for this server, which is not ready", Yield: true}, false
	}
	r := agent.TurnRequest{Task: member.TaskAgent, Target: pinned, Claimed: !x.claimed.IsZero()}
	if r.Claimed {
		r.ClaimedFor = x.now().Sub(x.claimed)
	}
	return x.gate.admit(ctx, r, func(context.Context) (string, int64) { return layout.State, agentSpace })
}

// tell says in status how it stands.
func (x *agentExchange) tell(s member.AgentStatus) {
	s.SHA256 = x.running
	x.board.change(func(st *member.Status) { st.Agent = s })
}

// goOn waits for an exchange that is under way. All other servers wait for it too, so
// one whose unit does not run is started again, and what keeps it is told.
func (x *agentExchange) goOn(ctx context.Context, last Exchange) (time.Duration, error) {
	trial := member.AgentStatus{Pinned: last.To, State: member.AgentTrial, Detail: x.hindered}
	if trial.Detail == "" {
		trial.Detail = "bootstrap " + short(last.To) + " has to be ready in time, or the former one comes back"
	}
	x.tell(trial)
	if x.underWay.IsZero() {
		x.underWay = x.now()
	}
	if x.now().Sub(x.underWay) < agentGoOn {
		return agentTrial, nil
	}
	if err := x.program.GoOn(ctx); err != nil {
		err = fmt.Errorf("the upgrade to bootstrap %s is stuck, and all other servers wait for it: %w", short(last.To), err)
		x.hindered = err.Error()
		return agentLook, err
	}
	return agentTrial, nil
}

// takeTurn claims the turn, has the program fetched, and begins, in as many looks: the
// others are looked at again before it begins.
func (x *agentExchange) takeTurn(ctx context.Context, own member.AgentStatus) (time.Duration, error) {
	if x.claimed.IsZero() {
		own.State = member.AgentNext
		x.tell(own)
		x.claimed = x.now()
	}
	if x.fetched != own.Pinned {
		own.State = member.AgentFetches
		x.tell(own)
		if err := x.program.Keep(own.SHA256, own.Pinned); err != nil {
			return agentLook, err
		}
		if err := x.program.Fetch(ctx, own.Pinned); err != nil {
			return agentLook, fmt.Errorf("fetching bootstrap %s: %w", short(own.Pinned), err)
		}
		x.fetched = own.Pinned
		own.State = member.AgentNext
		x.tell(own)
		return max(agentTrial, agentClaim-x.now().Sub(x.claimed)), nil
	}
	if left := agentClaim - x.now().Sub(x.claimed); left > 0 {
		own.State = member.AgentNext
		x.tell(own)
		return left, nil
	}
	own.State, own.Detail = member.AgentTrial, "begins"
	x.tell(own)
	x.log.Info("the agent is exchanged", "from", own.SHA256, "to", own.Pinned)
	if err := x.program.Exchange(ctx, own.Pinned); err != nil {
		return agentLook, fmt.Errorf("exchanging the agent for %s: %w", short(own.Pinned), err)
	}
	return agentTrial, nil
}

// lastHeard says when servers answered last, or were missed first, by instance.
type lastHeard map[string]time.Time

func (r lastHeard) note(s member.Status, now time.Time) {
	if _, known := r[s.Inst]; !s.Time.IsZero() || !known {
		r[s.Inst] = now
	}
}

// others are the other servers as they answer now. runs says which program each has.
func (r lastHeard) others(servers []member.Status, self string, now time.Time, runs func(member.Status) member.AgentStatus) []agentPeer {
	var out []agentPeer
	for _, s := range servers {
		if s.Inst == "" || s.Inst == self { // one that never came has no instance
			continue
		}
		r.note(s, now)
		out = append(out, agentPeer{
			Inst: s.Inst, Name: s.Name, Role: s.Role, Answers: !s.Time.IsZero(), Silent: now.Sub(r[s.Inst]),
			Ready: s.Phase == member.Ready, Agent: runs(s),
		})
	}
	return out
}

// agentProblem is what a person has to do something about.
func agentProblem(s member.AgentStatus) string {
	if s.State != member.AgentReturned && s.State != member.AgentHeld {
		return ""
	}
	return fmt.Sprintf("bootstrap %s is pinned but not used: %s; pin another one, or see docs/operations.md", short(s.Pinned), s.Detail)
}

// AgentAnswer says which program answers, and whether this server is ready.
func (s *statusServer) AgentAnswer() (sha256 string, ready bool, err error) {
	st := s.board.read()
	if st.Agent.SHA256 == "" {
		return "", false, fmt.Errorf("the agent does not know its own program yet: %w", agent.ErrNotReady)
	}
	return st.Agent.SHA256, st.Phase == member.Ready || s.awaitsAgent.Load(), nil
}

// short is enough of a sha256 for a person to compare.
func short(sum string) string { return sum[:min(12, len(sum))] }

// onTrial says whether this server's program is being exchanged.
func (x *agentExchange) onTrial() bool {
	if x.program == nil {
		return false
	}
	last, err := x.program.Last()
	return err == nil && last.UnderWay
}
