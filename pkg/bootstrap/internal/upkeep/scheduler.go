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

// Task is what takes a server out of service for a while, and so is done in turns.
type Task interface {
	kind() member.Task
	// due says what is to be reached, "" when there is nothing to do. With an error it is to be
	// done, but cannot be.
	due(ctx context.Context) (goal string, err error)
	// Prepare is called before the node is drained, and again before it begins.
	Prepare(ctx context.Context, goal string) error
	// carryOut is called until it returns no error, also after a reboot; outcome is a sentence.
	carryOut(ctx context.Context, goal string) (outcome string, failed bool, err error)
}

// Pauses between two looks.
const (
	upkeepIdle   = 30 * time.Second
	upkeepAgain  = 15 * time.Second
	BusyInterval = 3 * time.Second
)

// Scheduler does this server's tasks, each in its turn.
type Scheduler struct {
	*session.Session
	turns      seam.Turns
	Tasks      []Task // the most urgent first
	status     *upkeepStatus
	kubernetes upkeepHealth
	server     *turns.Service
	drainer    *drain.Drainer
	suspendIPs func(context.Context) (resume func())
	gate       *turns.Gate
}

// Run looks for tasks until ctx ends.
func (k *Scheduler) Run(ctx context.Context) error {
	for {
		pause, err := k.look(ctx)
		if err != nil && ctx.Err() == nil {
			k.status.say(err.Error())
		}
		if session.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// look is one look and one step. The error says what this server waits for.
func (k *Scheduler) look(ctx context.Context) (time.Duration, error) {
	turn, err := k.turns.Load()
	if err != nil {
		return upkeepIdle, err
	}
	if turn.Task == "" {
		k.liftStaleCordon(ctx)
	}
	for _, t := range k.Tasks {
		if turn.Task != "" && turn.Task != t.kind() {
			continue
		}
		if turn.Begun {
			return BusyInterval, k.finish(ctx, t, turn, func() {})
		}
		goal, err := t.due(ctx)
		switch {
		case turn.Task != "" && (err != nil || goal != turn.Goal):
			return BusyInterval, k.giveBack(ctx)
		case err != nil:
			return upkeepIdle, err
		case goal != "":
			return k.Approach(ctx, t, seam.Turn{Task: t.kind(), Goal: goal}, turn.Task != "")
		}
	}
	k.status.set(ctx, "", "")
	k.drainer.Forget()
	return upkeepIdle, nil
}

// liftStaleCordon uncordons this node if muster cordoned it and it has no turn, which happens when
// a restore brings back a node that was being drained. A cordon by a person stays, and so does that
// of a server that is leaving.
func (k *Scheduler) liftStaleCordon(ctx context.Context) {
	if own := k.Board.Read(); !own.Cordoned || own.Spared != "" || own.Phase != member.Ready {
		return
	}
	if _, err := k.server.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepUncordon}); err != nil {
		k.Log.Debug("removing a stale cordon", "error", err)
	}
}

// Approach claims the turn when it is free, and begins if it still is at a later look.
func (k *Scheduler) Approach(ctx context.Context, t Task, turn seam.Turn, claimed bool) (time.Duration, error) {
	state := member.UpkeepWaiting
	if claimed {
		state = member.UpkeepNext
	}
	k.status.set(ctx, turn.Task, state)
	if err := k.drainer.Backoff(); err != nil && !claimed {
		k.status.standBack(true)
		return upkeepIdle, err
	}
	switch v := k.verdict(ctx, t, claimed); {
	case v.Yield && claimed:
		return BusyInterval, cmp.Or(k.giveBack(ctx), errors.New(v.Why))
	case !v.Granted:
		return turns.RetryDelay(v, claimed), errors.New(v.Why)
	case !claimed:
		err := t.Prepare(ctx, turn.Goal)
		if k.status.standBack(err != nil && !k.IsControlPlane()); err != nil {
			return upkeepIdle, err
		}
		if err := k.turns.Save(turn); err != nil {
			return upkeepIdle, err
		}
		return 0, nil
	}
	if k.drains(turn.Task) {
		switch state, err := k.drainer.Step(ctx, turn.Task); state {
		case drain.Pending:
			return BusyInterval, err
		case drain.TimedOut:
			return BusyInterval, errors.Join(err, k.giveBack(ctx))
		}
	}
	if err := t.Prepare(ctx, turn.Goal); err != nil {
		return BusyInterval, errors.Join(err, k.giveBack(ctx))
	}
	return BusyInterval, k.begin(ctx, t, turn)
}

const upkeepErrand = "upkeep"

// verdict says whether this server may go ahead with a task.
func (k *Scheduler) verdict(ctx context.Context, t Task, claimed bool) agent.TurnReply {
	own := k.Board.Read()
	if own.Phase != member.Ready {
		return agent.TurnReply{Why: own.Name + " is not ready", Yield: k.Now().Sub(own.Since) >= turns.YieldAfter}
	}
	if own.Agent.State != "" && !own.Agent.Deferred && rollout.AgentProblem(own.Agent) == "" {
		return agent.TurnReply{Why: "its agent is upgraded first", Yield: true}
	}
	if own.Spared != "" {
		return agent.TurnReply{Why: "it is leaving the cluster", Yield: true}
	}
	r := agent.TurnRequest{Task: t.kind(), Target: own.Upkeep.Ordered, Claimed: claimed}
	if claimed {
		r.ClaimedFor = k.Now().Sub(own.Upkeep.Since)
	}
	v, unsafe := k.gate.Admit(ctx, r, spaceOf(t))
	if unsafe && !k.IsControlPlane() { // what stops one control plane is a warning for the others
		k.status.standBack(true)
	}
	return v
}

// spaceOf returns what a task writes. Every task needs the kubelet's disk to be below its eviction
// thresholds.
func spaceOf(t Task) turns.SpaceFunc {
	if s, ok := t.(interface {
		space(context.Context) (string, int64)
	}); ok {
		return s.space
	}
	return func(context.Context) (string, int64) { return layout.KubeletData, 0 }
}

// drains says whether pods leave first. On a control plane without ordinary pods an upgrade
// would only move DNS, and the pods of the only server have nowhere to go.
func (k *Scheduler) drains(t member.Task) bool {
	carriesPods := !k.IsControlPlane() || k.Cluster.Spec.Servers.Workloads == cluster.WorkloadsAll
	return !k.server.Alone() && (t == member.TaskReboot || t == member.TaskUpgrade && carriesPods)
}

func (k *Scheduler) begin(ctx context.Context, t Task, turn seam.Turn) (err error) {
	release := func() {}
	if k.IsControlPlane() {
		if release, err = k.ControlPlaneLock.Acquire(ctx, session.LockedTask{Kind: upkeepErrand, Text: "it begins", Waits: plan.WaitsForReady}); err != nil {
			return err
		}
		defer release()
	}
	if err := k.healthy(ctx); err != nil {
		return err
	}
	// Preparing may have taken half an hour.
	if v := k.verdict(ctx, t, true); !v.Granted {
		return errors.New(v.Why)
	}
	turn.Begun = true
	if err := k.turns.Save(turn); err != nil {
		return err
	}
	k.server.Report(ctx, turn.Task, string(turn.Task)+" begins", false)
	return k.finish(ctx, t, turn, release)
}

// finish carries a task out, and gives the turn back once this server is healthy again.
func (k *Scheduler) finish(ctx context.Context, t Task, turn seam.Turn, release func()) error {
	k.status.set(ctx, turn.Task, member.UpkeepRunning)
	outcome, failed, err := k.insist(ctx, t, turn.Goal, release)
	for _, step := range []func(context.Context) error{k.healthy, k.giveBack} {
		if err == nil {
			err = session.Retry(ctx, step, func(err error) { k.status.say(outcome + "; " + err.Error()) })
		}
	}
	if err == nil {
		k.server.Report(ctx, turn.Task, outcome, failed)
	}
	return err
}

// insist tries until the task is done. Between two attempts a control plane releases the turn to
// join: it may be waiting for a member of etcd whose repair needs that.
func (k *Scheduler) insist(ctx context.Context, t Task, goal string, release func()) (outcome string, failed bool, err error) {
	if k.IsControlPlane() {
		defer k.suspendIPs(ctx)()
	}
	for {
		end := k.ControlPlaneLock.Resume(ctx, upkeepErrand)
		outcome, failed, err = t.carryOut(ctx, goal)
		end()
		if release(); err == nil || ctx.Err() != nil {
			return outcome, failed, err
		}
		k.status.say(err.Error())
		if err := session.Sleep(ctx, upkeepAgain); err != nil {
			return "", false, err
		}
	}
}

// healthy is nil when this node is Ready and, as a control plane sees it, etcd has all its voters.
func (k *Scheduler) healthy(ctx context.Context) error {
	if node, err := k.kubernetes.NodeState(ctx, k.Self.Node.Name); err != nil || !node.Ready {
		return cmp.Or(err, errors.New("its node is not Ready; journalctl -u kubelet says why"))
	}
	if !k.IsControlPlane() {
		return nil
	}
	members, err := k.kubernetes.EtcdMembers(ctx)
	return cmp.Or(err, plan.AllVote(members), k.kubernetes.Healthy(ctx))
}

// giveBack lets the node take pods again, and ends the turn.
func (k *Scheduler) giveBack(ctx context.Context) error {
	if k.Board.Read().Spared == "" { // a scale-down drains under the same cordon
		if _, err := k.server.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepUncordon}); err != nil {
			return fmt.Errorf("uncordoning its node: %w", err)
		}
	}
	k.drainer.Reset()
	return k.turns.Save(seam.Turn{})
}

// upkeepStatus tells how this server's upkeep stands. Other servers decide by it.
type upkeepStatus struct {
	*session.Session
	upgrades seam.Upgrades
}

// set changes all at once: who sees the order and no task takes this server to be upgraded.
func (u *upkeepStatus) set(ctx context.Context, t member.Task, state string) {
	next := member.UpkeepStatus{Task: t, State: state, Coordinated: true}
	next.Kubelet, next.APIServer, _ = u.upgrades.Versions(ctx) // the upgrade says why there are none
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

// standBack lets later servers go first while this one cannot begin.
func (u *upkeepStatus) standBack(deferred bool) {
	if deferred != u.Board.Read().Upkeep.Deferred {
		u.Board.Update(func(s *member.Status) { s.Upkeep.Deferred = deferred })
	}
}

// say says what it does, or waits for.
func (u *upkeepStatus) say(text string) {
	was := u.Board.Read().Upkeep
	u.Board.Update(func(s *member.Status) { s.Upkeep.Detail = text })
	if !session.EqualIgnoringTimes(was.Detail, text) {
		u.Log.Info("upkeep", "task", was.Task, "state", was.State, "detail", text)
	}
}
