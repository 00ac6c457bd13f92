package rollout

import (
	"context"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// recordBaseline tells the next agent, through the turn file, which probes it must wait for.
func (u *AgentUpgrader) recordBaseline(ctx context.Context, pinned string) error {
	if u.AwaitsAgent.Load() { // not a node yet
		return nil
	}
	if u.gate.Probes.Probe == nil {
		return u.saveVerifyAgent("", "")
	}
	// If the probes have failed since the last upgrade, the next agent must repair them.
	if turn, _ := u.turns.Load(); turn.VerifyAgent == u.running {
		return u.saveVerifyAgent(pinned, turn.ExemptAgent)
	}
	exempt, err := u.gate.Probes.Baseline(ctx)
	if err != nil {
		return err
	}
	return u.saveVerifyAgent(pinned, exempt)
}

func (u *AgentUpgrader) saveVerifyAgent(sum, exempt string) error {
	turn, err := u.turns.Load()
	if err != nil || turn.VerifyAgent == sum && turn.ExemptAgent == exempt {
		return err
	}
	turn.VerifyAgent, turn.ExemptAgent = sum, exempt
	return u.turns.Save(turn)
}

// awaitsProbes reports whether the pinned agent, which has passed its trial, must keep the turn because
// the probes fail. The wait is not part of the trial: the fault may be elsewhere, so it must not cause
// a rollback. The state is still AgentTrial, for which control planes of every release wait.
func (u *AgentUpgrader) awaitsProbes(ctx context.Context) (bool, error) {
	// The scheduler reports an unreadable file, and takes no turn until it is repaired.
	turn, err := u.turns.Load()
	if err != nil || turn.VerifyAgent == "" {
		return false, nil
	}
	if turn.VerifyAgent != u.running || u.AwaitsAgent.Load() {
		return false, u.saveVerifyAgent("", "")
	}
	status := member.AgentStatus{Pinned: u.running, State: member.AgentTrial, Detail: "waiting for this server to become ready and for its probes to pass"}
	if u.verifyingSince.IsZero() {
		u.verifyingSince = u.Now()
		u.setStatus(status)
	}
	if u.Board.Read().Phase != member.Ready {
		u.setStatus(status)
		return true, nil
	}
	if err := u.gate.Probes.Verify(ctx, u.verifyingSince, turn.ExemptAgent); err != nil {
		return true, err
	}
	u.verifyingSince = time.Time{}
	return false, u.saveVerifyAgent("", "")
}
