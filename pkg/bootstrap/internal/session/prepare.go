package session

import (
	"context"
	"sync/atomic"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/member"
)

// HostPreparation prepares this server for kubeadm: packages, settings and images.
type HostPreparation struct {
	*Session
	host      seam.Host
	Done      chan struct{}         // closed when preparation has finished
	LastError atomic.Pointer[error] // the current failure, if any
}

// Run prepares the host, concurrently with the roll call and the fence.
func (h *HostPreparation) Run(ctx context.Context) error {
	var reached map[string]bool // the steps of the latest attempt
	err := Retry(ctx, func(ctx context.Context) error {
		previous := reached
		reached = map[string]bool{}
		return h.host.Prepare(ctx, func(p member.Preparation) {
			h.Log.Debug("preparing", "step", p.Step, "artifacts", p.Artefacts.Done, "bytes", p.Artefacts.Bytes)
			h.Board.Update(func(s *member.Status) { s.Preparation, reached[p.Step] = p, true })
			if !previous[p.Step] { // this attempt is past the step that failed
				h.clearError()
			}
		})
	}, func(err error) {
		h.LastError.Store(&err)
		h.Board.SetProblem(err)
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

// Await blocks until preparation has finished. Status shows any failure in the meantime.
func (h *HostPreparation) Await(ctx context.Context) error {
	if h.IsDone() {
		return nil
	}
	h.Board.SetWaiting("host preparation: packages, kernel settings and images (see journalctl -u muster)")
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-h.Done:
		h.Board.SetWaiting("")
		return nil
	}
}
