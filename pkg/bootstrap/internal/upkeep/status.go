package upkeep

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// upkeepStatus publishes this server's upkeep state, on which other servers base their decisions.
type upkeepStatus struct {
	*session.Session
	upgrades seam.Upgrades
}

// set updates all fields atomically: a reader that saw the ordered version without a task would
// conclude that this server is already upgraded.
func (u *upkeepStatus) set(ctx context.Context, t member.Task, state string) {
	u.publish(ctx, member.UpkeepStatus{Task: t, State: state})
}

func (u *upkeepStatus) setHost(ctx context.Context, state string, revision uint64) {
	u.publish(ctx, member.UpkeepStatus{Task: member.TaskHost, State: state, Revision: revision})
}

func (u *upkeepStatus) publish(ctx context.Context, next member.UpkeepStatus) {
	next.Coordinated = true
	next.Kubelet, next.APIServer, _ = u.upgrades.Versions(ctx) // the upgrade task reports this error
	if order, ordered := plan.UpgradeOf(u.Cluster); ordered {
		next.Ordered = order.Version
	}
	was := u.Board.Read().Upkeep
	if next.Task != "" {
		next.Since = u.Now()
		if was.Task == next.Task && was.State == next.State && was.Revision == next.Revision {
			next.Since, next.Detail, next.Deferred = was.Since, was.Detail, was.Deferred
		}
	}
	if next != was {
		u.Board.Update(func(s *member.Status) { s.Upkeep = next })
	}
}

// setDeferred lets later servers go first while this one cannot start.
func (u *upkeepStatus) setDeferred(deferred bool) {
	if deferred != u.Board.Read().Upkeep.Deferred {
		u.Board.Update(func(s *member.Status) { s.Upkeep.Deferred = deferred })
	}
}

// setStalled lets other servers try host settings while this one keeps its turn.
func (u *upkeepStatus) setStalled(stalled bool) {
	if stalled != u.Board.Read().Upkeep.Stalled {
		u.Board.Update(func(s *member.Status) { s.Upkeep.Stalled = stalled })
	}
}

// setDetail reports what the task is doing or waiting for.
func (u *upkeepStatus) setDetail(text string) {
	was := u.Board.Read().Upkeep
	u.Board.Update(func(s *member.Status) { s.Upkeep.Detail = text })
	if !session.EqualIgnoringTimes(was.Detail, text) {
		u.Log.Info("upkeep", "task", was.Task, "state", was.State, "detail", text)
	}
}
