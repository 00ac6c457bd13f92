package routing

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// addressAssigner gives Services their addresses.
type addressAssigner struct {
	*session.Session
	assigner seam.Assigner
}

// Run runs on every control plane: which of them gives an address does not
// matter.
func (a *addressAssigner) Run(ctx context.Context) error {
	if a.Cluster.Spec.Network.BGP.Services != cluster.ServicesBuiltin {
		return nil
	}
	a.assigner.Run(ctx, a.Self, func(now member.AssigningStatus) {
		a.Board.Update(func(s *member.Status) {
			if now.Problem != "" {
				now.Since = a.Now()
				if was := s.Assigning; was != nil && was.Problem != "" {
					now.Since = was.Since
				}
			}
			s.Assigning = &now
		})
	})
	return nil
}
