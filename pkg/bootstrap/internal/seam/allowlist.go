package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
)

// AllowlistStore persists the members that the firewall admits.
type AllowlistStore interface {
	// Load returns an empty list if none is stored. Every entry has an address.
	Load() (agent.Allowlist, error)
	Save(list agent.Allowlist) error
}

// AllowlistCalls is a Calls that also fetches the allowlist from a control plane.
type AllowlistCalls interface {
	Allowlist(ctx context.Context, p agent.Peer, request agent.AllowlistRequest) (agent.AllowlistReply, error)
}
