package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// renewJoinEvery is how often a holder renews the join turn, which is taken over after 3 minutes
// without a renewal.
const renewJoinEvery = 20 * time.Second

// planeTurn lets one control plane at a time touch what all of them are needed for: etcd's
// voters, API servers and those who lead. It is the turn that joins take.
type planeTurn struct {
	*session
}

// errand is what a control plane does in its turn.
type errand struct {
	kind string // of one kind a restarted agent takes the turn up again
	text string // begins the sentences about it, as "they are renewed"
	// waits says what it waits for when these control planes are not Ready, "" when for nothing.
	// nil waits for nobody.
	waits func(notReady []string) string
	do    func(ctx context.Context) error
}

// waitsForTurn is no failure, but what a control plane waits for.
type waitsForTurn struct{ Reason string }

func (w waitsForTurn) Error() string { return w.Reason }

// take does an errand, or says what it waits for.
func (t *planeTurn) take(ctx context.Context, e errand) error {
	release, err := t.acquire(ctx, e)
	if err != nil {
		return err
	}
	defer release()
	return e.do(ctx)
}

// acquire keeps the turn for an errand until release is called.
func (t *planeTurn) acquire(ctx context.Context, e errand) (release func(), err error) {
	if !t.directory.answers.Load() {
		return nil, errors.New(e.text + " once this server's directory answers, which assigns the turns")
	}
	if err := t.awaitOthers(ctx, e); err != nil { // who is not Ready may need the turn to join
		return nil, err
	}
	turn, err := t.directory.takeTurn(ctx, e.kind)
	if err != nil {
		return nil, fmt.Errorf("%s when it is this server's turn: %w", e.text, err)
	}
	if !turn.Granted {
		return nil, waitsForTurn{fmt.Sprintf("%s when it is this server's turn; %s has the turn now", e.text, t.directory.nameOf(ctx, turn.Holder))}
	}
	if err := t.awaitOthers(ctx, e); err != nil {
		t.directory.giveBack(ctx, turn)
		return nil, err
	}
	ctx, end := context.WithCancel(ctx)
	go t.renew(ctx, turn)
	return sync.OnceFunc(func() { end(); t.directory.giveBack(ctx, turn) }), nil
}

// resume takes the turn up again after a restart, as soon as it can be had, for what goes on
// with or without it. end gives it back.
func (t *planeTurn) resume(ctx context.Context, kind string) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var holder sync.WaitGroup
	if has := t.directory.turnFor.Load(); t.isControlPlane() && (has == nil || *has != kind) {
		holder.Go(func() {
			hold := errand{kind: kind, do: func(ctx context.Context) error { <-ctx.Done(); return nil }}
			_ = retry(ctx, func(ctx context.Context) error { return t.take(ctx, hold) }, func(error) {}) // it ends with ctx
		})
	}
	return func() { cancel(); holder.Wait() }
}

// renew keeps the turn, which another takes over after three silent minutes.
func (t *planeTurn) renew(ctx context.Context, turn agent.JoinTurn) {
	for sleep(ctx, renewJoinEvery) == nil {
		if err := t.directory.db.RenewJoin(ctx, t.self.Inst, turn.Token); err != nil && ctx.Err() == nil {
			t.log.Warn("renewing this server's turn", "error", err)
		}
	}
}

// awaitOthers says which control planes have to be Ready first.
func (t *planeTurn) awaitOthers(ctx context.Context, e errand) error {
	if e.waits == nil {
		return nil
	}
	rows, err := t.directory.db.Members(ctx)
	if err != nil {
		return fmt.Errorf("%s once the other control planes are known: %w", e.text, err)
	}
	var notReady []string
	for _, m := range rows {
		if m.Role != member.ControlPlane || m.Inst == t.self.Inst {
			continue
		}
		one, cancel := context.WithTimeout(ctx, askEach)
		st, err := t.fabric.Calls.Status(one, agent.Peer{Inst: m.Inst, Address: m.Address})
		cancel()
		if err != nil || st.Phase != member.Ready {
			notReady = append(notReady, m.Name)
		}
	}
	if waits := e.waits(notReady); waits != "" {
		return waitsForTurn{fmt.Sprintf("%s in turns; this server waits for %s", e.text, waits)}
	}
	return nil
}
