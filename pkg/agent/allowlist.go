package agent

import "net/netip"

// Allowed is a member that the firewall admits in a cluster with public node addresses.
type Allowed struct {
	ControlPlane bool         `json:"controlPlane,omitempty"`
	Addresses    []netip.Addr `json:"addresses"` // the node address first
}

// Allowlist holds the members that the firewall admits, by instance.
type Allowlist map[string]Allowed

// Addresses returns the addresses of all members, in no particular order.
func (l Allowlist) Addresses() (all []netip.Addr) {
	for _, entry := range l {
		all = append(all, entry.Addresses...)
	}
	return all
}

// AllowlistRequest reports the caller's addresses to a control plane, and asks for the allowlist.
type AllowlistRequest struct {
	Addresses []netip.Addr `json:"addresses"`
	// Known is the digest of the caller's list.
	Known string `json:"known"`
}

// AllowlistReply is the allowlist, or its difference from the caller's list.
type AllowlistReply struct {
	Digest string `json:"digest"`
	// Full is set if Changed is the whole list, because the control plane does not know the caller's.
	Full    bool      `json:"full,omitempty"`
	Changed Allowlist `json:"changed,omitempty"`
	Removed []string  `json:"removed,omitempty"`
	// Listed is set if the caller is in the list, so that its addresses were recorded.
	Listed bool `json:"listed,omitempty"`
}
