package bootstrap

import (
	"context"
	"fmt"
	"reflect"
	"strings"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// Assigner gives Services of type LoadBalancer their addresses, as a control plane.
type Assigner interface {
	// Run does so until ctx ends; report hears how it stands whenever it looked.
	Run(ctx context.Context, self Self, report func(member.AssigningStatus))
	// Stranded are the Services, with their addresses, that use a pool which is in the one
	// network and not in the other.
	Stranded(ctx context.Context, was, is cluster.Network) ([]string, error)
}

// addressAssigner gives Services their addresses.
type addressAssigner struct {
	*session
	assigner Assigner
}

// assignAddresses runs on every control plane: which of them gives an address does not
// matter.
func (a *addressAssigner) assignAddresses(ctx context.Context) error {
	if a.cluster.Spec.Network.BGP.Services != cluster.ServicesBuiltin {
		return nil
	}
	a.assigner.Run(ctx, a.self, func(now member.AssigningStatus) {
		a.board.change(func(s *member.Status) {
			if now.Problem != "" {
				now.Since = a.now()
				if was := s.Assigning; was != nil && was.Problem != "" {
					now.Since = was.Since
				}
			}
			s.Assigning = &now
		})
	})
	return nil
}

// strands says why a spec may not take pools away: routers would still lead their
// addresses here, or nowhere, and Services would not answer.
func (s *applier) strands(ctx context.Context, was, is cluster.Network) (refused string, err error) {
	ours := was.BGP.Services == cluster.ServicesBuiltin || is.BGP.Services == cluster.ServicesBuiltin
	ends := is.BGP.Services == cluster.ServicesNone // with which there can be no pools
	if !ours || ends || reflect.DeepEqual(was.LoadBalancer.Pools, is.LoadBalancer.Pools) {
		return "", nil
	}
	stranded, err := s.assigner.Stranded(ctx, was, is)
	if err != nil {
		return "", fmt.Errorf("looking whether the pools that go are in use: %w: %w", err, agent.ErrNotReady)
	}
	if len(stranded) == 0 {
		return "", nil
	}
	return fmt.Sprintf("Services have addresses that would be in no pool: %s. Keep the pool with retired: true until nothing uses it", strings.Join(stranded, ", ")), nil
}
