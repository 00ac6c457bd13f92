// Package bootstrap is the flow: how a server becomes a member of its cluster
// and stays one. Run reads top to bottom in the order of the boot. The flow
// knows the outside only through the small interfaces in seams.go.
//
// Floor 2, for muster's own programs.
package bootstrap

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Run brings this server into its cluster and keeps it there until ctx ends. It
// may be run again at any time: each step looks first and changes only what
// differs. serveLocal answers on the local socket, from the first moment on, so
// that status can tell whatever goes wrong.
func (a *Agent) Run(ctx context.Context, serveLocal func(context.Context, *Server) error) error {
	work, ctx := errgroup.WithContext(ctx)
	work.Go(func() error { return serveLocal(ctx, a.server) })
	work.Go(func() error { return a.Outward.Run(ctx) })
	work.Go(func() error { return a.status.monitor.watch(ctx) })
	work.Go(func() error {
		err := a.boot(ctx, work)
		if cause := permanentCause(err); cause != nil && ctx.Err() == nil {
			// Keep serving: a person must be able to ask why.
			a.session.board.stop(cause)
			<-ctx.Done()
			return nil
		}
		return err
	})
	err := work.Wait()
	a.routing.elasticIPs.wait()
	if err != nil && ctx.Err() == nil || err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// boot is the steps of docs/architecture.md, in order.
func (a *Agent) boot(ctx context.Context, work *errgroup.Group) error {
	background := func(run func(context.Context) error) { work.Go(func() error { return run(ctx) }) }
	if err := a.readDevice(ctx); err != nil {
		return err
	}
	settled, err := a.settleSelf(ctx)
	if err != nil {
		return err
	}
	if settled.Buried != "" {
		return a.stayDown(ctx, settled.Buried)
	}
	if a.Journal.Done(StepLeft) {
		return a.membership.leaver.stayOut(ctx)
	}
	void := slices.Contains(settled.State.VoidCAs(), a.Kubernetes.NodeCA())
	if err := a.startNetwork(ctx, void); err != nil {
		return err
	}
	background(a.routing.network.heal)
	background(a.routing.network.guardPorts)
	background(a.session.preparation.run)

	a.session.board.enter(member.RollCall)
	err = a.session.board.until(ctx, "the ports of the agents and the gossip", func(ctx context.Context) (err error) {
		a.session.fabric, err = a.Connect(ctx, a.session.self, a.server)
		return err
	})
	if err != nil {
		return err
	}
	a.formation.voter.start(ctx, work, settled)
	a.session.connected.Store(true)
	background(a.session.fabric.Run)
	background(a.formation.voter.watchPeers)
	background(a.rollout.agent.keep)
	background(a.membership.scaleDown.watch)
	background(a.recovery.roster.keep)
	background(a.recovery.controller.follow)
	background(a.status.monitor.keepMarks)
	if !a.session.joining() {
		background(a.formation.fitness.watch)
	}

	decree, err := a.decide(ctx, void)
	if err != nil {
		return err
	}
	if void {
		return Permanent(a.voidText(decree))
	}
	if err := a.Journal.Enter(decree.Epoch); err != nil {
		return err
	}
	work.Go(func() error { return a.formation.voter.watchEpoch(ctx, decree.Epoch) })
	if err := a.formation.node.standFirst(ctx, decree); err != nil {
		return err
	}
	return a.serveAsMember(ctx, work, decree)
}

// serveAsMember is a server's life in the cluster: it gets its role, becomes a node, and
// leaves one day. What runs for a member goes on when another step stopped for good, and
// ends when this server leaves.
func (a *Agent) serveAsMember(ctx context.Context, work *errgroup.Group, d election.Decree) error {
	running, hindered := a.Revisions.Running()
	a.rollout.known.runs(running.Revision, hindered)
	duty := a.membership.leaver.duty(ctx)
	if a.Journal.Done(StepControlPlane) || a.Journal.Done(StepWorker) {
		work.Go(func() error { return a.status.node.askRemoved(duty, d) })
	}
	role, err := a.session.registration.take(duty, work, d, func(ctx context.Context) error { return a.membership.directory.keep(ctx, d) })
	if err != nil {
		return err
	}
	work.Go(func() error { return a.membership.keys.keep(duty) })
	if err := a.runNode(duty, work, d, role); err != nil || ctx.Err() != nil {
		return err
	}
	return a.membership.leaver.leave(ctx, d, role)
}

// runNode makes this server a node and keeps it one. It returns without an error at the end
// of ctx, and when an operator orders this server to leave.
func (a *Agent) runNode(ctx context.Context, work *errgroup.Group, d election.Decree, role member.Role) error {
	if a.Journal.Done(StepLeaving) {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	work.Go(func() error {
		select {
		case <-ctx.Done():
		case <-a.membership.leaver.orderedToLeave():
		}
		stop()
		return nil
	})
	err := a.becomeNode(ctx, work, d, role)
	if err == nil {
		controlPlane := d.Mine || role == member.ControlPlane
		if !controlPlane {
			a.routing.elasticIPs.spawn(func() { a.routing.announcer.keep(ctx, false) })
		}
		a.routing.elasticIPs.spawn(func() { a.routing.services.follow(ctx, controlPlane) })
		work.Go(func() error { return a.rollout.follower.follow(ctx, d, role) })
		work.Go(func() error { return a.upkeep.certificates.keep(ctx, d, role) })
		work.Go(func() error { return a.upkeep.scheduler.keep(ctx) })
		if controlPlane {
			work.Go(func() error { return a.turns.server.tidy(ctx) })
		}
		work.Go(func() error { return a.upkeep.snapshots.keep(ctx) })
		work.Go(func() error { return a.status.node.mark(ctx, role) })
		err = a.status.node.stay(ctx)
	}
	if a.Journal.Done(StepLeaving) {
		return nil
	}
	return err
}

// becomeNode returns when this server has made the cluster, or joined it.
func (a *Agent) becomeNode(ctx context.Context, work *errgroup.Group, d election.Decree, role member.Role) error {
	if _, restores := a.recovery.rebuilder.pending(); d.Phase == election.PhaseSealed && !a.session.hasNode() && !restores {
		// An exchange of the agent needs its unit, which preparation installs.
		if err := a.session.preparation.await(ctx); err != nil {
			return err
		}
		if err := a.rollout.follower.catchUp(ctx, d); err != nil {
			return err
		}
	}
	if !d.Mine && role != member.ControlPlane {
		return a.formation.node.joinWorker(ctx, d)
	}
	if err := a.rollout.follower.widen(ctx, d); err != nil {
		return err
	}
	a.routing.elasticIPs.spawn(func() { a.routing.elasticIPs.hold(ctx) })
	a.routing.elasticIPs.spawn(func() { a.routing.announcer.keep(ctx, true) })
	work.Go(func() error { return a.recovery.repair.watch(ctx, d) })
	var err error
	if d.Mine {
		work.Go(func() error { return a.formation.node.rememberSealed(ctx) })
		err = a.formation.node.lead(ctx, d)
	} else if err = a.recovery.rebuilder.build(ctx); err == nil {
		err = a.formation.node.joinControlPlane(ctx, work, d)
	}
	if err == nil {
		work.Go(func() error { return a.applyAddons(ctx, d.Mine) })
		work.Go(func() error { return a.routing.assigner.assignAddresses(ctx) })
	}
	return err
}

// applyAddons runs beside the joins: a node is not Ready before its network is there,
// which is an add-on.
func (a *Agent) applyAddons(ctx context.Context, first bool) error {
	var was error
	err := a.Addons.Run(ctx, a.session.self, first, func(list []member.AddonStatus, problem error) {
		a.session.board.change(func(s *member.Status) { s.Addons = list })
		if was != nil && problem == nil {
			a.session.board.solved(was)
		} else if problem != nil {
			a.session.board.problem(problem)
		}
		was = problem
	})
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// startNetwork lays the routes. A server that is void, or leaves, has no Elastic IP: first
// the route goes, then the address.
func (a *Agent) startNetwork(ctx context.Context, void bool) error {
	leaving := a.Journal.Done(StepLeaving)
	if leaving {
		if err := a.session.board.until(ctx, "the Elastic IPs to be withdrawn", a.routing.elasticIPs.yield); err != nil {
			return err
		}
	}
	if void {
		if err := a.standDown(ctx); err != nil {
			return err
		}
	}
	return a.routing.network.layRoutes(ctx, void || leaving)
}

// decide returns when GO is decided, whoever holds it. A joining
// server waits until the cluster that it pins is sealed, unless its node is void
// and stays down.
func (a *Agent) decide(ctx context.Context, void bool) (election.Decree, error) {
	return a.session.awaitDecree(ctx, func(d election.Decree) bool {
		if d.Phase == election.PhaseSealed || d.Phase == election.PhaseGo && (void || !a.session.joining()) {
			return true
		}
		if d.Votes >= d.Quorum && d.Quorum > 0 && !a.session.joining() && a.session.board.read().Phase == member.RollCall {
			a.session.board.enter(member.Deciding)
		}
		return false
	})
}
