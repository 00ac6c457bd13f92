package routing

import (
	"context"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// HostNetwork manages this server's routes and firewall.
type HostNetwork struct {
	*session.Session
	network  seam.Network
	firewall seam.Firewall
	speaker  seam.Speaker
	link     linkServices
	journal  seam.Journal
}

// AddRoutes installs the routes to the top-of-rack routers. Elastic IPs that are already on lo stay
// until the API server's health is known: they are kept if it is healthy, and removed otherwise.
func (n *HostNetwork) AddRoutes(ctx context.Context, void bool) error {
	want := plan.NetworkFor(n.Self.Device, nil, false)
	if !void {
		want.Addresses = n.leftoverIPs()
	}
	n.network.Set(want)
	err := n.Board.WaitFor(ctx, "the routes to the top-of-rack routers", func(ctx context.Context) error { return n.network.Apply(ctx, want) })
	former, _, _ := n.speaker.Planned() // used until Services are read; the Announcer logs any error
	n.network.Reject(plan.StraysFor(n.Cluster.Spec, n.Self.Device, slices.Concat(former, n.link.PlannedServices())))
	return err
}

// Reconcile keeps routes and addresses in their desired state until ctx is cancelled.
func (n *HostNetwork) Reconcile(ctx context.Context) error { return n.network.Run(ctx) }

// RunFirewall installs the configured firewall and maintains it. It publishes each change in the status, and
// then calls changed. A failure does not stop the agent.
func (n *HostNetwork) RunFirewall(ctx context.Context, changed func()) error {
	return n.firewall.Run(ctx, func(f member.FirewallStatus) {
		n.Board.Update(func(s *member.Status) { s.Network.Firewall = f })
		changed()
	})
}

// leftoverIPs returns the Elastic IPs that an earlier run left on lo and that may stay there. None may
// stay before a join, because the server would connect to itself (docs/architecture.md). Nor may an
// address stay on a worker, or once it is removed from the cluster file, because nothing would manage
// it.
func (n *HostNetwork) leftoverIPs() []netip.Prefix {
	if !n.HasNode() || !n.journal.Done(session.StepControlPlane) {
		return nil
	}
	found, err := n.network.Addresses()
	if err != nil {
		n.Log.Warn("cannot list the addresses on lo", "error", err)
		return nil
	}
	named := plan.ControlPlaneIPs(n.Cluster.Spec)
	return slices.DeleteFunc(found, func(p netip.Prefix) bool { return !slices.Contains(named, p) })
}
