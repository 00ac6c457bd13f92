package member

import "net/netip"

// NodeAddresses are the addresses at which a server offers to serve pools with `via: nodes`.
type NodeAddresses struct {
	Private []netip.Addr `json:"private,omitempty"`
	Public  []netip.Addr `json:"public,omitempty"`
}
