package probes

import (
	"cmp"
	"context"
	"fmt"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// maxEchoes bounds the IDs in a request. An attempt has at most 42.
const maxEchoes = 128

// RequestInspection tells a server that a probe of it fails, so that it looks for local causes during
// the next 15 seconds.
func (p *Prober) RequestInspection(ctx context.Context, peer agent.Peer, path member.Path) error {
	_, err := p.call(ctx, peer, agent.ProbeRequest{Failing: path})
	return err
}

// Probe serves another server's request about the probe pod.
func (p *Prober) Probe(ctx context.Context, from agent.Caller, r agent.ProbeRequest) (agent.ProbeReply, error) {
	if len(r.Echoes) > maxEchoes {
		return agent.ProbeReply{}, fmt.Errorf("%w: the request has %d echo IDs, and the limit is %d", agent.ErrRefused, len(r.Echoes), maxEchoes)
	}
	if !p.Connected.Load() {
		return agent.ProbeReply{}, fmt.Errorf("the agent is still starting: %w", agent.ErrNotReady)
	}
	peer := seam.Peer{Inst: from.Inst, Address: from.Address}
	own, state := p.current()
	reply := agent.ProbeReply{Name: p.Self.Node.Name, State: cmp.Or(state.State, member.ProbesStarting)}
	if reply.State == member.ProbesRunning && p.excuse(p.Board.Read()) != "" {
		reply.State = member.ProbesStarting // the loop notices only in its next round
	}
	if own != nil {
		if len(r.Echoes) > 0 {
			_, reply.Backlog = p.awaitQueue(ctx, nil, flightTime)
		}
		reply.Arrived = own.Arrived(r.Echoes)
		if !p.alive(own) {
			own = nil
		}
	}
	if r.Failing == member.PathKubelet || r.Failing == member.PathPod && own != nil {
		reply.Crowded = !p.accept(complaint{peer, member.NameOf(from.Address.String(), r.Name), r.Failing, p.Now()})
	}
	if r.Kubelet {
		reply.Kubelet = p.deps.Kubelet(ctx, from.Inst, true)
	}
	if own == nil {
		return reply, nil
	}
	if r.Back && reply.State == member.ProbesRunning {
		ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
		defer cancel()
		reply.Back = p.decide(ctx, own, subject{peer: peer}, confirming)
	}
	reply.Pod, reply.MTU, reply.Age = own.addresses, own.mtu, p.Now().Sub(state.Since)
	p.mu.Lock()
	defer p.mu.Unlock()
	// An echo comes back at the same size, so the caller must also respect the MTU of the return path.
	k := p.peers[from.Inst]
	for _, mtu := range k.pathMTUs {
		reply.MTU = min(reply.MTU, cmp.Or(mtu, reply.MTU))
	}
	if k.skip != "" { // it may have been upgraded, or have a pod by now
		k.expires = p.Now()
		p.peers[from.Inst] = k
	}
	for inst, v := range p.visits {
		for _, result := range v.results {
			reply.Faulty = reply.Faulty || inst != from.Inst && result.Path == member.PathPod && failed(result)
		}
	}
	return reply, nil
}

// accept records a complaint, unless there are too many. The first one starts a wider round at once.
func (p *Prober) accept(c complaint) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	key, widened := complaintKey(c.peer, c.path), p.widened()
	p.expireComplaints()
	if _, renewed := p.complaints[key]; !renewed && len(p.complaints) >= maxComplaints {
		return false
	}
	p.complaints[key] = c
	if !widened && c.path == member.PathPod {
		session.Wake(p.wake)
	}
	session.Wake(p.wakeInspector)
	return true
}

func complaintKey(peer seam.Peer, path member.Path) string { return peer.Inst + "/" + string(path) }
