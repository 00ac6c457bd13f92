package bootstrap

import (
	"context"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/plan"
)

// fitnessWatch looks whether this server could lead now.
type fitnessWatch struct {
	*session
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

// watch tells the core what this server is ready for, until GO.
func (f *fitnessWatch) watch(ctx context.Context) error {
	var last election.Fitness
	for first := true; ; first = false {
		if d := f.fence.read(); d.Phase == election.PhaseGo || d.Phase == election.PhaseSealed {
			return nil
		}
		fit := f.look(ctx)
		if first || fit.GoFit != last.GoFit || !slices.Equal(fit.Reasons, last.Reasons) {
			f.fence.tell(ctx, fit)
			last = fit
		}
		prepared := f.preparation.done
		if f.preparation.isDone() {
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
	fit := election.Fitness{LeaderFit: f.self.Eligible}
	if err := plan.RangesApart(f.cluster.Spec.Kubernetes, f.self.Device); err != nil {
		fit.Reasons = append(fit.Reasons, err.Error())
	}
	if !f.preparation.isDone() {
		reason := "its preparation is not finished"
		if why := f.preparation.hindrance.Load(); why != nil {
			reason += ": " + (*why).Error()
		}
		fit.Reasons = append(fit.Reasons, reason)
	}
	if len(fit.Reasons) == 0 && f.self.Eligible {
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
		f.asked = f.now()
	}
	d := f.fence.read()
	clock := clockReading{Synced: f.clocks.synchronised(), Waited: f.now().Sub(f.asked)}
	// Only the leader makes certificates: did every server ask every other, a fleet
	// that starts at once would be busy with that.
	if clock.needsPeers(f.cluster.Spec.Time.Require) {
		if d.Leader.Inst != f.self.Inst {
			return "the clocks of the peers are compared when this server leads"
		}
		clock.Offsets = f.clocks.all(ctx)
	}
	return clock.problem(f.cluster.Spec.Time.Require, d.Quorum)
}
