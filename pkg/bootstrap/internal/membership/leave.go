package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Journal steps (docs/formats.md) which record that an operator ordered this server to leave, and that
// it has left. Both persist across reboots until bootstrap reset removes them.
const (
	StepLeaving = "leaving"
	StepLeft    = "left"
)

// ErrLeft ends the agent's run once this server has left. systemd restarts the agent, which then only
// reports that state.
var ErrLeft = errors.New("this server has left the cluster; restarting the agent to report status only")

// LeftMessage is the value of Status.Waiting on a server that has left.
const LeftMessage = "an operator to reset this server, which has left the cluster; to rejoin as a new server, run bootstrap reset --yes and reboot"

// LeaveOrder is the step that bootstrap leave requests from the agent.
type LeaveOrder string

// Values of LeaveOrder.
const (
	OrderDrain LeaveOrder = "drain" // run one drain round and return the remaining pods
	OrderLeave LeaveOrder = "leave" // leave the cluster permanently
)

// Leaver removes this server from its cluster at an operator's request.
type Leaver struct {
	*session.Session
	journal             seam.Journal
	kubeadm             nodeResetter
	removals            *Remover
	ips                 addressWithdrawer
	ordered             chan struct{} // closed when an operator orders this server to leave
	order               func()        // closes ordered
	cancelMemberContext func()

	drainMu   sync.Mutex
	progress  drain.Progress // of the drain that bootstrap leave is running
	lastRound time.Time
}

// OrderedToLeave returns a channel that is closed when an operator orders this server to leave.
func (l *Leaver) OrderedToLeave() <-chan struct{} { return l.ordered }

// MemberContext returns the context for tasks that run only while this server is a member. It is
// cancelled when the server has left.
func (l *Leaver) MemberContext(ctx context.Context) context.Context {
	ctx, l.cancelMemberContext = context.WithCancel(ctx)
	return ctx
}

// StayOut reports that this server has left, and blocks until ctx is cancelled. Such a server only
// serves its local socket.
func (l *Leaver) StayOut(ctx context.Context) error {
	l.Board.Enter(member.Left)
	l.Board.SetWaiting(LeftMessage)
	<-ctx.Done()
	return nil
}

// Leaving describes what leaving the cluster would do. If yes is set, it runs one drain round or
// starts the remaining steps, which resume automatically after any interruption.
func (l *Leaver) Leaving(ctx context.Context, yes bool, order LeaveOrder) ([]string, error) {
	switch {
	case order != OrderDrain && order != OrderLeave:
		return nil, fmt.Errorf("invalid leave order %q: must be %s or %s; use the same bootstrap version as the running agent", order, OrderDrain, OrderLeave)
	case !l.Connected.Load() && !l.journal.Done(StepLeft):
		return nil, fmt.Errorf("the agent is still starting: %w", agent.ErrNotReady)
	case yes && order == OrderDrain && (l.journal.Done(StepLeaving) || l.journal.Done(StepLeft)):
		return []string{}, nil // the caller takes every entry for a remaining pod
	case l.journal.Done(StepLeft):
		return []string{"This server has already left."}, nil
	case l.journal.Done(StepLeaving):
		return []string{"This server is already leaving and will continue automatically. Run bootstrap status to see the progress."}, nil
	case l.Board.Read().Phase == member.Stopped:
		return nil, fmt.Errorf("%w: this server has stopped with a permanent error and cannot leave (see bootstrap status); power it off and run bootstrap replace on another control plane", agent.ErrRefused)
	case !l.HasNode():
		return nil, fmt.Errorf("%w: this server has not joined the cluster yet; to remove it, run bootstrap reset --yes", agent.ErrRefused)
	}
	dryRun, err := l.requestStep(ctx, agent.LeaveWeigh)
	if err != nil {
		return nil, l.explainLeaveError(ctx, err)
	}
	if !yes {
		l.restartDrain() // every run of the command starts with a dry run
		return dryRun.Told, nil
	}
	if order == OrderDrain {
		return l.DrainRound(ctx)
	}
	l.Log.Warn("operator command", "act", "leave")
	if err := l.journal.Finish(StepLeaving); err != nil {
		return nil, err
	}
	l.order()
	return dryRun.Told, nil
}

// drainIdleTimeout is the idle time after which a round starts a new drain, because the node may have
// been uncordoned in the meantime.
const drainIdleTimeout = time.Minute

func (l *Leaver) restartDrain() {
	l.drainMu.Lock()
	defer l.drainMu.Unlock()
	l.progress = drain.Progress{}
}

// DrainRound runs one round of an operator's drain and returns the remaining pods. The command
// enforces the timeout.
func (l *Leaver) DrainRound(ctx context.Context) ([]string, error) {
	l.drainMu.Lock()
	defer l.drainMu.Unlock()
	if l.progress.Done() || l.Now().Sub(l.lastRound) > drainIdleTimeout {
		l.progress = drain.Progress{}
	}
	caller := drain.Caller{Session: l.Session,
		Evict: func(ctx context.Context, r *agent.DrainRequest) (agent.DrainReply, bool, error) {
			reply, err := l.request(ctx, agent.LeaveRequest{Step: agent.LeaveEvict, Drain: r})
			return reply.Drain, err != nil && strings.Contains(err.Error(), unknownLeaveStep), err
		},
		EvictAll: func(ctx context.Context) ([]string, error) {
			reply, err := l.requestStep(ctx, agent.LeaveDrain)
			return reply.Pods, err
		},
	}
	err := caller.Advance(ctx, &l.progress, func() {})
	l.lastRound = l.Now()
	return append([]string{}, l.progress.Left()...), err // encode an empty list as [], not null
}

// explainLeaveError explains why no other control plane accepted the request: this server is the only
// one, or the others are unreachable.
func (l *Leaver) explainLeaveError(ctx context.Context, err error) error {
	if errors.Is(err, agent.ErrRefused) {
		return err
	}
	rows, listErr := l.Directory.Members(ctx)
	planes := 0
	for _, m := range rows {
		if m.Role == member.ControlPlane {
			planes++
		}
	}
	if listErr == nil && planes == 1 && l.Board.Read().Role == member.ControlPlane {
		return fmt.Errorf("%w: this server is the only control plane and cannot leave; to destroy the cluster, run bootstrap reset --force", agent.ErrRefused)
	}
	return fmt.Errorf("no other control plane is reachable to remove this server; power one on, or allow traffic to its agent port: %w: %w", err, agent.ErrNotReady)
}

// requestStep asks another control plane to run one step of this server's removal. A refusal is final,
// because the other control planes would refuse too.
func (l *Leaver) requestStep(ctx context.Context, step agent.LeaveStep) (agent.LeaveReply, error) {
	return l.request(ctx, agent.LeaveRequest{Step: step})
}

func (l *Leaver) request(ctx context.Context, r agent.LeaveRequest) (agent.LeaveReply, error) {
	var reply agent.LeaveReply
	var refused error
	err := l.CallControlPlane(ctx, l.Fence.Decree(), func(ctx context.Context, p agent.Peer) (err error) {
		if reply, err = l.Fabric.Calls.Leave(ctx, p, r); errors.Is(err, agent.ErrRefused) {
			refused = err
			return nil
		}
		return err
	})
	return reply, errors.Join(refused, err)
}

// Run removes this server from its cluster. Every step is idempotent, so an interrupted run starts
// again from the beginning.
func (l *Leaver) Run(ctx context.Context, d election.Decree, role member.Role) error {
	l.Board.Enter(member.Leaving)
	l.ips.Wait() // a running task could restore the addresses that are withdrawn below
	if role == member.ControlPlane {
		l.SetFlags(func(f *seam.Flags) { f.ControlPlane = false })
		if err := l.Board.WaitFor(ctx, "the Elastic IPs to be withdrawn", l.ips.Withdraw); err != nil {
			return err
		}
		if err := l.Board.WaitFor(ctx, "the join turn, which is required to leave etcd", func(ctx context.Context) error { return l.leaveEtcd(ctx, d) }); err != nil {
			return err
		}
	}
	if _, serves := plan.Announces(l.Cluster.Spec, l.Self.Device, false); (serves || l.Cluster.Spec.Network.UsesLink()) && role == member.Worker {
		// Withdraw before kubeadm reset stops the pods that receive the traffic.
		if err := l.Board.WaitFor(ctx, "the Service addresses to be withdrawn", l.ips.Withdraw); err != nil {
			return err
		}
	}
	if err := l.Board.WaitFor(ctx, "kubeadm reset", l.kubeadm.Reset); err != nil {
		return err
	}
	err := l.Board.WaitFor(ctx, "another control plane to remove this server", func(ctx context.Context) error {
		_, err := l.requestStep(ctx, agent.LeaveEnd)
		return l.unlessRemoved(ctx, d, err)
	})
	if err != nil {
		return err
	}
	l.cancelMemberContext()
	if err := l.Board.WaitFor(ctx, "the directory to stop", l.Directory.DB.Stop); err != nil {
		return err
	}
	if err := l.journal.Finish(StepLeft); err != nil {
		return err
	}
	l.Log.Warn("left the cluster")
	return ErrLeft
}

// leaveEtcd asks another control plane to remove this server's etcd member. It acquires the join turn
// first, which serialises etcd membership changes. The turn is released when this server's row is
// deleted.
func (l *Leaver) leaveEtcd(ctx context.Context, d election.Decree) error {
	_, err := l.Registration.AcquireJoin(ctx, d)
	if err == nil {
		_, err = l.requestStep(ctx, agent.LeaveEtcd)
	}
	return l.unlessRemoved(ctx, d, err)
}

// unlessRemoved ignores err if the cluster has already removed this server. All its requests are then
// refused, but their purpose has been achieved.
func (l *Leaver) unlessRemoved(ctx context.Context, d election.Decree, err error) error {
	if err == nil {
		return nil
	}
	if removed, queryErr := l.othersRemoved(ctx, d); queryErr == nil && removed {
		return nil
	}
	return err
}

// othersRemoved asks another control plane whether this server has been removed.
func (l *Leaver) othersRemoved(ctx context.Context, d election.Decree) (bool, error) {
	var standing agent.Standing
	err := l.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		standing, err = l.Fabric.Calls.Standing(ctx, p)
		return err
	})
	return standing.Removed, err
}

// IsRemoved reports whether this server has been removed from the cluster.
func (l *Leaver) IsRemoved(ctx context.Context, d election.Decree) (bool, error) {
	if l.Directory.Available.Load() {
		standing, err := l.removals.Standing(ctx, agent.Caller{Inst: l.Self.Inst})
		return standing.Removed, err
	}
	return l.othersRemoved(ctx, d)
}
