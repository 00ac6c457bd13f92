package formation

import (
	"context"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/plan"
)

// fitnessWatch looks whether this server could lead now.
type fitnessWatch struct {
	*session.Session
	again chan struct{} // holds one when others vote or lead: time to look at the clocks again
	asked time.Time     // when all but the clock was ready
}

// lookAgain has the clocks looked at without delay.
func (f *fitnessWatch) lookAgain() {
	select {
	case f.again <- struct{}{}:
	default: // one that is not taken yet says as much
	}
}

// Run tells the core what this server is ready for, until GO.
func (f *fitnessWatch) Run(ctx context.Context) error {
	var last election.Fitness
	for first := true; ; first = false {
		if d := f.Fence.Decree(); d.Phase == election.PhaseGo || d.Phase == election.PhaseSealed {
			return nil
		}
		fit := f.look(ctx)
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
		case <-f.again: // the clock of one more may be what was missing, or this server leads
		case <-pause.C:
		}
		pause.Stop()
	}
}

func (f *fitnessWatch) look(ctx context.Context) election.Fitness {
	fit := election.Fitness{LeaderFit: f.Self.Eligible}
	if err := plan.RangesApart(f.Cluster.Spec.Kubernetes, f.Self.Device); err != nil {
		fit.Reasons = append(fit.Reasons, err.Error())
	}
	if !f.Preparation.IsDone() {
		reason := "its preparation is not finished"
		if why := f.Preparation.LastError.Load(); why != nil {
			reason += ": " + (*why).Error()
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

// clockProblem says why this server's clock may not make certificates yet.
func (f *fitnessWatch) clockProblem(ctx context.Context) string {
	if f.asked.IsZero() {
		f.asked = f.Now()
	}
	d := f.Fence.Decree()
	clock := session.ClockReading{Synced: f.Clocks.Synchronised(), Waited: f.Now().Sub(f.asked)}
	// Only the leader makes certificates: did every server ask every other, a fleet
	// that starts at once would be busy with that.
	if clock.NeedsPeers(f.Cluster.Spec.Time.Require) {
		if d.Leader.Inst != f.Self.Inst {
			return "the clocks of the peers are compared when this server leads"
		}
		clock.Offsets = f.Clocks.Offsets(ctx)
	}
	return clock.Problem(f.Cluster.Spec.Time.Require, d.Quorum)
}
