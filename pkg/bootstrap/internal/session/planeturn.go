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

// ControlPlaneLock lets one control plane at a time touch what all of them are needed for: etcd's
// voters, API servers and those who lead. It is the turn that joins take.
type ControlPlaneLock struct {
	*Session
}

// LockedTask is what a control plane does in its turn.
type LockedTask struct {
	Kind string // of one kind a restarted agent takes the turn up again
	Text string // begins the sentences about it, as "they are renewed"
	// Waits says what it waits for when these control planes are not Ready, "" when for nothing.
	// nil waits for nobody.
	Waits func(notReady []string) string
	Do    func(ctx context.Context) error
}

// WaitingError is no failure, but what a control plane waits for.
type WaitingError struct{ Reason string }

func (w WaitingError) Error() string { return w.Reason }

// Do does an errand, or says what it waits for.
func (t *ControlPlaneLock) Do(ctx context.Context, e LockedTask) error {
	release, err := t.Acquire(ctx, e)
	if err != nil {
		return err
	}
	defer release()
	return e.Do(ctx)
}

// Acquire keeps the turn for an errand until release is called.
func (t *ControlPlaneLock) Acquire(ctx context.Context, e LockedTask) (release func(), err error) {
	if !t.Directory.Available.Load() {
		return nil, errors.New(e.Text + " once this server's directory answers, which assigns the turns")
	}
	if err := t.awaitOthers(ctx, e); err != nil { // who is not Ready may need the turn to join
		return nil, err
	}
	turn, err := t.Directory.AcquireTurn(ctx, e.Kind)
	if err != nil {
		return nil, fmt.Errorf("%s when it is this server's turn: %w", e.Text, err)
	}
	if !turn.Granted {
		return nil, WaitingError{fmt.Sprintf("%s when it is this server's turn; %s has the turn now", e.Text, t.Directory.NameOf(ctx, turn.Holder))}
	}
	if err := t.awaitOthers(ctx, e); err != nil {
		t.Directory.ReleaseTurn(ctx, turn)
		return nil, err
	}
	ctx, end := context.WithCancel(ctx)
	go t.renew(ctx, turn)
	return sync.OnceFunc(func() { end(); t.Directory.ReleaseTurn(ctx, turn) }), nil
}

// Resume takes the turn up again after a restart, as soon as it can be had, for what goes on
// with or without it. end gives it back.
func (t *ControlPlaneLock) Resume(ctx context.Context, kind string) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var holder sync.WaitGroup
	if has := t.Directory.turnFor.Load(); t.IsControlPlane() && (has == nil || *has != kind) {
		holder.Go(func() {
			hold := LockedTask{Kind: kind, Do: func(ctx context.Context) error { <-ctx.Done(); return nil }}
			_ = Retry(ctx, func(ctx context.Context) error { return t.Do(ctx, hold) }, func(error) {}) // it ends with ctx
		})
	}
	return func() { cancel(); holder.Wait() }
}

// renew keeps the turn, which another takes over after three silent minutes.
func (t *ControlPlaneLock) renew(ctx context.Context, turn agent.JoinTurn) {
	for Sleep(ctx, RenewJoinEvery) == nil {
		if err := t.Directory.DB.RenewJoin(ctx, t.Self.Inst, turn.Token); err != nil && ctx.Err() == nil {
			t.Log.Warn("renewing this server's turn", "error", err)
		}
	}
}

// awaitOthers says which control planes have to be Ready first.
func (t *ControlPlaneLock) awaitOthers(ctx context.Context, e LockedTask) error {
	if e.Waits == nil {
		return nil
	}
	rows, err := t.Directory.DB.Members(ctx)
	if err != nil {
		return fmt.Errorf("%s once the other control planes are known: %w", e.Text, err)
	}
	var notReady []string
	for _, m := range rows {
		if m.Role != member.ControlPlane || m.Inst == t.Self.Inst {
			continue
		}
		one, cancel := context.WithTimeout(ctx, StatusTimeout)
		st, err := t.Fabric.Calls.Status(one, agent.Peer{Inst: m.Inst, Address: m.Address})
		cancel()
		if err != nil || st.Phase != member.Ready {
			notReady = append(notReady, m.Name)
		}
	}
	if waits := e.Waits(notReady); waits != "" {
		return WaitingError{fmt.Sprintf("%s in turns; this server waits for %s", e.Text, waits)}
	}
	return nil
}
