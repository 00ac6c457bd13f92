package session

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// RenewJoinEvery is how often a holder renews the join turn, which is taken over after 3 minutes
// without a renewal.
const RenewJoinEvery = 20 * time.Second

// ControlPlaneLock lets one control plane at a time disrupt what the control planes provide together: etcd
// voters, API servers and leader-elected components. It uses the join turn.
type ControlPlaneLock struct {
	*Session
}

// LockedTask is a task that a control plane runs while it holds the lock.
type LockedTask struct {
	Kind string // a restarted agent reacquires the lock for a task of the same kind
	Text string // a clause that starts status messages, such as "renewal will start"
	// Waits returns what the task waits for while the given control planes are not Ready, or "" if it can
	// proceed. If Waits is nil, the task never waits.
	Waits func(notReady []string) string
	Do    func(ctx context.Context) error
}

// WaitingError reports that a control plane is waiting, rather than that it has failed.
type WaitingError struct{ Reason string }

func (w WaitingError) Error() string { return w.Reason }

// Do runs the task under the lock, or returns an error that explains the wait.
func (l *ControlPlaneLock) Do(ctx context.Context, task LockedTask) error {
	release, err := l.Acquire(ctx, task)
	if err != nil {
		return err
	}
	defer release()
	return task.Do(ctx)
}

// Acquire takes the lock for a task and holds it until release is called.
func (l *ControlPlaneLock) Acquire(ctx context.Context, task LockedTask) (release func(), err error) {
	if !l.Directory.Available.Load() {
		return nil, errors.New(task.Text + " once the directory is available on this server")
	}
	if err := l.checkOthersReady(ctx, task); err != nil { // a control plane that is not Ready may need the turn to join
		return nil, err
	}
	turn, err := l.Directory.AcquireTurn(ctx, task.Kind)
	if err != nil {
		return nil, fmt.Errorf("%s once this server acquires the join turn: %w", task.Text, err)
	}
	if !turn.Granted {
		return nil, WaitingError{fmt.Sprintf("%s once this server acquires the join turn (currently held by %s)", task.Text, l.Directory.NameOf(ctx, turn.Holder))}
	}
	if err := l.checkOthersReady(ctx, task); err != nil {
		l.Directory.ReleaseTurn(ctx, turn)
		return nil, err
	}
	ctx, end := context.WithCancel(ctx)
	go l.renew(ctx, turn)
	return sync.OnceFunc(func() { end(); l.Directory.ReleaseTurn(ctx, turn) }), nil
}

// Resume reacquires the lock in the background after a restart, for a task that continues with or without
// it. end releases the lock.
func (l *ControlPlaneLock) Resume(ctx context.Context, kind string) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var holder sync.WaitGroup
	if has := l.Directory.turnKind.Load(); l.IsControlPlane() && (has == nil || *has != kind) {
		holder.Go(func() {
			hold := LockedTask{Kind: kind, Do: func(ctx context.Context) error { <-ctx.Done(); return nil }}
			_ = Retry(ctx, func(ctx context.Context) error { return l.Do(ctx, hold) }, func(error) {}) // fails only when ctx is done
		})
	}
	return func() { cancel(); holder.Wait() }
}

// renew keeps renewing the turn, which another server may take over after three minutes without a renewal.
func (l *ControlPlaneLock) renew(ctx context.Context, turn agent.JoinTurn) {
	for Sleep(ctx, RenewJoinEvery) == nil {
		if err := l.Directory.DB.RenewJoin(ctx, l.Self.Inst, turn.Token); err != nil && ctx.Err() == nil {
			l.Log.Warn("cannot renew the join turn", "error", err)
		}
	}
}

// checkOthersReady returns an error if the task must wait for other control planes to become Ready.
func (l *ControlPlaneLock) checkOthersReady(ctx context.Context, task LockedTask) error {
	if task.Waits == nil {
		return nil
	}
	rows, err := l.Directory.DB.Members(ctx)
	if err != nil {
		return fmt.Errorf("%s once the other control planes can be listed: %w", task.Text, err)
	}
	var notReady []string
	for _, m := range rows {
		if m.Role != member.ControlPlane || m.Inst == l.Self.Inst {
			continue
		}
		one, cancel := context.WithTimeout(ctx, StatusTimeout)
		st, err := l.Fabric.Calls.Status(one, agent.Peer{Inst: m.Inst, Address: m.Address})
		cancel()
		if err != nil || st.Phase != member.Ready {
			notReady = append(notReady, m.Name)
		}
	}
	if waits := task.Waits(notReady); waits != "" {
		return WaitingError{fmt.Sprintf("%s on one control plane at a time; waiting for %s", task.Text, waits)}
	}
	return nil
}
