package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
)

// AllowlistStore persists the members that the firewall admits with public node addresses.
type AllowlistStore = seam.AllowlistStore

type allowlistHandler interface {
	Allowlist(ctx context.Context, from agent.Caller, r agent.AllowlistRequest) (agent.AllowlistReply, error)
}
