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

// hostNetwork lays this server's routes and guards its ports.
type hostNetwork struct {
	*session.Session
	network  seam.Network
	firewall seam.Firewall
	speaker  seam.Speaker
	journal  seam.Journal
}

// AddRoutes lays the routes to the routers. Elastic IPs found on lo stay until the API
// server's health is known: healthy adopts them, anything else removes them.
func (n *hostNetwork) AddRoutes(ctx context.Context, void bool) error {
	want := plan.NetworkFor(n.Self.Device, nil, false)
	if !void {
		want.Addresses = n.leftoverIPs()
	}
	n.network.Set(want)
	err := n.Board.WaitFor(ctx, "the routes to the top-of-rack routers", func(ctx context.Context) error { return n.network.Apply(ctx, want) })
	former, _, _ := n.speaker.Planned() // until Services are read; the announcer tells what is wrong with it
	n.network.Reject(plan.StraysFor(n.Cluster.Spec, n.Self.Device, former))
	return err
}

// Reconcile keeps routes and addresses as they were set.
func (n *hostNetwork) Reconcile(ctx context.Context) error { return n.network.Run(ctx) }

// RunFirewall guards the ports before they open, and from then on. A server that cannot
// goes on all the same, and says so.
func (n *hostNetwork) RunFirewall(ctx context.Context) error {
	n.firewall.Set(plan.FirewallFor(n.Cluster.Spec, n.Self.Device))
	return n.firewall.Run(ctx, func(f member.FirewallStatus) {
		n.Board.Update(func(s *member.Status) { s.Network.Firewall = f })
	})
}

// leftoverIPs are Elastic IPs that an earlier run left on lo. Before a join none
// may stay: the joiner would dial itself (docs/architecture.md). On a worker, or
// when the cluster file names it no more, nobody would look at one again.
func (n *hostNetwork) leftoverIPs() []netip.Prefix {
	if !n.HasNode() || !n.journal.Done(session.StepControlPlane) {
		return nil
	}
	found, err := n.network.Addresses()
	if err != nil {
		n.Log.Warn("reading lo", "error", err)
		return nil
	}
	named := plan.ControlPlaneIPs(n.Cluster.Spec)
	return slices.DeleteFunc(found, func(p netip.Prefix) bool { return !slices.Contains(named, p) })
}
