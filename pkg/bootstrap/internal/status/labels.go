package status

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// ApplyLabels applies the cluster file's labels and taints to this server's node, once per revision,
// so that an operator's later changes are kept. A control plane then does the same for the workers.
func (w *NodeWatcher) ApplyLabels(ctx context.Context, role member.Role) error {
	var last error
	err := session.Retry(ctx, func(ctx context.Context) error {
		return w.nodes.Mark(ctx, w.Self.Node, role == member.ControlPlane)
	}, func(err error) {
		if w.Board.Read().Phase == member.Ready { // otherwise the API server may be starting, which is reported elsewhere
			last = err
			w.Board.SetProblem(err)
		}
	})
	if ctx.Err() != nil {
		return nil
	}
	if err == nil && last != nil {
		w.Board.ClearProblem(last)
	}
	if err == nil && role == member.ControlPlane {
		w.nodes.MarkWorkers(ctx, func(err error) { w.Log.Debug("applying labels and taints to workers", "error", err) })
	}
	return err
}
