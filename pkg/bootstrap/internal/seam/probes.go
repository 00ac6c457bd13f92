package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
)

// ProbeCalls is a Calls that also asks other servers about their probe pods.
type ProbeCalls interface {
	Probe(ctx context.Context, p agent.Peer, request agent.ProbeRequest) (agent.ProbeReply, error)
}
