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

// Intervals of the agent upgrade loop.
const (
	agentRetryDelay   = 5 * time.Second
	agentIdleInterval = 30 * time.Second // no upgrade is pending
	agentBusyInterval = time.Second
	agentResumeDelay  = 10 * time.Second // a started upgrade gets this long before its unit is started again
)

// AgentUpgrader upgrades this server's agent to the pinned binary.
type AgentUpgrader struct {
	*session.Session
	program seam.Program
	servers func(context.Context) []member.Status // the status of all servers
	gate    *turns.Gate
	turns   seam.Turns

	running   string // sha256 of the running binary
	lastSeen  turns.LastSeen
	claimedAt time.Time // when this server claimed the turn
	baselined time.Time // the claim for which the probes' baseline was recorded
	fetched   string    // sha256 of the downloaded binary

	startedAt   time.Time // when the upgrade was first seen in progress
	stuckReason string    // why that upgrade is not progressing

	verifyingSince time.Time // when the new agent began to wait for its probes
}

// Run upgrades the agent when it is this server's turn, and reports the progress in the status.
func (u *AgentUpgrader) Run(ctx context.Context) error {
	if u.program == nil {
		return nil
	}
	lastLogged := ""
	for {
		pause, err := u.reconcile(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			u.Board.Update(func(s *member.Status) { s.Agent.Detail = err.Error() })
			if err.Error() != lastLogged {
				u.Log.Warn("agent upgrade", "error", err)
			}
			lastLogged = err.Error()
		}
		if session.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// reconcile checks the agent, and takes one upgrade step if it is this server's turn. It returns the
// delay before the next check.
func (u *AgentUpgrader) reconcile(ctx context.Context) (time.Duration, error) {
	last, err := u.program.Last()
	if err != nil {
		return agentIdleInterval, err
	}
	u.running, err = u.program.Running()
	if err != nil {
		return agentIdleInterval, err
	}
	pinned := u.program.Pinned()
	if last.UnderWay {
		return u.awaitUpgrade(ctx, last)
	}
	u.startedAt, u.stuckReason = time.Time{}, ""
	if pinned == "" || pinned == u.running {
		if waits, err := u.awaitsProbes(ctx); waits || err != nil {
			return turns.VerifyInterval, err
		}
		u.setStatus(member.AgentStatus{})
		return agentIdleInterval, u.program.Keep(u.running, pinned)
	}
	u.verifyingSince = time.Time{} // another agent may be the remedy, so failing probes do not delay its installation
	own := member.AgentStatus{SHA256: u.running, Pinned: pinned}
	if last.Returned != "" && last.To == pinned {
		own.State, own.Detail = member.AgentReturned, last.Returned
		u.claimedAt = time.Time{}
		u.setStatus(own)
		return agentIdleInterval, nil
	}
	v, unsafe := u.requestTurn(ctx, pinned)
	switch {
	case v.Granted:
		return u.takeTurn(ctx, own)
	case !u.claimedAt.IsZero() && !v.Yield:
		own.State, own.Detail = member.AgentNext, v.Why
		u.setStatus(own)
		return turns.ClaimedPoll, nil
	case v.Halted:
		own.State, own.Detail = member.AgentHeld, v.Why
	default:
		own.State, own.Detail, own.Deferred = member.AgentWaits, v.Why, unsafe && !u.IsControlPlane()
	}
	u.claimedAt = time.Time{}
	u.setStatus(own)
	return turns.RetryDelay(v, false), nil
}

// agentSpace is the disk space for the new binary and a copy of the running one.
const agentSpace = 128 << 20

// requestTurn reports whether this server may upgrade now. unsafe is true if its own safety check
// failed.
func (u *AgentUpgrader) requestTurn(ctx context.Context, pinned string) (v agent.TurnReply, unsafe bool) {
	if u.AwaitsAgent.Load() { // no workloads run on this server yet, so it needs no turn
		others := u.lastSeen.Others(u.servers(ctx), u.Self.Inst, u.Now(), func(s member.Status) member.AgentStatus { return s.Agent })
		others = slices.DeleteFunc(others, func(p turns.AgentPeer) bool { return p.Agent.State != member.AgentReturned || p.Agent.Pinned != pinned })
		return turns.AgentReply(turns.AgentTurn(turns.AgentPeer{Ready: true}, pinned, others)), false
	}
	if u.Board.Read().Phase != member.Ready {
		return agent.TurnReply{Why: "waiting for this server to become ready", Yield: true}, false
	}
	r := agent.TurnRequest{Task: member.TaskAgent, Target: pinned, Claimed: !u.claimedAt.IsZero()}
	if r.Claimed {
		r.ClaimedFor = u.Now().Sub(u.claimedAt)
	}
	return u.gate.Admit(ctx, r, turns.Space{Path: layout.State, Bytes: agentSpace})
}

func (u *AgentUpgrader) setStatus(s member.AgentStatus) {
	s.SHA256 = u.running
	u.Board.Update(func(st *member.Status) { st.Agent = s })
}

// awaitUpgrade waits for an upgrade in progress. All other servers wait for it too, so its unit is
// started again if it is not running, and any failure is reported.
func (u *AgentUpgrader) awaitUpgrade(ctx context.Context, last seam.Exchange) (time.Duration, error) {
	trial := member.AgentStatus{Pinned: last.To, State: member.AgentTrial, Detail: u.stuckReason}
	if trial.Detail == "" {
		trial.Detail = "bootstrap " + session.ShortHash(last.To) + " is in its trial period, and will be rolled back if it does not become ready in time"
	}
	u.setStatus(trial)
	if u.startedAt.IsZero() {
		u.startedAt = u.Now()
	}
	if u.Now().Sub(u.startedAt) < agentResumeDelay {
		return agentBusyInterval, nil
	}
	if err := u.program.GoOn(ctx); err != nil {
		err = fmt.Errorf("the upgrade to bootstrap %s is stuck and is blocking the upgrade of all other servers: %w", session.ShortHash(last.To), err)
		u.stuckReason = err.Error()
		return agentRetryDelay, err
	}
	return agentBusyInterval, nil
}

// takeTurn claims the turn, downloads the binary and starts the upgrade. This takes several calls, so
// that the other servers are checked again before the upgrade starts.
func (u *AgentUpgrader) takeTurn(ctx context.Context, own member.AgentStatus) (time.Duration, error) {
	if u.claimedAt.IsZero() {
		own.State = member.AgentNext
		u.setStatus(own)
		u.claimedAt = u.Now()
	}
	if u.fetched != own.Pinned {
		own.State = member.AgentFetches
		u.setStatus(own)
		if err := u.program.Keep(own.SHA256, own.Pinned); err != nil {
			return agentRetryDelay, err
		}
		if err := u.program.Fetch(ctx, own.Pinned); err != nil {
			return agentRetryDelay, fmt.Errorf("downloading bootstrap %s: %w", session.ShortHash(own.Pinned), err)
		}
		u.fetched = own.Pinned
		own.State = member.AgentNext
		u.setStatus(own)
		return max(agentBusyInterval, turns.AgentClaim-u.Now().Sub(u.claimedAt)), nil
	}
	if left := turns.AgentClaim - u.Now().Sub(u.claimedAt); left > 0 {
		own.State = member.AgentNext
		u.setStatus(own)
		return left, nil
	}
	if !u.baselined.Equal(u.claimedAt) { // this can take a minute, so the turn is checked again afterwards
		own.State, own.Detail = member.AgentNext, "probing the data path before starting"
		u.setStatus(own)
		if err := u.recordBaseline(ctx, own.Pinned); err != nil {
			return agentRetryDelay, err
		}
		u.baselined = u.claimedAt
		return 0, nil
	}
	own.State, own.Detail = member.AgentTrial, "starting"
	u.setStatus(own)
	u.Log.Info("upgrading the agent", "from", own.SHA256, "to", own.Pinned)
	if err := u.program.Exchange(ctx, own.Pinned); err != nil {
		return agentRetryDelay, fmt.Errorf("upgrading the agent to %s: %w", session.ShortHash(own.Pinned), err)
	}
	return agentBusyInterval, nil
}

// AgentProblem describes an agent upgrade that needs an operator's attention, or returns "".
func AgentProblem(s member.AgentStatus) string {
	if s.State != member.AgentReturned && s.State != member.AgentHeld {
		return ""
	}
	return fmt.Sprintf("bootstrap %s is pinned but not running: %s; pin a different agent, or see docs/operations.md", session.ShortHash(s.Pinned), s.Detail)
}

// OnTrial reports whether an upgrade of this server's agent is in progress.
func (u *AgentUpgrader) OnTrial() bool {
	if u.program == nil {
		return false
	}
	last, err := u.program.Last()
	return err == nil && last.UnderWay
}
