package machine

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/enforcer"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/causes"
	"github.com/mustermetal/muster/pkg/machine/internal/probepod"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/systemd"
)

func newProbePod(spec cluster.Spec, units *systemd.Manager) probe.Pod {
	return &probepod.Pod{
		Root: "/", Node: probepod.Kubelet{Root: "/"}, Now: time.Now,
		Flannel: spec.Network.PodNetwork == cluster.PodNetworkFlannel,
		RunUnit: func(ctx context.Context) error { return runUnit(ctx, units, layout.UnitProbe) },
	}
}

// PassProbeSockets opens sockets in the probe pod, and passes them to the agent. It runs in
// muster-probe.service.
func PassProbeSockets() error { return probepod.PassSockets(layout.ProbeRequest) }

func policyQueue() probe.Queue { return probe.Queue(enforcer.Backlog()) }

// nodeInspector looks for the local causes of failing probes, once the node's name is known.
type nodeInspector struct {
	atomic.Pointer[causes.Inspector]
}

func (n *nodeInspector) Inspect(ctx context.Context, t probe.Traffic) []member.Finding {
	if i := n.Load(); i != nil {
		return i.Inspect(ctx, t)
	}
	return nil
}
