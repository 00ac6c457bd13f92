package upkeep

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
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
	impact(ctx context.Context) impact
}

// impact is what a task does to this server.
type impact struct {
	space turns.Space
	// drain moves the pods away first. A control plane without workloads is drained only for a reboot,
	// because that would move only DNS.
	drain, reboot bool
	// keepsServing is set if the API server stays up. Its addresses then stay too, because moving them resets
	// connections.
	keepsServing bool
	// stopsServices is set if the server cannot forward Service traffic meanwhile.
	stopsServices bool
}

// noEvictions requires only that the kubelet's disk is above its eviction thresholds.
var noEvictions = turns.Space{Path: layout.KubeletData}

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
	host       *HostTrial

	stalled bool // the begun task only waits, or keeps failing
}

// Run schedules tasks until ctx is cancelled. It returns rollout.ErrRevised to start a trial of host settings.
func (s *Scheduler) Run(ctx context.Context) error {
	s.host.scheduling.Store(true)
	for ctx.Err() == nil {
		// Any other revision restarts the agent, so every new revision interrupts a download or a pause.
		step, cancel := s.host.spec.UntilPendingChanges(ctx)
		pause, err := s.reconcile(ctx, step)
		if errors.Is(err, rollout.ErrRevised) {
			cancel()
			return err
		}
		if err != nil && step.Err() == nil {
			s.status.setDetail(err.Error())
		}
		_ = session.Sleep(step, pause)
		cancel()
	}
	return nil
}

// reconcile advances the most urgent task by one step, and returns the delay before the next call. The
// error explains what this server is waiting for.
func (s *Scheduler) reconcile(ctx, interruptible context.Context) (time.Duration, error) {
	turn, err := s.turns.Load()
	switch pending, trying := s.host.spec.Pending(); {
	case trying:
		return idleInterval, nil
	case pending.Revision > 0 && (!turn.Begun || s.stalled): // the revision may be what the task is waiting for
		if turn.Task != "" && !turn.Begun && s.releaseTurn(ctx) != nil {
			s.Log.Debug("cannot release the claimed turn yet", "task", turn.Task)
		}
		pause, err := s.host.step(interruptible, pending)
		s.stalled = s.stalled && !s.host.halted // the task continues if the revision will not arrive
		return pause, err
	case err != nil:
		return idleInterval, err
	}
	s.stalled = false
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
		goal, err := t.due(interruptible)
		switch {
		case interruptible.Err() != nil:
			return 0, nil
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
	if s.drains(ctx, t) {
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
	if own.Phase != member.Ready && !s.repairs(t) {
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
	v, unsafe := s.gate.Admit(ctx, r, t.impact(ctx).space)
	if unsafe && !s.IsControlPlane() { // a problem on one control plane should stop the others too
		s.status.setDeferred(true)
	}
	return v
}

// repairs reports whether a task may start although the node is not Ready: a setting that passed its trial
// can still break the node later, and only another rollout can take it back.
func (s *Scheduler) repairs(t Task) bool {
	own := s.Board.Read()
	return t.kind().IsRollout() && own.States().NodeNotReady && s.Now().Sub(own.Since) >= turns.BrokenAfter
}

// drains reports whether the node is drained before a task. The pods of a single-server cluster have nowhere
// to go, and those of a node that is not Ready would never terminate.
func (s *Scheduler) drains(ctx context.Context, t Task) bool {
	i, carriesPods := t.impact(ctx), !s.IsControlPlane() || s.Cluster.Spec.Servers.Workloads == cluster.WorkloadsAll
	return !s.server.Alone() && !s.repairs(t) && (i.reboot || i.drain && carriesPods)
}

func (s *Scheduler) begin(ctx context.Context, t Task, turn seam.Turn) (err error) {
	release, lock := func() {}, session.LockedTask{Kind: lockKind, Text: "this task will start", Waits: plan.WaitsForReady}
	if s.repairs(t) {
		turn.Exempt, lock.Waits = turn.Exempt+","+exemptNode, nil
	}
	if s.IsControlPlane() {
		if release, err = s.ControlPlaneLock.Acquire(ctx, lock); err != nil {
			return err
		}
		defer release()
	}
	if err := s.healthy(ctx, turn); err != nil {
		return err
	}
	// Ask again: preparation may have taken half an hour.
	if v := s.requestTurn(ctx, t, true); !v.Granted {
		return errors.New(v.Why)
	}
	turn.Begun, turn.Orders = true, ordersOf(s.Cluster)
	if err := s.turns.Save(turn); err != nil {
		return err
	}
	s.server.Report(ctx, turn.Task, string(turn.Task)+" started", false)
	return s.finish(ctx, t, turn, release)
}

// ordersOf identifies everything in a spec that starts a rollout.
func ordersOf(c cluster.Cluster) string {
	order, _ := plan.UpgradeOf(c)
	sum := sha256.Sum256(fmt.Append(nil, order.Version, c.ConfigurationRevision, c.Runtime, c.Spec.Agent.SHA256))
	return hex.EncodeToString(sum[:8])
}

// finish executes a task, and releases the turn once this server works again. Newer orders end that wait,
// because they may be the repair, and need the turn.
func (s *Scheduler) finish(ctx context.Context, t Task, turn seam.Turn, release func()) error {
	s.status.set(ctx, turn.Task, member.UpkeepRunning)
	if i := t.impact(ctx); s.IsControlPlane() && !i.keepsServing || i.stopsServices {
		s.yield(ctx, true) // until the turn has ended
	}
	outcome, failed, err := s.executeWithRetry(ctx, t, turn.Goal, release)
	if err == nil && turn.Orders == ordersOf(s.Cluster) {
		err = s.await(ctx, outcome, func(ctx context.Context) error { return s.healthy(ctx, turn) })
		if err == nil && turn.Verify && !failed { // a rollback halts the rollout anyway, and must be reported at once
			err = s.awaitProbes(ctx, outcome, turn.Exempt)
		}
	}
	if err == nil {
		err = s.await(ctx, outcome, s.releaseTurn)
	}
	if err == nil {
		s.server.Report(ctx, turn.Task, outcome, failed)
	}
	return err
}

// await retries a step of a begun task. If that takes long, the task counts as stalled, and makes way for
// host settings. It continues afterwards.
func (s *Scheduler) await(ctx context.Context, outcome string, step func(context.Context) error) error {
	var since time.Time // of the first failure
	return session.Retry(ctx, func(ctx context.Context) error {
		err := step(ctx)
		since = cmp.Or(since, time.Now())
		s.stalled = err != nil && time.Since(since) >= turns.YieldAfter
		s.status.setStalled(s.stalled)
		if pending, _ := s.host.spec.Pending(); s.stalled && pending.Revision > 0 {
			return session.Permanent(err)
		}
		return err
	}, func(err error) { s.status.setDetail(strings.TrimPrefix(outcome+"; "+err.Error(), "; ")) })
}

// executeWithRetry retries until the task is done. Between attempts a control plane releases the join
// turn, because it may be waiting for an etcd member whose repair needs that turn.
func (s *Scheduler) executeWithRetry(ctx context.Context, t Task, goal string, release func()) (outcome string, failed bool, err error) {
	if s.IsControlPlane() && !t.impact(ctx).keepsServing {
		defer s.suspendIPs(ctx)()
	}
	err = s.await(ctx, "", func(ctx context.Context) (err error) {
		s.status.setStalled(false)
		end := s.ControlPlaneLock.Resume(ctx, lockKind)
		outcome, failed, err = t.execute(ctx, goal)
		end()
		if release(); err != nil && ctx.Err() == nil {
			s.status.setDetail(err.Error())
			s.status.setStalled(s.stalled)
			_ = session.Sleep(ctx, taskRetryDelay)
		}
		return err
	})
	return outcome, failed, err
}

// exemptNode in Turn.Exempt means that the node was not Ready before the task.
const exemptNode = "node"

// healthy returns nil if this node is Ready and, on a control plane, the API server is healthy and all
// etcd members are voting.
func (s *Scheduler) healthy(ctx context.Context, turn seam.Turn) error {
	if !slices.Contains(strings.Split(turn.Exempt, ","), exemptNode) {
		if err := nodeReady(ctx, s.kubernetes, s.Self.Node.Name); err != nil {
			return err
		}
	}
	if !s.IsControlPlane() {
		return nil
	}
	members, err := s.kubernetes.EtcdMembers(ctx)
	return cmp.Or(err, plan.AllVote(members), s.kubernetes.Healthy(ctx))
}

func nodeReady(ctx context.Context, kubernetes healthChecker, name string) error {
	if node, err := kubernetes.NodeState(ctx, name); err != nil || !node.Ready {
		return cmp.Or(err, errors.New("this node is not Ready; see journalctl -u kubelet"))
	}
	return nil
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
