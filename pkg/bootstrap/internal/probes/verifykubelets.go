package probes

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// kubeletSample is the number of control planes that are asked, and of other kubelets that are probed.
const kubeletSample = 3

// verifyKubelets needs proof that an API server reaches this server's kubelet: its own on a control plane,
// and otherwise any. A control plane's paths to and from other servers fail only if none of them works, so
// that it does not wait for a server that is down.
func (p *Prober) verifyKubelets(ctx context.Context, ring []seam.Peer) error {
	self := p.Self.Node.Name
	planes := slices.DeleteFunc(slices.Clone(ring), func(peer seam.Peer) bool { return !peer.ControlPlane })
	inbound := checkAll(probe.Spread(planes, kubeletSample), func(peer seam.Peer) check {
		reply, err := p.call(ctx, agent.Peer{Inst: peer.Inst, Address: peer.Address}, agent.ProbeRequest{Kubelet: true})
		result := reply.Kubelet
		switch {
		case err != nil && !errors.Is(err, agent.ErrNoSuchCall):
			result = &member.Probe{Skipped: true, Detail: "the control plane's agent is not responding: " + session.Sanitise(err.Error(), maxDetail)}
		case result == nil:
			return check{}
		}
		result.Path, result.To = member.PathKubelet, self
		return judge(member.NameOf(peer.Address.String(), reply.Name), *result)
	})
	own := p.deps.Kubelet(ctx, p.Self.Inst, true)
	if own == nil {
		return anyWorks(inbound, true)
	}
	outbound := checkAll(probe.Spread(ring, kubeletSample), func(peer seam.Peer) check {
		if result := p.deps.Kubelet(ctx, peer.Inst, false); result != nil {
			return judge(self, *result)
		}
		return check{}
	})
	local := judge(self, *own)
	return cmp.Or(local.err, local.unknown, anyWorks(inbound, false), anyWorks(outbound, false), ctx.Err())
}
