package bootstrap

import (
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Run joins this server to its cluster and maintains it until ctx is done. It is safe to run again at any
// time, because every step is idempotent. serveLocal serves the local socket from the start, so that
// status can report any failure.
func (a *Agent) Run(ctx context.Context, serveLocal func(context.Context, *Server) error) error {
	work, ctx := errgroup.WithContext(ctx)
	work.Go(func() error { return serveLocal(ctx, a.server) })
	work.Go(func() error { return a.Outward.Run(ctx) })
	work.Go(func() error { return a.status.Monitor.Run(ctx) })
	work.Go(func() error { return a.upkeep.HostTrial.Run(ctx) })
	work.Go(func() error {
		err := a.boot(ctx, work)
		if cause := session.PermanentCause(err); cause != nil && ctx.Err() == nil {
			// Keep serving status, so that an operator can see the cause.
			a.session.Board.Stop(cause)
			<-ctx.Done()
			return nil
		}
		return err
	})
	err := work.Wait()
	a.elasticIPs.Wait()
	if err != nil && ctx.Err() == nil || err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// boot runs the steps described in docs/architecture.md, in order.
func (a *Agent) boot(ctx context.Context, work *errgroup.Group) error {
	background := func(run func(context.Context) error) { work.Go(func() error { return run(ctx) }) }
	if err := a.readDevice(ctx); err != nil {
		return err
	}
	settled, err := a.resolveIdentity(ctx)
	if err != nil {
		return err
	}
	a.serving.Publish()
	a.serving.PublishNodeAddresses()
	if settled.Buried != "" {
		return a.refuseToStart(ctx, settled.Buried)
	}
	if a.Journal.Done(StepLeft) {
		if err := a.endpoint.Remove(ctx); err != nil {
			return err
		}
		return a.membership.Leaver.StayOut(ctx)
	}
	superseded := slices.Contains(settled.State.VoidCAs(), a.Kubernetes.NodeCA())
	if err := a.startNetwork(ctx, superseded); err != nil {
		return err
	}
	background(a.routing.Network.Reconcile)
	a.allowlist.Load()
	work.Go(func() error { return a.routing.Network.RunFirewall(ctx, a.formation.Fitness.Recheck) })
	background(a.session.Preparation.Run)

	a.session.Board.Enter(member.RollCall)
	err = a.session.Board.WaitFor(ctx, "the agent and gossip ports to open", func(ctx context.Context) (err error) {
		a.session.Fabric, err = a.Connect(ctx, a.session.Self, a.server)
		return err
	})
	if err != nil {
		return err
	}
	a.formation.Voter.Start(ctx, work, settled)
	a.session.Connected.Store(true)
	background(a.session.Fabric.Run)
	background(a.formation.Voter.WatchPeers)
	background(a.rollout.Agent.Run)
	background(a.membership.ScaleDown.Run)
	background(a.restore.Roster.Run)
	background(a.restore.Controller.Run)
	background(a.status.Monitor.RecordTimeline)
	if !a.session.Joining() {
		background(a.formation.Fitness.Run)
	}

	decree, err := a.awaitGo(ctx, superseded)
	if err != nil {
		return err
	}
	if superseded {
		return Permanent(a.supersededNodeError(decree))
	}
	if err := a.Journal.Enter(decree.Epoch); err != nil {
		return err
	}
	work.Go(func() error { return a.formation.Voter.WatchEpoch(ctx, decree.Epoch) })
	if err := a.formation.Node.ConfirmGo(ctx, decree); err != nil {
		return err
	}
	return a.serveAsMember(ctx, work, decree)
}

// serveAsMember obtains a role, runs the node, and eventually leaves the cluster. The member's background
// tasks keep running if another step fails permanently, and stop when this server leaves.
func (a *Agent) serveAsMember(ctx context.Context, work *errgroup.Group, d election.Decree) error {
	memberCtx := a.membership.Leaver.MemberContext(ctx)
	if a.Journal.Done(StepControlPlane) || a.Journal.Done(StepWorker) {
		work.Go(func() error { return a.status.Node.CheckRemoved(memberCtx, d) })
	}
	role, err := a.session.Registration.Register(memberCtx, work, d, func(ctx context.Context) error { return a.membership.Directory.Run(ctx, d) })
	if err != nil {
		return err
	}
	work.Go(func() error { return a.allowlist.Run(memberCtx, d) })
	work.Go(func() error { return a.joinPolicy.Keys.Run(memberCtx) })
	if err := a.runNode(memberCtx, work, d, role); err != nil || ctx.Err() != nil {
		return err
	}
	return a.membership.Leaver.Run(ctx, d, role)
}

// runNode creates and maintains this server's node. It returns nil when ctx is done or an operator tells
// this server to leave.
func (a *Agent) runNode(ctx context.Context, work *errgroup.Group, d election.Decree, role member.Role) error {
	if a.Journal.Done(StepLeaving) {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	work.Go(func() error {
		select {
		case <-ctx.Done():
		case <-a.membership.Leaver.OrderedToLeave():
		}
		stop()
		return nil
	})
	// A server that restores the cluster has nobody to follow until it is a node.
	follow := sync.OnceFunc(func() { work.Go(func() error { return a.rollout.Follower.Run(ctx, d, role) }) })
	if _, restores := a.restore.Rebuilder.Pending(); !restores {
		follow()
	}
	err := a.becomeNode(ctx, work, d, role)
	if err == nil {
		controlPlane := d.Mine || role == member.ControlPlane
		if !controlPlane {
			a.elasticIPs.Go(func() { a.routing.Announcer.Run(ctx, false) })
			a.elasticIPs.Go(func() { a.link.Run(ctx, false) })
		}
		a.elasticIPs.Go(func() { a.routing.Services.Run(ctx, controlPlane) })
		work.Go(func() error { return a.systemPods.Run(ctx, controlPlane) })
		follow()
		work.Go(func() error { return a.upkeep.Certificates.Run(ctx, d, role) })
		work.Go(func() error { return a.upkeep.Scheduler.Run(ctx) })
		if controlPlane {
			work.Go(func() error { return a.turns.Service.Tidy(ctx) })
		}
		work.Go(func() error { return a.upkeep.Snapshots.Run(ctx) })
		work.Go(func() error { return a.prober.Run(ctx) })
		work.Go(func() error { return a.kubeProbes.Run(ctx, controlPlane) })
		work.Go(func() error { return a.status.Node.ApplyLabels(ctx, role) })
		err = a.status.Node.Run(ctx)
	}
	if a.Journal.Done(StepLeaving) {
		return nil
	}
	return err
}

// becomeNode blocks until this server has initialised or joined the cluster.
func (a *Agent) becomeNode(ctx context.Context, work *errgroup.Group, d election.Decree, role member.Role) error {
	if err := a.catchUp(ctx, d); err != nil {
		return err
	}
	if err := a.formation.Node.AwaitFirewall(ctx); err != nil {
		return err
	}
	if err := a.endpoint.Start(ctx, work, d.Mine || role == member.ControlPlane); err != nil {
		return err
	}
	if !d.Mine && role != member.ControlPlane {
		return a.formation.Node.JoinWorker(ctx, work, d)
	}
	if err := a.rollout.Follower.FetchFullSpec(ctx, d); err != nil {
		return err
	}
	a.elasticIPs.Go(func() { a.elasticIPs.Run(ctx) })
	a.elasticIPs.Go(func() { a.routing.Announcer.Run(ctx, true) })
	work.Go(func() error { return a.restore.Repair.Run(ctx, d) })
	// kubeadm init uses the endpoint, so a server that creates or restores the cluster must be able to hold
	// it. Any other server may hold it only after it has joined.
	startLink := sync.OnceFunc(func() { a.elasticIPs.Go(func() { a.link.Run(ctx, true) }) })
	if _, restores := a.restore.Rebuilder.Pending(); d.Mine || restores || a.session.HasNode() {
		startLink()
	}
	var err error
	if d.Mine {
		work.Go(func() error { return a.formation.Node.RecordSealed(ctx) })
		err = a.formation.Node.Init(ctx, work, d)
	} else if err = a.restore.Rebuilder.Build(ctx); err == nil {
		err = a.formation.Node.JoinControlPlane(ctx, work, d)
	}
	if err == nil {
		startLink()
		work.Go(func() error { return a.applyAddons(ctx, d.Mine) })
		if _, trying := a.rollout.Spec.Pending(); !trying { // a rollback could not take back addresses from a new pool
			work.Go(func() error { return a.routing.Assigner.Run(ctx, a.serving.NodeAddresses()) })
		}
		work.Go(func() error { return a.serving.Run(ctx) })
	}
	return err
}

// catchUp adopts the spec revision and the agent of a sealed cluster before this server joins it.
func (a *Agent) catchUp(ctx context.Context, d election.Decree) error {
	if _, restores := a.restore.Rebuilder.Pending(); d.Phase != election.PhaseSealed || a.session.HasNode() || restores {
		return nil
	}
	return a.rollout.Follower.CatchUp(ctx)
}

// applyAddons runs concurrently with joins, because a node is not Ready until the pod network add-on is
// installed.
func (a *Agent) applyAddons(ctx context.Context, first bool) error {
	var was error
	err := a.Addons.Run(ctx, a.session.Self, first, func(list []member.AddonStatus, problem error) {
		a.session.Board.Update(func(s *member.Status) { s.Addons = list })
		if was != nil && problem == nil {
			a.session.Board.ClearProblem(was)
		} else if problem != nil {
			a.session.Board.SetProblem(problem)
		}
		was = problem
	})
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// startNetwork installs the routes. A server that was superseded or is leaving must not hold an Elastic
// IP: the route is withdrawn first, then the address is removed.
func (a *Agent) startNetwork(ctx context.Context, superseded bool) error {
	leaving := a.Journal.Done(StepLeaving)
	if leaving {
		if err := a.session.Board.WaitFor(ctx, "the Elastic IPs to be withdrawn", a.elasticIPs.Withdraw); err != nil {
			return err
		}
	}
	if superseded {
		if err := a.stopNodeUnits(ctx); err != nil {
			return err
		}
	}
	return a.routing.Network.AddRoutes(ctx, superseded || leaving)
}

// awaitGo blocks until GO is decided for any server. A joining server waits until the cluster that it pins
// is sealed, unless its node was superseded and will not start.
func (a *Agent) awaitGo(ctx context.Context, superseded bool) (election.Decree, error) {
	return a.session.AwaitDecree(ctx, func(d election.Decree) bool {
		if d.Phase == election.PhaseSealed || d.Phase == election.PhaseGo && (superseded || !a.session.Joining()) {
			return true
		}
		if d.Votes >= d.Quorum && d.Quorum > 0 && !a.session.Joining() && a.session.Board.Read().Phase == member.RollCall {
			a.session.Board.Enter(member.Deciding)
		}
		return false
	})
}
