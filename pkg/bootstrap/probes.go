package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/probes"
)

// ProbeHost is what the probes of the data path need from the server.
type ProbeHost = probes.Host

type probeHandler interface {
	Probe(ctx context.Context, from agent.Caller, r agent.ProbeRequest) (agent.ProbeReply, error)
}
