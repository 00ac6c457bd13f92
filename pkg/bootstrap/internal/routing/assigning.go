package routing

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// AddressAssigner assigns addresses to LoadBalancer Services.
type AddressAssigner struct {
	*session.Session
	assigner seam.Assigner
}

// Run assigns addresses until ctx is cancelled. It runs on every control plane, because any of them
// may assign an address.
func (a *AddressAssigner) Run(ctx context.Context, addresses seam.NodeAddresses) error {
	if !a.Cluster.Spec.Network.AssignsAddresses() {
		return nil
	}
	report := func(now member.AssigningStatus) {
		a.Board.Update(func(s *member.Status) {
			if now.IsFailing() {
				now.Since = a.Now()
				if was := s.Assigning; was != nil && was.IsFailing() {
					now.Since = was.Since
				}
			}
			s.Assigning = &now
		})
	}
	if nodes, ok := a.assigner.(seam.NodeAssigner); ok && len(a.Cluster.Spec.Network.LoadBalancer.PoolsVia(cluster.ViaNodes)) > 0 {
		nodes.RunWithNodes(ctx, a.Self, addresses, report)
	} else {
		a.assigner.Run(ctx, a.Self, report)
	}
	return nil
}
