package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// drainState is the result of one step of a drain.
type drainState int

const (
	drainPending drainState = iota // call step again
	drainDone                      // the task may begin
	drainGaveUp                    // uncordon the node, call reset, and wait until retryAt
)

// drainBlockedAfter is how long a drain may make no progress before it is reported as blocked.
// Waiting some minutes for a replacement pod to become ready is normal.
const drainBlockedAfter = 5 * time.Minute

// cordonSeenAfter is how long the status may lag behind a cordon.
const cordonSeenAfter = 2 * time.Minute

// drainer drains this server's node unattended, as spec.upkeep.drain says. It is used by one
// goroutine. Its state is in memory only, so a restarted agent starts a new attempt at once.
type drainer struct {
	*session
	server drainDeps

	attempt drainAttempt
	blocked member.DrainStatus // as published
	// carried is set when blocked is from an earlier attempt. Evicting the pods that arrived
	// since then is no progress, and must not reset the alert.
	carried bool
}

// drainAttempt lasts from the cordon to the uncordon.
type drainAttempt struct {
	drain.Progress
	began     time.Time
	ended     time.Time // of the last round
	state     drainState
	reason    string
	announced bool // the losses were reported
}

// step does one round of the drain. Unless the drain is done, the error says why. After
// drainDone or drainGaveUp it returns the same state until reset.
func (d *drainer) step(ctx context.Context, task member.Task) (drainState, error) {
	a := &d.attempt
	if a.state == drainDone && !d.board.read().Cordoned && d.now().Sub(a.ended) > cordonSeenAfter {
		d.reset() // somebody uncordoned the node before the task began, so it may have new pods
	}
	if a.began.IsZero() {
		a.began = d.now()
	}
	if a.state == drainPending {
		err := d.round(ctx, task)
		a.reason = enumerate(a.Left())
		if err != nil {
			a.reason = err.Error()
		}
		if ctx.Err() == nil {
			a.state, a.ended = d.decide(ctx, task, err == nil), d.now()
		}
	}
	switch a.state {
	case drainDone:
		return a.state, nil
	case drainGaveUp:
		return a.state, errors.New("its drain timed out: " + a.reason)
	}
	return a.state, fmt.Errorf("its node is being drained (since %s): %s", day(a.began), a.reason)
}

func (d *drainer) round(ctx context.Context, task member.Task) error {
	a := &d.attempt
	caller := drainCaller{session: d.session,
		evict: func(ctx context.Context, r *agent.DrainRequest) (agent.DrainReply, bool, error) {
			reply, err := d.server.ask(ctx, agent.UpkeepRequest{Step: agent.UpkeepEvict, Drain: r})
			return reply.Drain, errors.Is(err, agent.ErrRefused), err
		},
		evictAll: func(ctx context.Context) ([]string, error) {
			reply, err := d.server.ask(ctx, agent.UpkeepRequest{Step: agent.UpkeepDrain})
			return reply.Pods, err
		},
	}
	return caller.advance(ctx, &a.Progress, func() {
		if losses := a.Losses(); len(losses) > 0 && !a.announced {
			d.server.report(ctx, task, "drain deletes pods or their data permanently: "+enumerate(losses), true)
		}
		a.announced = true
	})
}

// decide applies the timeout, and publishes whether the drain is blocked. current says that
// the list of remaining pods is up to date.
func (d *drainer) decide(ctx context.Context, task member.Task, current bool) drainState {
	a, policy, now := &d.attempt, d.cluster.Spec.Upkeep.Drain.WithDefaults(), d.now()
	timedOut := now.Sub(a.began) >= policy.Timeout
	blocked := member.DrainStatus{Task: task, Since: a.began, Reason: a.reason}
	if d.carried {
		blocked.Since = d.blocked.Since
	} else if a.Listed() {
		blocked.Since = a.Moved()
	}
	switch {
	case a.Done():
		d.publish(member.DrainStatus{})
		return drainDone
	case timedOut && policy.OnTimeout == cluster.DrainProceed && current && !a.Protected():
		d.server.report(ctx, task, fmt.Sprintf("drain timed out after %s, proceeding with pods left: %s", policy.Timeout, a.reason), true)
		d.publish(member.DrainStatus{})
		return drainDone
	case timedOut && policy.OnTimeout != cluster.DrainWait:
		blocked.RetryAt = now.Add(policy.RetryAfter)
		d.server.report(ctx, task, fmt.Sprintf("drain timed out, retrying at %s: %s", day(blocked.RetryAt), a.reason), true)
		d.publish(blocked)
		return drainGaveUp
	case d.carried || now.Sub(blocked.Since) >= drainBlockedAfter:
		if d.blocked.Since.IsZero() {
			d.server.report(ctx, task, "drain is blocked: "+a.reason, true)
		}
		d.publish(blocked)
	default:
		d.publish(member.DrainStatus{})
	}
	return drainPending
}

func (d *drainer) publish(blocked member.DrainStatus) {
	if blocked != d.blocked {
		d.board.change(func(s *member.Status) {
			// Upkeep and scale-down each have a drainer; neither clears the other's report.
			if blocked.Task != "" || s.Drain.Task == d.blocked.Task {
				s.Drain = blocked
			}
		})
	}
	d.blocked, d.carried = blocked, d.carried && blocked.Task != ""
}

// reset ends the attempt; call it when the node is uncordoned. A blocked drain stays reported.
func (d *drainer) reset() { d.attempt, d.carried = drainAttempt{}, d.blocked.Task != "" }

// forget also clears the report and the back-off; call it when no task needs the drain.
func (d *drainer) forget() {
	d.publish(member.DrainStatus{})
	d.reset()
}

// retryAt is the time before which no new attempt starts; it is zero when one may start now.
func (d *drainer) retryAt() time.Time {
	if d.now().Before(d.blocked.RetryAt) {
		return d.blocked.RetryAt
	}
	return time.Time{}
}

// backoff says why no new attempt starts now; it is nil when one may.
func (d *drainer) backoff() error {
	if at := d.retryAt(); !at.IsZero() {
		return errors.New("its drain timed out, and is retried at " + day(at))
	}
	return nil
}
