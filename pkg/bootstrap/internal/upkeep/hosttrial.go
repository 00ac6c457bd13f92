package upkeep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// maxTrialAttempts ends a loop in which the settings crash the server or its agent during every trial.
const maxTrialAttempts = 3

// HostTrial adopts a revision that changes this server's host settings. The agent applies those settings
// when it starts, so the trial spans two runs: step takes the turn and restarts the agent, and Run judges
// the result. Unlike other tasks, it needs neither a healthy node nor the Kubernetes API, nor an open
// maintenance window.
type HostTrial struct {
	*session.Session
	spec      *rollout.SpecState
	revisions seam.Revisions
	trials    seam.Trials
	status    *upkeepStatus
	gate      *turns.Gate
	server    *turns.Service
	checks    hostChecks

	agentOnTrial func() bool
	scheduling   atomic.Bool // the agent has started far enough to schedule tasks
	baseline     plan.Trial  // what worked when the turn was granted
	halted       bool        // the revision has failed on another server
	reported     uint64      // the revision whose rollback has been reported to Kubernetes
}

// step advances a pending revision, and returns the delay before the next call. It returns
// rollout.ErrRevised to start the trial.
func (h *HostTrial) step(ctx context.Context, pending member.Spec) (time.Duration, error) {
	last, _ := h.trials.LastTrial() // an unreadable record is replaced
	if h.halted = false; last.Spec.Revision != pending.Revision {
		last = plan.Trial{Spec: pending}
	}
	if last.Failure == "" && last.Attempts >= maxTrialAttempts {
		last.Failure = fmt.Sprintf("the server or its agent restarted during each of %d attempts (see journalctl -u muster)", last.Attempts)
	}
	if last.Failure != "" {
		return idleInterval, h.reportRollback(ctx, last)
	}

	own := h.Board.Read()
	isNew := own.Upkeep.Revision != pending.Revision
	claimed := isNew && last.Attempts > 0 || !isNew && own.Upkeep.State == member.UpkeepNext
	enter := func(state string) { h.status.setHost(ctx, state, pending.Revision) }
	if claimed {
		enter(member.UpkeepNext)
	} else {
		enter(member.UpkeepWaiting)
		h.baseline = plan.Trial{}
	}
	if why := h.notYet(own); why != "" {
		h.status.setDeferred(!claimed)
		return BusyInterval, errors.New(why)
	}
	request := agent.TurnRequest{Task: member.TaskHost, Revision: pending.Revision, Claimed: claimed}
	if claimed {
		request.ClaimedFor = h.Now().Sub(h.Board.Read().Upkeep.Since)
	}
	v := h.gate.RequestTurn(ctx, request)
	switch h.halted = v.Halted; {
	case v.Yield && claimed:
		enter(member.UpkeepWaiting)
		return BusyInterval, errors.New(v.Why)
	case !v.Granted:
		h.status.setDeferred(false)
		return turns.RetryDelay(v, claimed), errors.New(v.Why)
	case !claimed:
		enter(member.UpkeepNext)
		return 0, nil
	case h.baseline.Spec != pending:
		h.status.setDetail("checking what works before the change")
		return 0, h.recordBaseline(ctx, last) // this takes a while, so the turn is requested again
	}
	h.baseline.Armed, h.baseline.Attempts = true, last.Attempts+1
	if err := h.trials.SaveTrial(h.baseline); err != nil {
		if last.Attempts == 0 { // otherwise the settings may have failed here, and must go no further
			enter(member.UpkeepWaiting)
			h.status.setDeferred(true)
		}
		return idleInterval, fmt.Errorf("cannot start the trial of spec revision %d: %w", pending.Revision, err)
	}
	enter(member.UpkeepRunning)
	return 0, rollout.ErrRevised
}

// notYet explains why this server does not request a turn now, or returns "".
func (h *HostTrial) notYet(own member.Status) string {
	switch {
	case h.agentOnTrial():
		return "waiting for this server's agent upgrade"
	case own.Phase != member.Ready && h.Now().Sub(own.Since) < turns.BrokenAfter: // a trial on a booting server would prove little
		return own.Name + " is not ready"
	}
	return ""
}

func (h *HostTrial) recordBaseline(ctx context.Context, last plan.Trial) error {
	next, err := h.trials.Merge(last.Spec.Text)
	if err != nil {
		return err
	}
	// A later attempt only waits for the server to recover from the previous one.
	if failing := h.checks.baseline(ctx, next.Spec, last.Exempt); last.Attempts == 0 {
		last.Exempt = failing
	}
	if ctx.Err() == nil {
		h.baseline = last
	}
	return ctx.Err()
}

func (h *HostTrial) reportRollback(ctx context.Context, last plan.Trial) error {
	err := fmt.Errorf("the host settings of spec revision %d failed their trial: %s; apply a corrected or the previous cluster file, or retry with apply --reconfigure, which also overwrites manual changes", last.Spec.Revision, last.Failure)
	if h.status.setHost(ctx, member.UpkeepRolledBack, last.Spec.Revision); h.reported != last.Spec.Revision {
		h.status.setDetail(err.Error())
		h.server.Report(ctx, member.TaskHost, err.Error(), true)
		h.reported = last.Spec.Revision
	}
	return err
}

// Run judges the trial, if this run of the agent is one. It starts with the agent, because the settings can
// stop any step of the boot sequence. It returns rollout.ErrRevised: the next run has either the whole
// revision or none of it.
func (h *HostTrial) Run(ctx context.Context) error {
	pending, trying := h.spec.Pending()
	if pending.Revision == 0 {
		return nil
	}
	trial, err := h.trials.LastTrial()
	revision := trial.Spec.Revision
	if !trying {
		// Until the scheduler runs, other servers would conclude from an empty status that the turn is free.
		if revision == pending.Revision && !h.scheduling.Load() {
			h.status.setHost(ctx, map[bool]string{true: member.UpkeepNext, false: member.UpkeepRolledBack}[trial.Failure == ""], revision)
		}
		return nil
	} else if err != nil {
		return err
	}
	h.status.setHost(ctx, member.UpkeepRunning, revision)
	failure := h.judge(ctx, trial)
	if ctx.Err() != nil {
		return nil
	}
	if failure == nil {
		_, failure = h.revisions.Keep(trial.Spec)
	}
	if failure == nil {
		trial.Spec.Text = ""
	} else {
		trial.Failure = session.Sanitise(failure.Error(), 1000)
		h.Log.Warn("rolling back the host settings", "revision", revision, "error", failure)
	}
	if err := h.trials.SaveTrial(trial); err != nil {
		h.Log.Warn("cannot record the result of the trial", "error", err)
	}
	if failure == nil {
		h.server.Report(ctx, member.TaskHost, fmt.Sprintf("applied the host settings of spec revision %d", revision), false)
	}
	return rollout.ErrRevised
}

const (
	// trialTimeout is well below the five minutes after which Kubernetes evicts a node's pods.
	trialTimeout = 2 * time.Minute
	// trialSteady outlasts the status of units that still have the previous settings.
	trialSteady = 15 * time.Second
)

// judge returns nil once everything that worked before the trial has worked again for trialSteady.
func (h *HostTrial) judge(ctx context.Context, trial plan.Trial) (failure error) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	var checks []hostCheck
	var workingSince time.Time
	for {
		var err error
		if h.scheduling.Load() {
			if checks == nil {
				checks = h.checks.list(h.Cluster.Spec, trial.Exempt)
			}
			err = firstFailure(ctx, checks)
		} else {
			own := h.Board.Read()
			err = fmt.Errorf("the agent has not finished starting (phase %s): %s", own.Phase, cmp.Or(own.Problem, own.Waiting, "see journalctl -u muster"))
		}
		switch {
		case ctx.Err() != nil: // an error that the deadline has caused explains less than the previous one
			if failure == nil || checks != nil && !errors.As(failure, new(checkError)) {
				failure = cmp.Or(err, failure)
			}
			return cmp.Or(failure, errors.New("the checks did not finish in time"))
		case err != nil:
			failure, workingSince = err, time.Time{}
			h.status.setDetail("trying the new settings: " + err.Error())
		case workingSince.IsZero():
			workingSince = time.Now()
			detail := "trying the new settings: the checks pass"
			if len(trial.Exempt) > 0 {
				detail += " (skipped: " + strings.Join(trial.Exempt, ", ") + ")"
			}
			h.status.setDetail(detail)
		case time.Since(workingSince) >= trialSteady:
			return nil
		}
		_ = session.Sleep(ctx, BusyInterval) // the next round ends the trial
	}
}
