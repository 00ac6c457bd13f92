package rpc

import (
	"context"
	"net/http"

	"github.com/mustermetal/muster/pkg/agent"
)

// allowlistServer is separate from Serving, because an exported interface cannot gain methods.
type allowlistServer interface {
	Allowlist(ctx context.Context, from agent.Caller, request agent.AllowlistRequest) (agent.AllowlistReply, error)
}

// Allowlist reports this server's addresses, and fetches those of all members.
func (c *Client) Allowlist(ctx context.Context, p agent.Peer, request agent.AllowlistRequest) (agent.AllowlistReply, error) {
	return call[agent.AllowlistReply](ctx, c, p, http.MethodPost, "/v1/allowlist", request)
}
