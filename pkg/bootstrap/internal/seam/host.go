package seam

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Metadata reads this server's platform metadata from the metadata service, or from the copy on disk if
// the service is down after a reboot.
type Metadata interface {
	// Device returns a complete document, or the last error once the deadline passes. report is called for
	// each failed attempt.
	Device(ctx context.Context, report func(error)) (device.Device, error)
}

// Outward reports this server's progress to external listeners. It never blocks: notifications that cannot
// be delivered are dropped.
type Outward interface {
	Tell(n member.Notice)
	Aim(at string) // sets the platform's events URL
	Run(ctx context.Context) error
}

// Journal records completed steps so that they survive a power loss.
type Journal interface {
	// Enter starts an epoch, unless it is already the current one. Steps completed in earlier epochs no
	// longer count.
	Enter(epoch uint64) error
	Done(step string) bool
	Finish(step string) error
}

// Host prepares the machine: sysctls, containerd, kubelet and artifacts.
type Host interface {
	Prepare(ctx context.Context, report func(member.Preparation)) error
}

// Clock reports whether this server's clock can be trusted for certificates.
type Clock interface {
	Synchronised() (bool, error)
}

// Settled is this server's resolved identity and its initial election state.
type Settled struct {
	Self
	State  election.State
	Origin election.Origin
	Text   string // optional message for the operator
	// Evidence lists traces of a cluster that were found on the disk.
	Evidence string
	// Buried, if set, explains why nothing on this disk may start until it is reset.
	Buried string
	Boot   string // the kernel's boot ID
	Stands bool   // GO has already been confirmed since this boot
}

// Self identifies this server to its peers.
type Self struct {
	Inst, HW string
	Node     plan.Node
	Device   device.Device
	Eligible bool
}

// Doctor runs health checks on this server and notifies its local users.
type Doctor interface {
	// Failed runs the checks that are due, and returns those that fail.
	Failed(ctx context.Context, p Patient, how Asked) []member.Check
	Addresses() []netip.Addr
	// Unreached probes ports on another server, and returns those that are unreachable.
	Unreached(ctx context.Context, at netip.Addr, ports []uint16) []uint16
	// Notice writes a line to the console and to the message of the day.
	Notice(ctx context.Context, line string) error
	// Support returns an archive of logs, state and plans, without secrets.
	Support(ctx context.Context) ([]byte, error)
	Marks() []member.Mark
	KeepMarks(all []member.Mark) error
}

// Asked holds the options for a run of the checks.
type Asked struct {
	Hurry  bool // slow checks return their cached result
	Person bool // requested by an operator, so checks that put load on other servers run too
}

// Patient is the target of the checks: what they need to know about this server.
type Patient struct {
	Self
	Role   member.Role // set once the server is a node
	Speaks bool        // the server runs a BGP speaker
}
