package drain

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// State is the result of one step of a drain.
type State int

// Drain states.
const (
	Pending  State = iota // call Step again
	Done                  // the task may begin
	TimedOut              // uncordon the node, call Reset, and wait until RetryAt
)

// drainBlockedAfter is how long a drain may make no progress before it is reported as blocked.
// Waiting some minutes for a replacement pod to become ready is normal.
const drainBlockedAfter = 5 * time.Minute

// CordonLag is how long the status may lag behind a cordon.
const CordonLag = 2 * time.Minute

// Drainer drains this server's node unattended, according to spec.upkeep.drain. It is not safe for
// concurrent use. Its state is in memory only, so a restarted agent starts a new attempt immediately.
type Drainer struct {
	*session.Session
	deps Deps

	attempt drainAttempt
	blocked member.DrainStatus // as published
	// carried is set when blocked is from an earlier attempt. Evicting the pods that have arrived since
	// then does not count as progress, and must not reset the alert.
	carried bool
}

// drainAttempt lasts from the cordon to the uncordon.
type drainAttempt struct {
	Progress
	began     time.Time
	ended     time.Time // when the last round ended
	state     State
	reason    string
	announced bool // the losses were reported
}

// Step runs one round of the drain. Unless the drain is done, the error gives the reason. After Done or
// TimedOut, it returns the same state until Reset.
func (d *Drainer) Step(ctx context.Context, task member.Task) (State, error) {
	a := &d.attempt
	if a.state == Done && !d.Board.Read().Cordoned && d.Now().Sub(a.ended) > CordonLag {
		d.Reset() // the node was uncordoned before the task began, so it may have new pods
	}
	if a.began.IsZero() {
		a.began = d.Now()
	}
	if a.state == Pending {
		err := d.round(ctx, task)
		a.reason = session.JoinNames(a.Left())
		if err != nil {
			a.reason = err.Error()
		}
		if ctx.Err() == nil {
			a.state, a.ended = d.decide(ctx, task, err == nil), d.Now()
		}
	}
	switch a.state {
	case Done:
		return a.state, nil
	case TimedOut:
		return a.state, errors.New("drain timed out: " + a.reason)
	}
	return a.state, fmt.Errorf("draining the node (since %s): %s", session.FormatTime(a.began), a.reason)
}

func (d *Drainer) round(ctx context.Context, task member.Task) error {
	a := &d.attempt
	caller := Caller{Session: d.Session,
		Evict: func(ctx context.Context, r *agent.DrainRequest) (agent.DrainReply, bool, error) {
			reply, err := d.deps.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepEvict, Drain: r})
			return reply.Drain, errors.Is(err, agent.ErrRefused), err
		},
		EvictAll: func(ctx context.Context) ([]string, error) {
			reply, err := d.deps.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepDrain})
			return reply.Pods, err
		},
	}
	return caller.Advance(ctx, &a.Progress, func() {
		if losses := a.Losses(); len(losses) > 0 && !a.announced {
			d.deps.Report(ctx, task, "drain will permanently delete pods or their data: "+session.JoinNames(losses), true)
		}
		a.announced = true
	})
}

// decide applies the timeout, and publishes whether the drain is blocked. current is true if the list of
// remaining pods is up to date.
func (d *Drainer) decide(ctx context.Context, task member.Task, current bool) State {
	a, policy, now := &d.attempt, d.Cluster.Spec.Upkeep.Drain.WithDefaults(), d.Now()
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
		return Done
	case timedOut && policy.OnTimeout == cluster.DrainProceed && current && !a.Protected():
		d.deps.Report(ctx, task, fmt.Sprintf("drain timed out after %s; proceeding despite the remaining pods: %s", policy.Timeout, a.reason), true)
		d.publish(member.DrainStatus{})
		return Done
	case timedOut && policy.OnTimeout != cluster.DrainWait:
		blocked.RetryAt = now.Add(policy.RetryAfter)
		d.deps.Report(ctx, task, fmt.Sprintf("drain timed out; retrying at %s: %s", session.FormatTime(blocked.RetryAt), a.reason), true)
		d.publish(blocked)
		return TimedOut
	case d.carried || now.Sub(blocked.Since) >= drainBlockedAfter:
		if d.blocked.Since.IsZero() {
			d.deps.Report(ctx, task, "drain is blocked: "+a.reason, true)
		}
		d.publish(blocked)
	default:
		d.publish(member.DrainStatus{})
	}
	return Pending
}

func (d *Drainer) publish(blocked member.DrainStatus) {
	if blocked != d.blocked {
		d.Board.Update(func(s *member.Status) {
			// Upkeep and scale-down each have a drainer; neither clears the other's report.
			if blocked.Task != "" || s.Drain.Task == d.blocked.Task {
				s.Drain = blocked
			}
		})
	}
	d.blocked, d.carried = blocked, d.carried && blocked.Task != ""
}

// Reset ends the attempt; call it when the node is uncordoned. A blocked drain stays reported.
func (d *Drainer) Reset() { d.attempt, d.carried = drainAttempt{}, d.blocked.Task != "" }

// Forget also clears the report and the back-off; call it when no task needs the drain.
func (d *Drainer) Forget() {
	d.publish(member.DrainStatus{})
	d.Reset()
}

// RetryAt returns the earliest time for a new attempt, or the zero time if one may start now.
func (d *Drainer) RetryAt() time.Time {
	if d.Now().Before(d.blocked.RetryAt) {
		return d.blocked.RetryAt
	}
	return time.Time{}
}

// Backoff returns an error if a new attempt must not start yet.
func (d *Drainer) Backoff() error {
	if at := d.RetryAt(); !at.IsZero() {
		return errors.New("drain timed out; retrying at " + session.FormatTime(at))
	}
	return nil
}
