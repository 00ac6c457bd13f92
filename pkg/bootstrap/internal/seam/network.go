package seam

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/services"
)

// SpeakerState is what the speaker says of itself.
type SpeakerState struct {
	Peers    []member.PeerStatus
	Services int // addresses of Services that routers hear of
}

// Assigner gives Services of type LoadBalancer their addresses, as a control plane.
type Assigner interface {
	// Run does so until ctx ends; report hears how it stands whenever it looked.
	Run(ctx context.Context, self Self, report func(member.AssigningStatus))
	// Stranded are the Services, with their addresses, that use a pool which is in the one
	// network and not in the other.
	Stranded(ctx context.Context, was, is cluster.Network) ([]string, error)
}

// Network puts addresses on lo and routes in the table, and heals them.
type Network interface {
	Apply(ctx context.Context, n plan.Network) error
	Set(n plan.Network) // what Run keeps
	// Reject has Run answer packets that no Service takes.
	Reject(strays []plan.Stray)
	Run(ctx context.Context) error
	Addresses() ([]netip.Prefix, error) // Elastic IPs of ours on lo now
	// RPFilterWarning is a sentence when the kernel, as it is set, drops what comes
	// for an Elastic IP to the link of the private address, else "".
	RPFilterWarning(private netip.Addr) (string, error)
	// RemoveAddress deletes an Elastic IP and destroys the sockets bound to it.
	RemoveAddress(ctx context.Context, p netip.Prefix) error
}

// Firewall keeps strangers from the ports of Kubernetes and muster.
type Firewall interface {
	Set(f plan.Firewall)
	// Run keeps what was set until ctx ends; report hears how it stands whenever that
	// changes.
	Run(ctx context.Context, report func(member.FirewallStatus)) error
}

// Speaker is the BGP speaker, a unit of its own.
type Speaker interface {
	// Start has it run by a plan. plan.ErrOldSpeaker: it was started before this release
	// was installed, and has the plan without Services; Renew starts it anew.
	Start(ctx context.Context, a plan.Announcement) error
	Renew(ctx context.Context, a plan.Announcement) error
	Stop(ctx context.Context) error
	// Planned returns the addresses of Services in the plan that lies there, if one does.
	Planned() (services []plan.ServiceAddress, planned bool, err error)
	// Withhold orders the speaker to withdraw a prefix, or lets it announce again.
	Withhold(ctx context.Context, p netip.Prefix, withheld bool) error
	State(ctx context.Context) (SpeakerState, error)
}

// Health watches the API server of this server: each value is its health from
// then on.
type Health interface {
	Watch(ctx context.Context, url, caFile string) <-chan bool
}

// ServiceWatch is what Kubernetes tells the kubelet of this server, until ctx ends. changed
// gets all there is, at first and after each change; lost hears why none is seen now,
// until changed is called again.
type ServiceWatch interface {
	// FollowServices is about Services of type LoadBalancer.
	FollowServices(ctx context.Context, changed func([]services.Service), lost func(error))
	// FollowLabels is about those of a node; there is false when there is no such node.
	FollowLabels(ctx context.Context, node string, changed func(labels map[string]string, there bool), lost func(error))
}
