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

// LocalDirectory tracks the directory on this server: its availability, its generation and any problem.
type LocalDirectory struct {
	*Session
	DB        seam.Directory
	Authority seam.Authority
	Changed   chan struct{} // signals that the generation may have changed

	Available  atomic.Bool
	Generation atomic.Uint64          // the highest generation observed
	Running    atomic.Uint64          // the generation that this server runs
	LastError  atomic.Pointer[error]  // why the directory is unavailable
	problem    atomic.Pointer[string] // shown in status
	turnKind   atomic.Pointer[string] // the kind of task for which this server holds the join turn
}

// Open returns the directory if it is available.
func (d *LocalDirectory) Open() (seam.Directory, error) {
	if !d.Available.Load() {
		return nil, fmt.Errorf("the directory on this server is unavailable: %w", agent.ErrNotReady)
	}
	return d.DB, nil
}

// ObserveGeneration records that a generation of the directory exists, which makes lower ones obsolete.
func (d *LocalDirectory) ObserveGeneration(generation uint64) {
	for {
		known := d.Generation.Load()
		if generation <= known {
			return
		}
		if d.Generation.CompareAndSwap(known, generation) {
			Wake(d.Changed)
		}
	}
}

// Recheck makes the directory controller read the Lease immediately.
func (d *LocalDirectory) Recheck() { Wake(d.Changed) }

// Serves reports whether the local directory is available in the given generation or a later one.
func (d *LocalDirectory) Serves(generation uint64) bool {
	return d.Running.Load() >= generation && d.Available.Load()
}

// CheckCurrent returns an error unless the local directory is known to be as recent as the generation in
// the Lease.
func (d *LocalDirectory) CheckCurrent(ctx context.Context) error {
	l, found, err := d.Authority.Lease(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", err, agent.ErrNotReady)
	}
	if running := d.Running.Load(); found && l.Generation > running {
		d.ObserveGeneration(l.Generation)
		return fmt.Errorf("this server is switching from directory generation %d to %d: %w", running, l.Generation, agent.ErrNotReady)
	}
	return nil
}

// SetProblem shows a directory problem in status; nil clears it. The problem does not prevent an existing
// node from being Ready.
func (d *LocalDirectory) SetProblem(err error) {
	if err == nil {
		d.problem.Store(nil)
		return
	}
	text := err.Error()
	if why := d.LastError.Load(); why != nil {
		text += " (local error: " + (*why).Error() + ")"
	}
	d.problem.Store(&text)
}

// Problem returns the message that SetProblem last recorded.
func (d *LocalDirectory) Problem() string {
	if text := d.problem.Load(); text != nil {
		return *text
	}
	return ""
}

// Members lists the directory's members.
func (d *LocalDirectory) Members(ctx context.Context) ([]member.Member, error) {
	db, err := d.Open()
	if err != nil {
		return nil, err
	}
	return db.Members(ctx)
}

// Member returns the caller's row in the directory.
func (d *LocalDirectory) Member(ctx context.Context, from agent.Caller) (member.Member, error) {
	rows, err := d.Members(ctx)
	if err != nil {
		return member.Member{}, err
	}
	for _, m := range rows {
		if m.Inst == from.Inst && m.HW != member.UnknownHW { // a row with unknown hardware matches no caller
			return m, nil
		}
	}
	return member.Member{}, fmt.Errorf("instance %s is not listed in the directory and must request a role first: %w", from.Inst, agent.ErrRefused)
}

// AcquireTurn requests the join turn for a task other than joining. The directory grants the turn again to
// its current holder, because the agent may have restarted, so local tasks are serialised here.
func (d *LocalDirectory) AcquireTurn(ctx context.Context, what string) (agent.JoinTurn, error) {
	if has := d.turnKind.Load(); has != nil && *has != what || has == nil && !d.turnKind.CompareAndSwap(nil, &what) {
		return agent.JoinTurn{Holder: d.Self.Inst}, nil
	}
	turn, err := d.DB.AcquireJoin(ctx, d.Self.Inst)
	if !turn.Granted {
		d.turnKind.Store(nil)
	}
	return turn, err
}

// ReleaseTurn releases this server's join turn, even if ctx is done. If that fails, the next server
// eventually takes the turn over.
func (d *LocalDirectory) ReleaseTurn(ctx context.Context, turn agent.JoinTurn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 12*time.Second) // longer than a leader election
	defer cancel()
	if err := d.DB.ReleaseJoin(ctx, d.Self.Inst, turn.Token); err != nil {
		d.Log.Warn("cannot release the join turn", "error", err)
	}
	d.turnKind.Store(nil)
}

// NameOf returns the node name of an instance, or the instance ID if the name is unknown.
func (d *LocalDirectory) NameOf(ctx context.Context, inst string) string {
	if inst == "" {
		return ""
	}
	if row, err := d.Member(ctx, agent.Caller{Inst: inst}); err == nil {
		return row.Name
	}
	return inst
}
