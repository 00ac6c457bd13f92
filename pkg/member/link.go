package member

import (
	"cmp"
	"net/netip"
	"time"
)

// LinkStatus is a server's view of the addresses with `via: link`.
type LinkStatus struct {
	// Problem explains why muster-link.service could not be queried. Addresses is then empty.
	Problem string `json:"problem,omitempty"`
	// Interfaces are the interfaces that carry the addresses.
	Interfaces []LinkInterface `json:"interfaces,omitempty"`
	// Addresses lists the Elastic IPs first, then the addresses of Services. To keep it small, the
	// status of a server omits Service addresses that it sees held by another server.
	Addresses []LinkAddress `json:"addresses,omitempty"`
}

// LinkInterface is an interface that carries addresses with `via: link`.
type LinkInterface struct {
	Name    string `json:"name"`
	MAC     string `json:"mac"`
	Carrier bool   `json:"carrier"`
}

// LinkAddress is one server's view of one address.
type LinkAddress struct {
	Address netip.Addr `json:"address"`
	// Service is NAMESPACE/NAME of the Services that use the address. It is empty for an Elastic IP.
	Service   string    `json:"service,omitempty"`
	Interface string    `json:"interface,omitempty"` // empty with LinkNoInterface
	State     LinkState `json:"state"`
	// Detail explains the states LinkUnfit and LinkNoInterface, and a handover that no server accepts.
	Detail string `json:"detail,omitempty"`
	// Holder is the node name of the server that holds the address, which can be this server. It is
	// empty if this server knows of no holder.
	Holder string `json:"holder,omitempty"`
	// MAC is the holder's MAC address or, with LinkBlocked, the MAC address that answers instead.
	MAC string `json:"mac,omitempty"`
	// Since is when Holder last changed or, with LinkBlocked, when the other host first answered.
	Since time.Time `json:"since,omitzero"`
	// Cause is why this server took the address, and Former is the node name of the previous holder,
	// if any. They are set with LinkHeld.
	Cause  MoveCause `json:"cause,omitempty"`
	Former string    `json:"former,omitempty"`
	// Conflict is the MAC address of a foreign host that uses the address while this server holds it.
	Conflict string `json:"conflict,omitempty"`
	// Moves is how often this server has taken the address since muster-link.service started.
	// Taking it again when no other server has held it in between does not count.
	Moves int `json:"moves,omitempty"`
	// RecentMoves is how often this server has taken the address after a failure, within
	// RecentMovesWindow. The agent sets it.
	RecentMoves int `json:"recentMoves,omitempty"`
}

// RecentMovesWindow is the period that LinkAddress.RecentMoves covers.
const RecentMovesWindow = 10 * time.Minute

// LinkState is the relation between a server and an address with `via: link`.
type LinkState string

// Values of LinkAddress.State.
const (
	LinkHeld        LinkState = "held"         // this server holds the address
	LinkStandby     LinkState = "standby"      // this server takes the address if no other server holds it
	LinkUnfit       LinkState = "unfit"        // a health check fails, or the interface has no carrier
	LinkBlocked     LinkState = "blocked"      // a host that sends no beats answers for the address
	LinkNoInterface LinkState = "no-interface" // no interface is on the address's subnet
)

// MoveCause is why a server took an address.
type MoveCause string

// Values of LinkAddress.Cause.
const (
	MoveFirst     MoveCause = "first"     // no previous holder is known
	MoveAdopted   MoveCause = "adopted"   // muster-link.service restarted and found the address on the interface
	MoveSilent    MoveCause = "silent"    // the previous holder stopped sending beats
	MoveUnhealthy MoveCause = "unhealthy" // the previous holder failed a health check
	MoveHandover  MoveCause = "handover"  // the previous holder handed the address over for upkeep or shutdown
	MoveBalance   MoveCause = "balance"   // the previous holder handed the address over to spread Services
)

// Explain describes the cause, given the name of the previous holder. It returns "" for an unknown cause.
func (c MoveCause) Explain(former string) string {
	former = cmp.Or(former, "the previous holder")
	switch c {
	case MoveFirst:
		return "no previous holder"
	case MoveAdopted:
		return "kept when muster-link restarted"
	case MoveSilent:
		return former + " stopped responding"
	case MoveUnhealthy:
		return former + " failed a health check"
	case MoveHandover:
		return former + " handed it over for upkeep or shutdown"
	case MoveBalance:
		return former + " handed it over to spread Services"
	}
	return ""
}
