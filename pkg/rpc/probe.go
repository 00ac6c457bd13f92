package rpc

import (
	"context"
	"net/http"

	"github.com/mustermetal/muster/pkg/agent"
)

// probeServer is separate from Serving, because an exported interface cannot gain methods.
type probeServer interface {
	Probe(ctx context.Context, from agent.Caller, request agent.ProbeRequest) (agent.ProbeReply, error)
}

// Probe asks a server about its probe pod.
func (c *Client) Probe(ctx context.Context, p agent.Peer, request agent.ProbeRequest) (agent.ProbeReply, error) {
	if request.Once {
		// After a sweep, every server would otherwise hold two connections for every other server.
		defer c.http(p).CloseIdleConnections()
	}
	return call[agent.ProbeReply](ctx, c, p, http.MethodPost, "/v1/probe", request)
}
