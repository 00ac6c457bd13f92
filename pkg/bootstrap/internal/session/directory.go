package session

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/member"
)

// LocalDirectory is the directory as this server has it: whether it answers, which
// generation runs, and what is wrong with it.
type LocalDirectory struct {
	*Session
	DB        seam.Directory
	Authority seam.Authority
	Changed   chan struct{} // of another generation

	Available  atomic.Bool
	Generation atomic.Uint64          // the highest that this server heard of
	Running    atomic.Uint64          // the one that it runs
	LastError  atomic.Pointer[error]  // why it does not answer
	lost       atomic.Pointer[string] // what is wrong, for status
	turnFor    atomic.Pointer[string] // what this server has the turn to join for
}

// Open is the directory, if it answers.
func (o *LocalDirectory) Open() (seam.Directory, error) {
	if !o.Available.Load() {
		return nil, fmt.Errorf("the directory of this server does not answer: %w", agent.ErrNotReady)
	}
	return o.DB, nil
}

// ObserveGeneration takes in that a generation of the directory exists; lower ones are void.
func (o *LocalDirectory) ObserveGeneration(generation uint64) {
	for {
		known := o.Generation.Load()
		if generation <= known {
			return
		}
		if o.Generation.CompareAndSwap(known, generation) {
			Wake(o.Changed)
		}
	}
}

// Recheck makes the directory's keeper read the Lease now.
func (o *LocalDirectory) Recheck() { Wake(o.Changed) }

// Serves says that the directory answers here, in that generation or a later one.
func (o *LocalDirectory) Serves(generation uint64) bool {
	return o.Running.Load() >= generation && o.Available.Load()
}

// CheckCurrent says whether the directory of this server is the one that the Lease
// names, or why that is not known.
func (o *LocalDirectory) CheckCurrent(ctx context.Context) error {
	l, found, err := o.Authority.Lease(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", err, agent.ErrNotReady)
	}
	if running := o.Running.Load(); found && l.Generation > running {
		o.ObserveGeneration(l.Generation)
		return fmt.Errorf("this server drops generation %d of the directory for generation %d: %w", running, l.Generation, agent.ErrNotReady)
	}
	return nil
}

// SetProblem puts what is wrong with the directory into status; nil is nothing. It
// hinders no formed node from being Ready.
func (o *LocalDirectory) SetProblem(err error) {
	if err == nil {
		o.lost.Store(nil)
		return
	}
	text := err.Error()
	if why := o.LastError.Load(); why != nil {
		text += " (here: " + (*why).Error() + ")"
	}
	o.lost.Store(&text)
}

// Problem returns what complain last recorded.
func (o *LocalDirectory) Problem() string {
	if text := o.lost.Load(); text != nil {
		return *text
	}
	return ""
}

// Members reads the directory.
func (o *LocalDirectory) Members(ctx context.Context) ([]member.Member, error) {
	db, err := o.Open()
	if err != nil {
		return nil, err
	}
	return db.Members(ctx)
}

// Member is the caller's row in the directory.
func (o *LocalDirectory) Member(ctx context.Context, from agent.Caller) (member.Member, error) {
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

// AcquireTurn asks for the turn to join for something else that this server does. The
// directory gives it again to who has it, as an agent may have started anew: here, one
// thing waits for the other.
func (o *LocalDirectory) AcquireTurn(ctx context.Context, what string) (agent.JoinTurn, error) {
	if has := o.turnFor.Load(); has != nil && *has != what || has == nil && !o.turnFor.CompareAndSwap(nil, &what) {
		return agent.JoinTurn{Holder: o.Self.Inst}, nil
	}
	turn, err := o.DB.AcquireJoin(ctx, o.Self.Inst)
	if !turn.Granted {
		o.turnFor.Store(nil)
	}
	return turn, err
}

// ReleaseTurn ends this server's turn to join, also when ctx has ended. One that cannot be
// given back is taken over by the next.
func (o *LocalDirectory) ReleaseTurn(ctx context.Context, turn agent.JoinTurn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 12*time.Second) // outlasts an election
	defer cancel()
	if err := o.DB.ReleaseJoin(ctx, o.Self.Inst, turn.Token); err != nil {
		o.Log.Warn("giving the turn to join back", "error", err)
	}
	o.turnFor.Store(nil)
}

// NameOf is the node name of an instance, or the instance.
func (o *LocalDirectory) NameOf(ctx context.Context, inst string) string {
	if inst == "" {
		return ""
	}
	if row, err := o.Member(ctx, agent.Caller{Inst: inst}); err == nil {
		return row.Name
	}
	return inst
}
