package session

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/member"
)

// HostPreparation prepares this server for kubeadm: packages, settings and images.
type HostPreparation struct {
	*Session
	host      seam.Host
	Done      chan struct{}         // closed when preparation has finished
	LastError atomic.Pointer[error] // the current failure, if any

	attempted chan struct{} // closed when the first attempt has ended
	busy      chan struct{} // a mutex whose acquisition can be cancelled
}

// Run prepares the host, concurrently with the roll call and the fence.
func (h *HostPreparation) Run(ctx context.Context) error {
	var reached map[string]bool // the steps of the latest attempt
	attempted := sync.OnceFunc(func() { close(h.attempted) })
	defer attempted()
	attempt := func(ctx context.Context) error {
		previous := reached
		reached = map[string]bool{}
		return h.host.Prepare(ctx, func(p member.Preparation) {
			h.Log.Debug("preparing", "step", p.Step, "artifacts", p.Artefacts.Done, "bytes", p.Artefacts.Bytes)
			h.Board.Update(func(s *member.Status) { s.Preparation, reached[p.Step] = p, true })
			if !previous[p.Step] { // this attempt is past the step that failed
				h.clearError()
			}
		})
	}
	err := Retry(ctx, func(ctx context.Context) error { return h.Exclude(ctx, attempt) }, func(err error) {
		h.LastError.Store(&err)
		h.Board.SetProblem(err)
		attempted()
	})
	if err != nil {
		return err
	}
	h.clearError()
	close(h.Done)
	h.Log.Info("host prepared")
	return nil
}

func (h *HostPreparation) clearError() {
	if was := h.LastError.Swap(nil); was != nil {
		h.Board.ClearProblem(*was)
	}
}

// IsDone reports whether preparation has finished.
func (h *HostPreparation) IsDone() bool {
	select {
	case <-h.Done:
		return true
	default:
		return false
	}
}

// Err returns nil if preparation has finished, and otherwise the reason why it has not.
func (h *HostPreparation) Err() error {
	if err := h.LastError.Load(); err != nil {
		return *err
	}
	if !h.IsDone() {
		return fmt.Errorf("the step %q has not finished", h.Board.Read().Preparation.Step)
	}
	return nil
}

// Exclude runs do while no attempt is running.
func (h *HostPreparation) Exclude(ctx context.Context, do func(context.Context) error) error {
	select {
	case h.busy <- struct{}{}:
		defer func() { <-h.busy }()
		return do(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Await blocks until preparation has finished. Status shows any failure in the meantime.
func (h *HostPreparation) Await(ctx context.Context) error { return h.await(ctx, h.Done) }

// AwaitAttempt is Await for a node, whose agent must run even if preparation fails or hangs.
func (h *HostPreparation) AwaitAttempt(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_ = h.await(limited, h.attempted) // status keeps reporting the failure
	return ctx.Err()
}

func (h *HostPreparation) await(ctx context.Context, done <-chan struct{}) error {
	if h.IsDone() {
		return nil
	}
	h.Board.SetWaiting("host preparation: packages, kernel settings and images (see journalctl -u muster)")
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-done:
		h.Board.SetWaiting("")
		return nil
	}
}
