package member

import (
	"net/netip"
	"time"
)

// Withdrawals is the history of a BGP speaker's Elastic IPs since the speaker started.
type Withdrawals struct {
	Unplanned int          `json:"unplanned"` // the number of unplanned withdrawals
	Last      []Withdrawal `json:"last"`      // the most recent ones, oldest first
}

// Withdrawal is a period in which a control plane did not attract the traffic of an Elastic IP.
type Withdrawal struct {
	Address  netip.Addr `json:"address"`
	Time     time.Time  `json:"time"`
	Returned time.Time  `json:"returned,omitzero"`
	Cause    string     `json:"cause"`
	Planned  bool       `json:"planned,omitempty"` // for upkeep, a shutdown or a change of the cluster file
	// LastResort is set if the route stayed, with a lower preference than those of other control planes.
	LastResort bool `json:"lastResort,omitempty"`
}
