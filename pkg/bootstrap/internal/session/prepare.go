package session

import (
	"context"
	"sync/atomic"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/member"
)

// hostPreparation makes this server ready for kubeadm: packages, settings, images.
type hostPreparation struct {
	*Session
	host      seam.Host
	Done      chan struct{}         // closed at its end
	LastError atomic.Pointer[error] // what hinders it now
}

// Run prepares the host, beside the roll call and the fence.
func (h *hostPreparation) Run(ctx context.Context) error {
	err := Retry(ctx, func(ctx context.Context) error {
		return h.host.Prepare(ctx, func(p member.Preparation) {
			h.Log.Debug("preparing", "step", p.Step, "artefacts", p.Artefacts.Done, "bytes", p.Artefacts.Bytes)
			h.Board.Update(func(s *member.Status) { s.Preparation = p })
		})
	}, func(err error) {
		h.LastError.Store(&err)
		h.Board.SetProblem(err)
	})
	if err != nil {
		return err
	}
	if was := h.LastError.Swap(nil); was != nil {
		h.Board.ClearProblem(*was)
	}
	close(h.Done)
	h.Log.Info("host prepared")
	return nil
}

func (h *hostPreparation) IsDone() bool {
	select {
	case <-h.Done:
		return true
	default:
		return false
	}
}

// Await blocks until host preparation is done; its problem is on the
// board meanwhile.
func (h *hostPreparation) Await(ctx context.Context) error {
	if h.IsDone() {
		return nil
	}
	h.Board.SetWaiting("the preparation of this server: packages, kernel settings and images; journalctl -u muster shows its problems")
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-h.Done:
		h.Board.SetWaiting("")
		return nil
	}
}
