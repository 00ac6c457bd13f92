package bootstrap

import (
	"context"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// hostNetwork lays this server's routes and guards its ports.
type hostNetwork struct {
	*session
	network  Network
	firewall Firewall
	speaker  Speaker
	journal  Journal
}

// layRoutes lays the routes to the routers. Elastic IPs found on lo stay until the API
// server's health is known: healthy adopts them, anything else removes them.
func (n *hostNetwork) layRoutes(ctx context.Context, void bool) error {
	want := plan.NetworkFor(n.self.Device, nil, false)
	if !void {
		want.Addresses = n.leftoverIPs()
	}
	n.network.Set(want)
	err := n.board.until(ctx, "the routes to the top-of-rack routers", func(ctx context.Context) error { return n.network.Apply(ctx, want) })
	former, _, _ := n.speaker.Planned() // until Services are read; the announcer tells what is wrong with it
	n.network.Reject(plan.StraysFor(n.cluster.Spec, n.self.Device, former))
	return err
}

// heal keeps routes and addresses as they were set.
func (n *hostNetwork) heal(ctx context.Context) error { return n.network.Run(ctx) }

// guardPorts guards the ports before they open, and from then on. A server that cannot
// goes on all the same, and says so.
func (n *hostNetwork) guardPorts(ctx context.Context) error {
	n.firewall.Set(plan.FirewallFor(n.cluster.Spec, n.self.Device))
	return n.firewall.Run(ctx, func(f member.FirewallStatus) {
		n.board.change(func(s *member.Status) { s.Network.Firewall = f })
	})
}

// leftoverIPs are Elastic IPs that an earlier run left on lo. Before a join none
// may stay: the joiner would dial itself (docs/architecture.md). On a worker, or
// when the cluster file names it no more, nobody would look at one again.
func (n *hostNetwork) leftoverIPs() []netip.Prefix {
	if !n.hasNode() || !n.journal.Done(StepControlPlane) {
		return nil
	}
	found, err := n.network.Addresses()
	if err != nil {
		n.log.Warn("reading lo", "error", err)
		return nil
	}
	named := plan.ControlPlaneIPs(n.cluster.Spec)
	return slices.DeleteFunc(found, func(p netip.Prefix) bool { return !slices.Contains(named, p) })
}
