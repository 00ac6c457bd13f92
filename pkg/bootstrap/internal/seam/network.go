package seam

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/services"
)

// SpeakerState is the state that the speaker reports.
type SpeakerState struct {
	Peers       []member.PeerStatus
	Services    int // number of Service addresses announced to routers
	Withdrawals *member.Withdrawals
}

// Assigner assigns addresses to Services of type LoadBalancer. It runs on control planes.
type Assigner interface {
	// Run assigns addresses until ctx is done. report is called after each pass.
	Run(ctx context.Context, self Self, report func(member.AssigningStatus))
	// Stranded lists the Services, with their addresses, that use a pool which is in was but not in is.
	Stranded(ctx context.Context, was, is cluster.Network) ([]string, error)
}

// Network configures addresses on lo and routes, and repairs them if they drift.
type Network interface {
	Apply(ctx context.Context, n plan.Network) error
	Set(n plan.Network) // sets the desired state for Run
	// Reject makes Run reject packets that match no Service.
	Reject(strays []plan.Stray)
	Run(ctx context.Context) error
	Addresses() ([]netip.Prefix, error) // muster's Elastic IPs that are currently on lo
	// RPFilterWarning returns a warning if the kernel's reverse path filter drops Elastic IP traffic that
	// arrives on the link with the private address, and "" otherwise.
	RPFilterWarning(private netip.Addr) (string, error)
	// RemoveAddress deletes an Elastic IP and destroys the sockets bound to it.
	RemoveAddress(ctx context.Context, p netip.Prefix) error
}

// Firewall restricts access to the ports of Kubernetes and muster.
type Firewall interface {
	Set(f plan.Firewall)
	// Run enforces the configured rules until ctx is done. report is called whenever the status changes.
	Run(ctx context.Context, report func(member.FirewallStatus)) error
}

// Speaker controls the BGP speaker, which runs in its own systemd unit.
type Speaker interface {
	// Start runs the speaker with the given plan. It returns plan.ErrOldSpeaker if the running speaker
	// predates this release, in which case the speaker gets the plan without Services.
	Start(ctx context.Context, a plan.Announcement) error
	// Renew restarts the speaker with the given plan.
	Renew(ctx context.Context, a plan.Announcement) error
	Stop(ctx context.Context) error
	// Planned returns the Service addresses in the stored plan. planned is false if there is no plan.
	Planned() (services []plan.ServiceAddress, planned bool, err error)
	// Withhold tells the speaker to withdraw a prefix, or allows it to announce the prefix again.
	Withhold(ctx context.Context, p netip.Prefix, withheld bool) error
	State(ctx context.Context) (SpeakerState, error)
}

// Health watches the local API server. Each value on the channel is its new health state.
type Health interface {
	Watch(ctx context.Context, url, caFile string) <-chan bool
}

// ServiceWatch watches Kubernetes with the kubelet's credentials until ctx is done. changed is called with
// the full state, initially and after each change. lost is called with the error when the watch fails; the
// state is then unknown until changed is called again.
type ServiceWatch interface {
	// FollowServices watches Services of type LoadBalancer.
	FollowServices(ctx context.Context, changed func([]services.Service), lost func(error))
	// FollowLabels watches a node's labels. there is false if the node does not exist.
	FollowLabels(ctx context.Context, node string, changed func(labels map[string]string, there bool), lost func(error))
}

// Link controls muster-link.service, which holds the addresses with `via: link`.
type Link interface {
	// Start runs the unit with the given plan. A running unit keeps the addresses that are still in it.
	Start(ctx context.Context, p plan.Link) error
	// Stop stops the unit, which first hands its addresses over, and removes the plan.
	Stop(ctx context.Context) error
	// Planned returns the stored plan. exists is true even if the plan cannot be read.
	Planned() (p plan.Link, exists bool, err error)
	// Status returns the unit's view of all addresses in the plan.
	Status(ctx context.Context) (member.LinkStatus, error)
	// Yield starts or ends a planned handover. A yielding server holds an address only while no other
	// server takes it.
	Yield(ctx context.Context, yield bool) error
	// Withhold makes the unit release the Elastic IPs unconditionally, or lets it take them again.
	Withhold(ctx context.Context, withheld bool) error
}
