package probes

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	maxKnown  = 96  // peers whose pods are remembered
	maxDetail = 300 // bytes of an error
)

// peerPod is what another agent said about its probe pod.
type peerPod struct {
	name      string
	addresses []netip.Addr
	mtu       int
	started   time.Time // by this server's clock
	skip      string    // why it cannot be probed
	silent    bool      // its agent did not respond
	busy      bool      // it has a pod, but is starting or in upkeep
	expires   time.Time

	worked   [2]bool // by family
	pathMTUs [2]int  // by family, from path MTU discovery
}

func family(a netip.Addr) int {
	if a.Is4() {
		return 0
	}
	return 1
}

func (k peerPod) targets(own *pod) (targets []probe.Target) {
	for _, a := range k.addresses {
		if slices.ContainsFunc(own.addresses, func(o netip.Addr) bool { return o.Is4() == a.Is4() }) {
			size := min(own.mtu, k.mtu, cmp.Or(k.pathMTUs[family(a)], own.mtu))
			targets = append(targets, probe.Target{Path: member.PathPod, To: k.name, Address: netip.AddrPortFrom(a, probe.Port), Size: size})
		}
	}
	return targets
}

func (k peerPod) skipped() member.Probe {
	return probe.Target{Path: member.PathPod, To: k.name}.Skipped(k.skip)
}

// known returns the remembered pod of a peer. The caller holds mu.
func (p *Prober) known(peer seam.Peer) (k peerPod, fresh bool) {
	k = p.peers[peer.Inst]
	return k, p.Now().Before(k.expires)
}

func (p *Prober) call(ctx context.Context, peer agent.Peer, r agent.ProbeRequest) (agent.ProbeReply, error) {
	calls, ok := p.Fabric.Calls.(seam.ProbeCalls)
	if !ok {
		return agent.ProbeReply{}, agent.ErrNoSuchCall
	}
	timeout := callTimeout
	if r.Back || r.Kubelet {
		timeout += verifyTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r.Name = p.Self.Node.Name
	return calls.Probe(ctx, peer, r)
}

// ask calls a peer, and validates its reply. With anyState, a pod that is running can be probed whatever
// its state.
func (p *Prober) ask(ctx context.Context, own *pod, peer seam.Peer, r agent.ProbeRequest, anyState bool) (peerPod, agent.ProbeReply) {
	reply, err := p.call(ctx, agent.Peer{Inst: peer.Inst, Address: peer.Address}, r)
	now := p.Now()
	k := peerPod{name: member.NameOf(peer.Address.String(), reply.Name), expires: now}
	switch {
	case errors.Is(err, agent.ErrNoSuchCall):
		k.skip, k.expires = "its agent is from an earlier release, and has no probe pod", now.Add(5*time.Minute)
	case err != nil:
		k.skip, k.silent = "its agent is not responding: "+session.Sanitise(err.Error(), maxDetail), true
	case reply.State == member.ProbesOff:
		k.skip, k.expires = "it has probes switched off", now.Add(5*time.Minute)
	case len(reply.Pod) == 0:
		k.skip = "its probe pod is not running"
	case reply.State != member.ProbesRunning && !anyState:
		k.skip, k.busy = "it is starting or in upkeep", true
	default:
		if err := probe.CheckPod(p.Cluster.Spec, own.addresses, reply.Pod, reply.MTU); err != nil {
			k.skip, k.expires = err.Error(), now.Add(time.Minute)
			break
		}
		k.addresses, k.mtu, k.started, k.expires = reply.Pod, reply.MTU, now.Add(-reply.Age), now.Add(10*time.Minute)
		if len(k.targets(own)) == 0 {
			k.skip = "its probe pod has no address in the same family"
		}
	}
	if k.name == peer.Address.String() {
		k.name = p.nameOf(peer)
	}
	return k, reply
}

// nameOf returns the name of a peer that has not given one, or else its address.
func (p *Prober) nameOf(peer seam.Peer) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := p.Now(); now.Sub(p.namesRead) > time.Minute { // the list is read from disk
		p.names, p.namesRead = map[string]string{}, now
		for _, rec := range p.Fabric.Restore.Members() {
			p.names[rec.Inst] = rec.Name
		}
	}
	return member.NameOf(peer.Address.String(), cmp.Or(p.names[peer.Inst], p.peers[peer.Inst].name))
}

// remember stores a peer's pod, and returns it with what this server has learned about the path.
func (p *Prober) remember(peer seam.Peer, k peerPod) peerPod {
	p.mu.Lock()
	defer p.mu.Unlock()
	was, fresh := p.known(peer)
	if len(k.addresses) > 0 && slices.Equal(was.addresses, k.addresses) {
		if k.worked = was.worked; fresh {
			k.pathMTUs = was.pathMTUs
		}
	}
	p.peers[peer.Inst] = k
	if len(p.peers) > maxKnown {
		oldest := ""
		for inst, other := range p.peers {
			if inst != peer.Inst && p.visits[inst] == nil && (oldest == "" || other.expires.Before(p.peers[oldest].expires)) {
				oldest = inst
			}
		}
		delete(p.peers, oldest)
	}
	return k
}

// learn records that a path works, with packets of the target's size.
func (p *Prober) learn(peer seam.Peer, t probe.Target, discovered bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.Path != member.PathPod {
		p.worked[t.Path] = true
	} else if k, ok := p.peers[peer.Inst]; ok {
		f := family(t.Address.Addr())
		if k.worked[f] = true; discovered {
			k.pathMTUs[f] = t.Size
		}
		p.peers[peer.Inst] = k
	}
}

// inGrace reports whether a path has never worked, and is too new to be expected to. With ownToo, the
// age of this server's pod counts as well as that of the peer's.
func (p *Prober) inGrace(peer seam.Peer, t probe.Target, ownToo bool) bool {
	p.mu.Lock()
	worked, started := p.worked[t.Path], time.Time{}
	if t.Path == member.PathPod {
		k := p.peers[peer.Inst]
		worked, started = k.worked[family(t.Address.Addr())], k.started
	}
	if ownToo && !p.verifying.Load() && p.state.Since.After(started) {
		started = p.state.Since
	}
	p.mu.Unlock()
	return !worked && p.Now().Sub(started) < probe.Grace(t.Path, p.deps.Pressure())
}
