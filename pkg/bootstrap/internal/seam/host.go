package seam

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Metadata reads what the platform says of this server, from the service or,
// after a reboot with the service down, from the copy on disk.
type Metadata interface {
	// Device returns a complete document, or the last error at the deadline.
	// report hears of each failed attempt.
	Device(ctx context.Context, report func(error)) (device.Device, error)
}

// Outward tells listeners outside how far this server is. It never makes anybody
// wait: what cannot be told is lost.
type Outward interface {
	Tell(n member.Notice)
	Aim(at string) // where the platform listens
	Run(ctx context.Context) error
}

// Journal remembers across power loss which steps are done.
type Journal interface {
	// Enter begins an epoch, unless it is under way: what was done in an earlier
	// one does not count.
	Enter(epoch uint64) error
	Done(step string) bool
	Finish(step string) error
}

// Host prepares the machine: sysctls, containerd, kubelet, artefacts.
type Host interface {
	Prepare(ctx context.Context, report func(member.Preparation)) error
}

// Clock says whether this server's clock may be trusted for certificates.
type Clock interface {
	Synchronised() (bool, error)
}

// Settled is this server's identity with the state it takes part with.
type Settled struct {
	Self
	State  election.State
	Origin election.Origin
	Text   string // for a person, when there is something to say
	// Evidence names traces of a cluster on the disk.
	Evidence string
	// Buried says why nothing on this disk may start, until a reset; a sentence.
	Buried string
	Boot   string // the kernel's boot id
	Stands bool   // GO was confirmed in this boot already
}

// Self is who this server is to its peers.
type Self struct {
	Inst, HW string
	Node     plan.Node
	Device   device.Device
	Eligible bool
}

// Doctor checks this server, and tells those who are at it.
type Doctor interface {
	// Failed runs the checks that are due, and says which fail.
	Failed(ctx context.Context, p Patient, how Asked) []member.Check
	Addresses() []netip.Addr
	// Unreached tries ports of another server.
	Unreached(ctx context.Context, at netip.Addr, ports []uint16) []uint16
	// Notice puts a line on the console and into the message of the day.
	Notice(ctx context.Context, line string) error
	// Support packs journals, states and plans, without secrets.
	Support(ctx context.Context) ([]byte, error)
	Marks() []member.Mark
	KeepMarks(all []member.Mark) error
}

// Asked says who wants the checks.
type Asked struct {
	Hurry  bool // slow ones tell what they found last
	Person bool // also those that bother others run now
}

// Patient is what the checks need to know of this server.
type Patient struct {
	Self
	Role   member.Role // once it is a node
	Speaks bool        // by BGP
}
