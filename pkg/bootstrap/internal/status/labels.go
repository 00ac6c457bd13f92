package status

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// ApplyLabels gives this server's node the labels and taints of the cluster file, once for each
// revision: what a person changes afterwards stays. A control plane then does it for
// workers.
func (n *nodeWatch) ApplyLabels(ctx context.Context, role member.Role) error {
	var last error
	err := session.Retry(ctx, func(ctx context.Context) error {
		return n.nodes.Mark(ctx, n.Self.Node, role == member.ControlPlane)
	}, func(err error) {
		if n.Board.Read().Phase == member.Ready { // else the API server may be starting, which others tell
			last = err
			n.Board.SetProblem(err)
		}
	})
	if ctx.Err() != nil {
		return nil
	}
	if err == nil && last != nil {
		n.Board.ClearProblem(last)
	}
	if err == nil && role == member.ControlPlane {
		n.nodes.MarkWorkers(ctx, func(err error) { n.Log.Debug("labels and taints of workers", "error", err) })
	}
	return err
}
