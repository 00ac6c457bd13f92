package upkeep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Task is work that takes a server out of service for a while, and therefore needs an upkeep turn.
type Task interface {
	kind() member.Task
	// due returns the goal to reach, or "" if there is nothing to do. An error means that the task is
	// needed but cannot run.
	due(ctx context.Context) (goal string, err error)
	// Prepare is called before the node is drained, and again before the task starts.
	Prepare(ctx context.Context, goal string) error
	// execute is retried until it returns no error, even across a reboot. outcome is a message for the
	// operator.
	execute(ctx context.Context, goal string) (outcome string, failed bool, err error)
}

// Intervals of the scheduler loop.
const (
	idleInterval   = 30 * time.Second
	taskRetryDelay = 15 * time.Second
	BusyInterval   = 3 * time.Second // while this server has the turn
)

// Scheduler runs this server's tasks, each in an upkeep turn.
type Scheduler struct {
	*session.Session
	turns      seam.Turns
	Tasks      []Task // most urgent first
	status     *upkeepStatus
	kubernetes healthChecker
	server     *turns.Service
	drainer    *drain.Drainer
	suspendIPs func(context.Context) (resume func())
	yield      func(ctx context.Context, yield bool)
	gate       *turns.Gate
}

// Run schedules tasks until ctx is cancelled.
func (s *Scheduler) Run(ctx context.Context) error {
	for {
		pause, err := s.reconcile(ctx)
		if err != nil && ctx.Err() == nil {
			s.status.setDetail(err.Error())
		}
		if session.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// reconcile advances the most urgent task by one step, and returns the delay before the next call. The
// error explains what this server is waiting for.
func (s *Scheduler) reconcile(ctx context.Context) (time.Duration, error) {
	turn, err := s.turns.Load()
	if err != nil {
		return idleInterval, err
	}
	if turn.Task == "" {
		s.yield(ctx, false)
		s.liftStaleCordon(ctx)
	}
	for _, t := range s.Tasks {
		if turn.Task != "" && turn.Task != t.kind() {
			continue
		}
		if turn.Begun {
			return BusyInterval, s.finish(ctx, t, turn, func() {})
		}
		goal, err := t.due(ctx)
		switch {
		case turn.Task != "" && (err != nil || goal != turn.Goal):
			return BusyInterval, s.releaseTurn(ctx)
		case err != nil:
			return idleInterval, err
		case goal != "":
			return s.Approach(ctx, t, seam.Turn{Task: t.kind(), Goal: goal, Verify: turn.Verify, Exempt: turn.Exempt}, turn.Task != "")
		}
	}
	s.status.set(ctx, "", "")
	s.drainer.Forget()
	return idleInterval, nil
}

// liftStaleCordon uncordons this node if muster cordoned it and it has no turn, which happens when a
// restore brings back a node that was being drained. It leaves an operator's cordon in place, and that
// of a server that is leaving.
func (s *Scheduler) liftStaleCordon(ctx context.Context) {
	if own := s.Board.Read(); !own.Cordoned || own.States().ScalingDown || own.Phase != member.Ready {
		return
	}
	if _, err := s.server.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepUncordon}); err != nil {
		s.Log.Debug("removing a stale cordon", "error", err)
	}
}

// Approach claims the turn if it is free. On a later call, if the turn is still granted, it drains the
// node and starts the task.
func (s *Scheduler) Approach(ctx context.Context, t Task, turn seam.Turn, claimed bool) (time.Duration, error) {
	state := member.UpkeepWaiting
	if claimed {
		state = member.UpkeepNext
	}
	s.status.set(ctx, turn.Task, state)
	if err := s.drainer.Backoff(); err != nil && !claimed {
		s.status.setDeferred(true)
		return idleInterval, err
	}
	switch v := s.requestTurn(ctx, t, claimed); {
	case v.Yield && claimed:
		return BusyInterval, cmp.Or(s.releaseTurn(ctx), errors.New(v.Why))
	case !v.Granted:
		return turns.RetryDelay(v, claimed), errors.New(v.Why)
	case !claimed:
		err := t.Prepare(ctx, turn.Goal)
		if s.status.setDeferred(err != nil && !s.IsControlPlane()); err != nil {
			return idleInterval, err
		}
		if turn.Verify, turn.Exempt, err = s.baseline(ctx, turn.Task); err != nil { // before the drain, which can evict CoreDNS
			return idleInterval, err
		}
		if err := s.turns.Save(turn); err != nil {
			return idleInterval, err
		}
		return 0, nil
	}
	if s.drains(t) {
		s.yield(ctx, true) // before the pods of Services with policy Local are evicted
		switch state, err := s.drainer.Step(ctx, turn.Task); state {
		case drain.Pending:
			return BusyInterval, err
		case drain.TimedOut:
			return BusyInterval, errors.Join(err, s.releaseTurn(ctx))
		}
	}
	if err := t.Prepare(ctx, turn.Goal); err != nil {
		return BusyInterval, errors.Join(err, s.releaseTurn(ctx))
	}
	return BusyInterval, s.begin(ctx, t, turn)
}

const lockKind = "upkeep"

// requestTurn reports whether this server may proceed with a task.
func (s *Scheduler) requestTurn(ctx context.Context, t Task, claimed bool) agent.TurnReply {
	own := s.Board.Read()
	if own.Phase != member.Ready {
		return agent.TurnReply{Why: own.Name + " is not ready", Yield: s.Now().Sub(own.Since) >= turns.YieldAfter}
	}
	if own.Agent.State != "" && !own.Agent.Deferred && rollout.AgentProblem(own.Agent) == "" {
		return agent.TurnReply{Why: "waiting for this server's agent upgrade", Yield: true}
	}
	if own.States().ScalingDown {
		return agent.TurnReply{Why: "this server is leaving the cluster", Yield: true}
	}
	r := agent.TurnRequest{Task: t.kind(), Target: own.Upkeep.Ordered, Claimed: claimed}
	if claimed {
		r.ClaimedFor = s.Now().Sub(own.Upkeep.Since)
	}
	v, unsafe := s.gate.Admit(ctx, r, spaceOf(t))
	if unsafe && !s.IsControlPlane() { // a problem on one control plane should stop the others too
		s.status.setDeferred(true)
	}
	return v
}

// spaceOf returns the disk space that a task needs. Every task needs the kubelet's disk to be below
// its eviction thresholds.
func spaceOf(t Task) turns.SpaceFunc {
	if s, ok := t.(interface {
		space(context.Context) (string, int64)
	}); ok {
		return s.space
	}
	return func(context.Context) (string, int64) { return layout.KubeletData, 0 }
}

func needsDrain(t Task) bool {
	d, ok := t.(interface{ needsDrain() bool })
	return ok && d.needsDrain()
}

// keepsServing reports whether the API server stays up during a task. Its addresses then stay too,
// because moving them resets connections.
func keepsServing(t Task) bool {
	k, ok := t.(interface{ keepsServing() bool })
	return ok && k.keepsServing()
}

// superseded reports whether the spec has replaced a goal. The turn must then end even if the probes
// fail, because the next goal may be the fix.
func superseded(t Task, goal string) bool {
	s, ok := t.(interface{ superseded(goal string) bool })
	return ok && s.superseded(goal)
}

// drains reports whether the node is drained before a task. Draining a control plane without workloads
// for an upgrade would only move DNS, and the pods of a single-server cluster have nowhere to go.
func (s *Scheduler) drains(t Task) bool {
	carriesPods := !s.IsControlPlane() || s.Cluster.Spec.Servers.Workloads == cluster.WorkloadsAll
	return !s.server.Alone() && (t.kind() == member.TaskReboot || (t.kind() == member.TaskUpgrade || needsDrain(t)) && carriesPods)
}

func (s *Scheduler) begin(ctx context.Context, t Task, turn seam.Turn) (err error) {
	release := func() {}
	if s.IsControlPlane() {
		if release, err = s.ControlPlaneLock.Acquire(ctx, session.LockedTask{Kind: lockKind, Text: "this task will start", Waits: plan.WaitsForReady}); err != nil {
			return err
		}
		defer release()
	}
	if err := s.healthy(ctx); err != nil {
		return err
	}
	// Ask again: preparation may have taken half an hour.
	if v := s.requestTurn(ctx, t, true); !v.Granted {
		return errors.New(v.Why)
	}
	turn.Begun = true
	if err := s.turns.Save(turn); err != nil {
		return err
	}
	s.server.Report(ctx, turn.Task, string(turn.Task)+" started", false)
	return s.finish(ctx, t, turn, release)
}

// finish executes a task, and releases the turn once this server is healthy again.
func (s *Scheduler) finish(ctx context.Context, t Task, turn seam.Turn, release func()) error {
	s.status.set(ctx, turn.Task, member.UpkeepRunning)
	if s.IsControlPlane() && !keepsServing(t) || turn.Task == member.TaskReboot || turn.Task == member.TaskUpgrade {
		s.yield(ctx, true) // until the turn has ended
	}
	outcome, failed, err := s.executeWithRetry(ctx, t, turn.Goal, release)
	steps := []func(context.Context) error{s.healthy}
	if turn.Verify && !failed && !superseded(t, turn.Goal) { // a rollback halts the rollout anyway, and must be reported at once
		steps = append(steps, func(ctx context.Context) error { return s.awaitProbes(ctx, outcome, turn.Exempt) })
	}
	for _, step := range append(steps, s.releaseTurn) {
		if err == nil {
			err = session.Retry(ctx, step, func(err error) { s.status.setDetail(outcome + "; " + err.Error()) })
		}
	}
	if err == nil {
		s.server.Report(ctx, turn.Task, outcome, failed)
	}
	return err
}

// executeWithRetry retries until the task is done. Between attempts a control plane releases the join
// turn, because it may be waiting for an etcd member whose repair needs that turn.
func (s *Scheduler) executeWithRetry(ctx context.Context, t Task, goal string, release func()) (outcome string, failed bool, err error) {
	if s.IsControlPlane() && !keepsServing(t) {
		defer s.suspendIPs(ctx)()
	}
	for {
		end := s.ControlPlaneLock.Resume(ctx, lockKind)
		outcome, failed, err = t.execute(ctx, goal)
		end()
		if release(); err == nil || ctx.Err() != nil {
			return outcome, failed, err
		}
		s.status.setDetail(err.Error())
		if err := session.Sleep(ctx, taskRetryDelay); err != nil {
			return "", false, err
		}
	}
}

// healthy returns nil if this node is Ready and, on a control plane, the API server is healthy and all
// etcd members are voting.
func (s *Scheduler) healthy(ctx context.Context) error {
	if node, err := s.kubernetes.NodeState(ctx, s.Self.Node.Name); err != nil || !node.Ready {
		return cmp.Or(err, errors.New("this node is not Ready; see journalctl -u kubelet"))
	}
	if !s.IsControlPlane() {
		return nil
	}
	members, err := s.kubernetes.EtcdMembers(ctx)
	return cmp.Or(err, plan.AllVote(members), s.kubernetes.Healthy(ctx))
}

// releaseTurn uncordons the node and ends the turn.
func (s *Scheduler) releaseTurn(ctx context.Context) error {
	if err := s.uncordon(ctx); err != nil {
		return err
	}
	s.drainer.Reset()
	return s.turns.Save(seam.Turn{})
}

func (s *Scheduler) uncordon(ctx context.Context) error {
	if !s.Board.Read().States().ScalingDown { // a scale-down drains under the same cordon
		if _, err := s.server.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepUncordon}); err != nil {
			return fmt.Errorf("uncordoning this node: %w", err)
		}
	}
	return nil
}

// upkeepStatus publishes this server's upkeep state, on which other servers base their decisions.
type upkeepStatus struct {
	*session.Session
	upgrades seam.Upgrades
}

// set updates all fields atomically: a reader that saw the ordered version without a task would
// conclude that this server is already upgraded.
func (u *upkeepStatus) set(ctx context.Context, t member.Task, state string) {
	next := member.UpkeepStatus{Task: t, State: state, Coordinated: true}
	next.Kubelet, next.APIServer, _ = u.upgrades.Versions(ctx) // the upgrade task reports this error
	if order, ordered := plan.UpgradeOf(u.Cluster); ordered {
		next.Ordered = order.Version
	}
	was := u.Board.Read().Upkeep
	if t != "" {
		next.Since = u.Now()
		if was.Task == t && was.State == state {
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

// setDetail reports what the task is doing or waiting for.
func (u *upkeepStatus) setDetail(text string) {
	was := u.Board.Read().Upkeep
	u.Board.Update(func(s *member.Status) { s.Upkeep.Detail = text })
	if !session.EqualIgnoringTimes(was.Detail, text) {
		u.Log.Info("upkeep", "task", was.Task, "state", was.State, "detail", text)
	}
}
