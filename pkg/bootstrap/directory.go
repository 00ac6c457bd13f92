package bootstrap

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// ownDirectory is the directory as this server has it: whether it answers, which
// generation runs, and what is wrong with it.
type ownDirectory struct {
	*session
	db        Directory
	authority Authority
	news      chan struct{} // of another generation

	answers    atomic.Bool
	generation atomic.Uint64          // the highest that this server heard of
	running    atomic.Uint64          // the one that it runs
	unanswered atomic.Pointer[error]  // why it does not answer
	lost       atomic.Pointer[string] // what is wrong, for status
	turnFor    atomic.Pointer[string] // what this server has the turn to join for
}

// open is the directory, if it answers.
func (o *ownDirectory) open() (Directory, error) {
	if !o.answers.Load() {
		return nil, fmt.Errorf("the directory of this server does not answer: %w", agent.ErrNotReady)
	}
	return o.db, nil
}

// heard takes in that a generation of the directory exists; lower ones are void.
func (o *ownDirectory) heard(generation uint64) {
	for {
		known := o.generation.Load()
		if generation <= known {
			return
		}
		if o.generation.CompareAndSwap(known, generation) {
			wake(o.news)
		}
	}
}

// recheck makes the directory's keeper read the Lease now.
func (o *ownDirectory) recheck() { wake(o.news) }

// serves says that the directory answers here, in that generation or a later one.
func (o *ownDirectory) serves(generation uint64) bool {
	return o.running.Load() >= generation && o.answers.Load()
}

// stands says whether the directory of this server is the one that the Lease
// names, or why that is not known.
func (o *ownDirectory) stands(ctx context.Context) error {
	l, found, err := o.authority.Lease(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", err, agent.ErrNotReady)
	}
	if running := o.running.Load(); found && l.Generation > running {
		o.heard(l.Generation)
		return fmt.Errorf("this server drops generation %d of the directory for generation %d: %w", running, l.Generation, agent.ErrNotReady)
	}
	return nil
}

// complain puts what is wrong with the directory into status; nil is nothing. It
// hinders no formed node from being Ready.
func (o *ownDirectory) complain(err error) {
	if err == nil {
		o.lost.Store(nil)
		return
	}
	text := err.Error()
	if why := o.unanswered.Load(); why != nil {
		text += " (here: " + (*why).Error() + ")"
	}
	o.lost.Store(&text)
}

// problem returns what complain last recorded.
func (o *ownDirectory) problem() string {
	if text := o.lost.Load(); text != nil {
		return *text
	}
	return ""
}

// Members reads the directory.
func (o *ownDirectory) Members(ctx context.Context) ([]member.Member, error) {
	db, err := o.open()
	if err != nil {
		return nil, err
	}
	return db.Members(ctx)
}

// row is the caller's row in the directory.
func (o *ownDirectory) row(ctx context.Context, from agent.Caller) (member.Member, error) {
	rows, err := o.Members(ctx)
	if err != nil {
		return member.Member{}, err
	}
	for _, m := range rows {
		if m.Inst == from.Inst && m.HW != member.UnknownHW { // else it is nobody's
			return m, nil
		}
	}
	return member.Member{}, fmt.Errorf("instance %s has no row in the directory: ask for a role first: %w", from.Inst, agent.ErrRefused)
}

// takeTurn asks for the turn to join for something else that this server does. The
// directory gives it again to who has it, as an agent may have started anew: here, one
// thing waits for the other.
func (o *ownDirectory) takeTurn(ctx context.Context, what string) (agent.JoinTurn, error) {
	if has := o.turnFor.Load(); has != nil && *has != what || has == nil && !o.turnFor.CompareAndSwap(nil, &what) {
		return agent.JoinTurn{Holder: o.self.Inst}, nil
	}
	turn, err := o.db.AcquireJoin(ctx, o.self.Inst)
	if !turn.Granted {
		o.turnFor.Store(nil)
	}
	return turn, err
}

// giveBack ends this server's turn to join, also when ctx has ended. One that cannot be
// given back is taken over by the next.
func (o *ownDirectory) giveBack(ctx context.Context, turn agent.JoinTurn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 12*time.Second) // outlasts an election
	defer cancel()
	if err := o.db.ReleaseJoin(ctx, o.self.Inst, turn.Token); err != nil {
		o.log.Warn("giving the turn to join back", "error", err)
	}
	o.turnFor.Store(nil)
}

// nameOf is the node name of an instance, or the instance.
func (o *ownDirectory) nameOf(ctx context.Context, inst string) string {
	if inst == "" {
		return ""
	}
	if row, err := o.row(ctx, agent.Caller{Inst: inst}); err == nil {
		return row.Name
	}
	return inst
}
