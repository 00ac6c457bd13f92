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
	work.Go(func() error { return a.server.lookout.watch(ctx) })
	work.Go(func() error {
		err := a.boot(ctx, work)
		var stop permanentError
		if errors.As(err, &stop) && ctx.Err() == nil {
			// Keep serving: a person must be able to ask why.
			a.board.stop(stop.error)
			<-ctx.Done()
			return nil
		}
		return err
	})
	err := work.Wait()
	a.elasticIPs.announcers.Wait()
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
		return a.leaving.stayOut(ctx)
	}
	void := slices.Contains(settled.State.VoidCAs(), a.Kubernetes.NodeCA())
	if err := a.startNetwork(ctx, void); err != nil {
		return err
	}
	background(a.network.heal)
	background(a.network.guardPorts)
	background(a.host.run)

	a.board.enter(member.RollCall)
	err = a.board.until(ctx, "the ports of the agents and the gossip", func(ctx context.Context) (err error) {
		a.fabric, err = a.Connect(ctx, a.self, a.server)
		return err
	})
	if err != nil {
		return err
	}
	a.voter.start(ctx, work, settled)
	a.connected.Store(true)
	background(a.fabric.Run)
	background(a.voter.watchPeers)
	background(a.exchange.keep)
	background(a.scaleDown.watch)
	background(a.server.roster.keep)
	background(a.server.lives.follow)
	background(a.server.lookout.keepMarks)
	if !a.joining() {
		background(a.fitness.watch)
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
	work.Go(func() error { return a.voter.watchEpoch(ctx, decree.Epoch) })
	if err := a.node.standFirst(ctx, decree); err != nil {
		return err
	}
	return a.serveAsMember(ctx, work, decree)
}

// serveAsMember is a server's life in the cluster: it gets its role, becomes a node, and
// leaves one day. What runs for a member goes on when another step stopped for good, and
// ends when this server leaves.
func (a *Agent) serveAsMember(ctx context.Context, work *errgroup.Group, d election.Decree) error {
	running, hindered := a.Revisions.Running()
	a.spec.known.runs(running.Revision, hindered)
	duty := a.leaving.duty(ctx)
	if a.Journal.Done(StepControlPlane) || a.Journal.Done(StepWorker) {
		work.Go(func() error { return a.nodeWatch.askRemoved(duty, d) })
	}
	role, err := a.registration.take(duty, work, d, func(ctx context.Context) error { return a.keeper.keep(ctx, d) })
	if err != nil {
		return err
	}
	work.Go(func() error { return a.server.keyKeeper.keep(duty) })
	if err := a.runNode(duty, work, d, role); err != nil || ctx.Err() != nil {
		return err
	}
	return a.leaving.leave(ctx, d, role)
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
		case <-a.leaving.ordered:
		}
		stop()
		return nil
	})
	err := a.becomeNode(ctx, work, d, role)
	if err == nil {
		controlPlane := d.Mine || role == member.ControlPlane
		if !controlPlane {
			a.elasticIPs.announcers.Go(func() { a.announcer.keep(ctx, false) })
		}
		a.elasticIPs.announcers.Go(func() { a.services.follow(ctx, controlPlane) })
		work.Go(func() error { return a.spec.follow(ctx, d, role) })
		work.Go(func() error { return a.certificates.keep(ctx, d, role) })
		work.Go(func() error { return a.upkeeper.keep(ctx) })
		if controlPlane {
			work.Go(func() error { return a.server.turns.tidy(ctx) })
		}
		work.Go(func() error { return a.server.snapshotKeeper.keep(ctx) })
		work.Go(func() error { return a.nodeWatch.mark(ctx, role) })
		err = a.nodeWatch.stay(ctx)
	}
	if a.Journal.Done(StepLeaving) {
		return nil
	}
	return err
}

// becomeNode returns when this server has made the cluster, or joined it.
func (a *Agent) becomeNode(ctx context.Context, work *errgroup.Group, d election.Decree, role member.Role) error {
	if _, restores := a.server.rebuilder.pending(); d.Phase == election.PhaseSealed && !hasNode(a.Kubernetes) && !restores {
		// An exchange of the agent needs its unit, which preparation installs.
		if err := a.host.await(ctx); err != nil {
			return err
		}
		if err := a.spec.catchUp(ctx, d); err != nil {
			return err
		}
	}
	if !d.Mine && role != member.ControlPlane {
		return a.node.joinWorker(ctx, d)
	}
	if err := a.spec.widen(ctx, d); err != nil {
		return err
	}
	a.elasticIPs.announcers.Go(func() { a.elasticIPs.hold(ctx) })
	a.elasticIPs.announcers.Go(func() { a.announcer.keep(ctx, true) })
	work.Go(func() error { return a.etcdRepair.watch(ctx, d) })
	var err error
	if d.Mine {
		work.Go(func() error { return a.node.rememberSealed(ctx) })
		err = a.node.lead(ctx, d)
	} else if err = a.server.rebuilder.build(ctx); err == nil {
		err = a.node.joinControlPlane(ctx, work, d)
	}
	if err == nil {
		work.Go(func() error { return a.applyAddons(ctx, d.Mine) })
		work.Go(func() error { return a.assignAddresses(ctx) })
	}
	return err
}

// applyAddons runs beside the joins: a node is not Ready before its network is there,
// which is an add-on.
func (a *Agent) applyAddons(ctx context.Context, first bool) error {
	var was error
	err := a.Addons.Run(ctx, a.self, first, func(list []member.AddonStatus, problem error) {
		a.board.change(func(s *member.Status) { s.Addons = list })
		if was != nil && problem == nil {
			a.board.solved(was)
		} else if problem != nil {
			a.board.problem(problem)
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
		if err := a.board.until(ctx, "the Elastic IPs to be withdrawn", a.elasticIPs.yield); err != nil {
			return err
		}
	}
	if void {
		if err := a.standDown(ctx); err != nil {
			return err
		}
	}
	return a.network.layRoutes(ctx, void || leaving)
}

// decide returns when GO is decided, whoever holds it. A joining
// server waits until the cluster that it pins is sealed, unless its node is void
// and stays down.
func (a *Agent) decide(ctx context.Context, void bool) (election.Decree, error) {
	return a.awaitDecree(ctx, func(d election.Decree) bool {
		if d.Phase == election.PhaseSealed || d.Phase == election.PhaseGo && (void || !a.joining()) {
			return true
		}
		if d.Votes >= d.Quorum && d.Quorum > 0 && !a.joining() && a.board.read().Phase == member.RollCall {
			a.board.enter(member.Deciding)
		}
		return false
	})
}
