package seam

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/internal/localendpoint"
)

// LocalEndpoint makes the cluster-local name lead to the control planes. The result persists across
// reboots, and does not depend on the agent.
type LocalEndpoint interface {
	// Stored returns the control planes of the last plan, if there is one.
	Stored() []netip.Addr
	// Apply stores the plan and updates /etc/hosts. It runs the balancer if balance is true, and stops
	// it otherwise.
	Apply(ctx context.Context, p localendpoint.Plan, balance bool) error
	// Resolves reports whether /etc/hosts has the plan's entries.
	Resolves(p localendpoint.Plan) bool
	// Remove undoes Apply.
	Remove(ctx context.Context) error
}
