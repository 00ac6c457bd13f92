package formation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// FitnessWatcher checks whether this server is currently fit to lead.
type FitnessWatcher struct {
	*session.Session
	wake       chan struct{} // capacity 1; signalled when the votes, the leader or the firewall change
	readySince time.Time     // when all checks except the clock check first passed
}

// Recheck triggers an immediate check.
func (f *FitnessWatcher) Recheck() {
	select {
	case f.wake <- struct{}{}:
	default: // a check is already pending
	}
}

// Run reports this server's fitness to the election core until GO is decided.
func (f *FitnessWatcher) Run(ctx context.Context) error {
	var last election.Fitness
	for first := true; ; first = false {
		if d := f.Fence.Decree(); d.Phase == election.PhaseGo || d.Phase == election.PhaseSealed {
			return nil
		}
		fit := f.check(ctx)
		if first || fit.GoFit != last.GoFit || !slices.Equal(fit.Reasons, last.Reasons) {
			f.Fence.Post(ctx, fit)
			last = fit
		}
		prepared := f.Preparation.Done
		if f.Preparation.IsDone() {
			prepared = nil
		}
		pause := time.NewTimer(time.Second)
		select {
		case <-ctx.Done():
			pause.Stop()
			return nil
		case <-prepared:
		case <-f.wake: // a new voter's clock may complete the check, or this server now leads
		case <-pause.C:
		}
		pause.Stop()
	}
}

func (f *FitnessWatcher) check(ctx context.Context) election.Fitness {
	fit := election.Fitness{LeaderFit: f.Self.Eligible}
	// Stay out of the election, because an unfit leader would delay the others until it abdicates.
	if err := missingFirewall(f.Session); err != nil {
		fit.LeaderFit, fit.Reasons = false, []string{err.Error()}
	}
	if err := plan.RangesApart(f.Cluster.Spec.Kubernetes, f.Self.Device); err != nil {
		fit.Reasons = append(fit.Reasons, err.Error())
	}
	if !f.Preparation.IsDone() {
		reason := "host preparation has not finished"
		if why := f.Preparation.LastError.Load(); why != nil {
			reason += ": " + (*why).Error()
			// Elected, this server would hold up all others until it abdicates.
			fit.LeaderFit = false
			var blocked interface{ BlocksPeers() string }
			if errors.As(*why, &blocked) {
				fit.Blocked = blocked.BlocksPeers()
			}
		} else if step := f.Board.Read().Preparation.Step; strings.HasPrefix(step, member.StepInstalling) {
			// This can take many minutes. If all servers install packages, the first to finish leads.
			reason += ": " + step
			fit.LeaderFit = false
		}
		fit.Reasons = append(fit.Reasons, reason)
	}
	if len(fit.Reasons) == 0 && f.Self.Eligible {
		if reason := f.clockProblem(ctx); reason != "" {
			fit.Reasons = append(fit.Reasons, reason)
		}
	}
	fit.GoFit = len(fit.Reasons) == 0
	return fit
}

// clockProblem returns why this server's clock cannot be trusted to issue certificates yet, or "".
func (f *FitnessWatcher) clockProblem(ctx context.Context) string {
	if f.readySince.IsZero() {
		f.readySince = f.Now()
	}
	d := f.Fence.Decree()
	clock := session.ClockReading{Synced: f.Clocks.Synchronised(), Waited: f.Now().Sub(f.readySince)}
	// Only the leader issues certificates, so only the leader queries its peers. All-to-all queries
	// would overload a fleet that boots at the same time.
	if clock.NeedsPeers(f.Cluster.Spec.Time.Require) {
		if d.Leader.Inst != f.Self.Inst {
			return "peer clocks will be compared once this server is the leader"
		}
		clock.Offsets = f.Clocks.Offsets(ctx)
	}
	return clock.Problem(f.Cluster.Spec.Time.Require, d.Quorum)
}
