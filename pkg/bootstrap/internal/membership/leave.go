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

// Steps in the journal (docs/formats.md): an operator ordered this server to leave,
// and it has left. Both outlive reboots; bootstrap reset takes them away.
const (
	StepLeaving = "leaving"
	StepLeft    = "left"
)

// ErrLeft ends the run of a server that has left; systemd starts the agent again,
// which then only says so.
var ErrLeft = errors.New("this server has left the cluster: the agent starts again, to say so and nothing else")

// LeftMessage is what a server that has left says.
const LeftMessage = "nothing: it has left the cluster, and stays out; to bring it back as a new server run bootstrap reset --yes and reboot"

// LeaveOrder is what an operator orders a server that shall leave.
type LeaveOrder string

// Orders.
const (
	OrderDrain LeaveOrder = "drain" // one round: what is returned is still there
	OrderLeave LeaveOrder = "leave" // do not come back
)

// Leaver takes this server out of its cluster, by an operator's order.
type Leaver struct {
	*session.Session
	journal  seam.Journal
	kubeadm  nodeResetter
	removals *Remover
	ips      addressWithdrawer
	ordered  chan struct{} // closed when an operator ordered it
	order    func()        // closes it
	endDuty  func()

	drainMu   sync.Mutex
	progress  drain.Progress // of the drain that an operator's command is running
	lastRound time.Time
}

// OrderedToLeave is closed when an operator has ordered this server to leave.
func (l *Leaver) OrderedToLeave() <-chan struct{} { return l.ordered }

// MemberContext is the context of what runs for a member. It ends when this server has left.
func (l *Leaver) MemberContext(ctx context.Context) context.Context {
	ctx, l.endDuty = context.WithCancel(ctx)
	return ctx
}

// StayOut is all that a server does that has left: it answers on its socket.
func (l *Leaver) StayOut(ctx context.Context) error {
	l.Board.Enter(member.Left)
	l.Board.SetWaiting(LeftMessage)
	<-ctx.Done()
	return nil
}

// Leaving weighs an operator's order to this server to leave its cluster. With yes it
// carries out one round of the drain, or begins the rest, which goes on by itself
// through whatever interrupts it.
func (l *Leaver) Leaving(ctx context.Context, yes bool, order LeaveOrder) ([]string, error) {
	switch {
	case order != OrderDrain && order != OrderLeave:
		return nil, fmt.Errorf("the order %q to a server that leaves is neither %s nor %s: run the bootstrap that the agent is", order, OrderDrain, OrderLeave)
	case !l.Connected.Load() && !l.journal.Done(StepLeft):
		return nil, fmt.Errorf("this server still starts: %w", agent.ErrNotReady)
	case l.journal.Done(StepLeft):
		return []string{"This server has already left."}, nil
	case l.journal.Done(StepLeaving):
		return []string{"This server is already leaving, and continues automatically; bootstrap status shows the progress."}, nil
	case l.Board.Read().Phase == member.Stopped:
		return nil, fmt.Errorf("%w: this server stopped for good, and nothing would go on here; bootstrap status says why; on another control plane, with this one off: bootstrap replace", agent.ErrRefused)
	case !l.HasNode():
		return nil, fmt.Errorf("%w: this server is no node of the cluster yet, so there is nothing to leave; to take it away run bootstrap reset --yes", agent.ErrRefused)
	}
	weighed, err := l.askOthers(ctx, agent.LeaveWeigh)
	if err != nil {
		return nil, l.onlyOne(ctx, err)
	}
	if !yes {
		l.restartDrain() // every run of the command begins with a dry run
		return weighed.Told, nil
	}
	if order == OrderDrain {
		return l.DrainRound(ctx)
	}
	l.Log.Warn("an operator's act", "act", "leave")
	if err := l.journal.Finish(StepLeaving); err != nil {
		return nil, err
	}
	l.order()
	return weighed.Told, nil
}

// drainAbandoned is the pause after which a round belongs to a new drain: the node may have
// been uncordoned meanwhile.
const drainAbandoned = time.Minute

func (l *Leaver) restartDrain() {
	l.drainMu.Lock()
	defer l.drainMu.Unlock()
	l.progress = drain.Progress{}
}

// DrainRound does one round of an operator's drain, and names the pods that are left. The
// command has the timeout.
func (l *Leaver) DrainRound(ctx context.Context) ([]string, error) {
	l.drainMu.Lock()
	defer l.drainMu.Unlock()
	if l.progress.Done() || l.Now().Sub(l.lastRound) > drainAbandoned {
		l.progress = drain.Progress{}
	}
	caller := drain.Caller{Session: l.Session,
		Evict: func(ctx context.Context, r *agent.DrainRequest) (agent.DrainReply, bool, error) {
			reply, err := l.request(ctx, agent.LeaveRequest{Step: agent.LeaveEvict, Drain: r})
			return reply.Drain, err != nil && strings.Contains(err.Error(), unknownLeaveStep), err
		},
		EvictAll: func(ctx context.Context) ([]string, error) {
			reply, err := l.askOthers(ctx, agent.LeaveDrain)
			return reply.Pods, err
		},
	}
	err := caller.Advance(ctx, &l.progress, func() {})
	l.lastRound = l.Now()
	return append([]string{}, l.progress.Left()...), err // [] in JSON when none is left, not null
}

// onlyOne says why nobody else takes this server out, where it is the last.
func (l *Leaver) onlyOne(ctx context.Context, err error) error {
	if errors.Is(err, agent.ErrRefused) {
		return err
	}
	rows, looked := l.Directory.Members(ctx)
	planes := 0
	for _, m := range rows {
		if m.Role == member.ControlPlane {
			planes++
		}
	}
	if looked == nil && planes == 1 && l.Board.Read().Role == member.ControlPlane {
		return fmt.Errorf("%w: this server is the only control plane, without it there is no cluster; to destroy the cluster: bootstrap reset --force", agent.ErrRefused)
	}
	return fmt.Errorf("no other control plane answers, and one of them must take this server out: start one, or let its agents' port through: %w: %w", err, agent.ErrNotReady)
}

// askOthers asks the other control planes for a step of this server's leave. What one
// refuses the others would refuse.
func (l *Leaver) askOthers(ctx context.Context, step agent.LeaveStep) (agent.LeaveReply, error) {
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

// Run takes this server out of its cluster, and returns when it is. Each step looks
// first, so a server that was interrupted goes through all of them again.
func (l *Leaver) Run(ctx context.Context, d election.Decree, role member.Role) error {
	l.Board.Enter(member.Leaving)
	l.ips.Wait() // one that was at it could bring back what is taken away below
	if role == member.ControlPlane {
		l.SetFlags(func(f *seam.Flags) { f.ControlPlane = false })
		if err := l.Board.WaitFor(ctx, "the Elastic IPs to be withdrawn", l.ips.Withdraw); err != nil {
			return err
		}
		if err := l.Board.WaitFor(ctx, "its turn to leave etcd", func(ctx context.Context) error { return l.leaveEtcd(ctx, d) }); err != nil {
			return err
		}
	}
	if _, serves := plan.Announces(l.Cluster.Spec, l.Self.Device, false); serves && role == member.Worker {
		// Before kubeadm reset ends the pods that the routers send to.
		if err := l.Board.WaitFor(ctx, "the addresses of Services to be withdrawn", l.ips.Withdraw); err != nil {
			return err
		}
	}
	if err := l.Board.WaitFor(ctx, "kubeadm reset", l.kubeadm.Reset); err != nil {
		return err
	}
	err := l.Board.WaitFor(ctx, "the other control planes to take this server out", func(ctx context.Context) error {
		_, err := l.askOthers(ctx, agent.LeaveEnd)
		return l.unlessRemoved(ctx, d, err)
	})
	if err != nil {
		return err
	}
	l.endDuty()
	if err := l.Board.WaitFor(ctx, "the directory to stop", l.Directory.DB.Stop); err != nil {
		return err
	}
	if err := l.journal.Finish(StepLeft); err != nil {
		return err
	}
	l.Log.Warn("left the cluster")
	return ErrLeft
}

// leaveEtcd has another control plane take this server's etcd out. It takes the turn
// to join for that: etcd's membership changes in one place at a time. The turn ends
// with this server's row.
func (l *Leaver) leaveEtcd(ctx context.Context, d election.Decree) error {
	_, err := l.Registration.AcquireJoin(ctx, d)
	if err == nil {
		_, err = l.askOthers(ctx, agent.LeaveEtcd)
	}
	return l.unlessRemoved(ctx, d, err)
}

// unlessRemoved drops an error when the cluster has removed this server: then it is
// refused everywhere, and what it asked for is done.
func (l *Leaver) unlessRemoved(ctx context.Context, d election.Decree, err error) error {
	if err == nil {
		return nil
	}
	if removed, asked := l.othersRemoved(ctx, d); asked == nil && removed {
		return nil
	}
	return err
}

// othersRemoved asks another control plane whether the cluster took this server out.
func (l *Leaver) othersRemoved(ctx context.Context, d election.Decree) (bool, error) {
	var standing agent.Standing
	err := l.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		standing, err = l.Fabric.Calls.Standing(ctx, p)
		return err
	})
	return standing.Removed, err
}

// IsRemoved says whether the cluster took this server out.
func (l *Leaver) IsRemoved(ctx context.Context, d election.Decree) (bool, error) {
	if l.Directory.Available.Load() {
		standing, err := l.removals.Standing(ctx, agent.Caller{Inst: l.Self.Inst})
		return standing.Removed, err
	}
	return l.othersRemoved(ctx, d)
}
