package probes

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// synTimeout covers the kernel's first retransmission.
	synTimeout = 1500 * time.Millisecond
	// A peer is cut off when this many SYNs in a row are lost, and the first loss is this old.
	cutOffSYNs, cutOffAfter = 2, 5 * time.Second
	// refusedAfter replaces cutOffAfter if the SYNs are refused, as by a REJECT rule. The port of a stopped
	// agent refuses them too, but gossip then drops the peer. If gossip is slower than this, the diagnosis
	// still sees that the agent responds to nobody.
	refusedAfter = 10 * time.Second
)

// checkCutOff replaces the results for a peer whose agent did not respond with a failure, if its kernel
// does not accept a connection either. Gossip still sees such a peer through other servers, so nothing else
// reports it. With progress, it passes the failure there instead, and returns when the failure has ended.
func (p *Prober) checkCutOff(ctx context.Context, peer seam.Peer, results []member.Probe, since time.Time, progress func([]member.Probe)) []member.Probe {
	p.mu.Lock()
	k := p.peers[peer.Inst]
	p.mu.Unlock()
	if !k.silent || len(results) == 0 || !results[0].Skipped || p.deps.SYN == nil {
		return results
	}
	at := netip.AddrPortFrom(peer.Address, p.Cluster.Spec.Ports.Agents)
	for lost := 1; ; lost++ {
		outcome, cut := p.isCutOff(ctx, peer, at)
		if !cut {
			break
		}
		how, patience := member.NoReply, cutOffAfter
		if outcome == probe.Reset {
			how, patience = member.Rejected, refusedAfter
		}
		if lost >= cutOffSYNs && p.Now().Sub(since) >= patience {
			failure := []member.Probe{{Path: member.PathPod, To: k.name, Port: at.Port(), Failure: how, Detail: "the server's agent port cannot be reached", Since: since}}
			if progress == nil {
				return failure
			}
			progress(failure)
		}
		if session.Sleep(ctx, synTimeout/3) != nil {
			break
		}
	}
	return results
}

// isCutOff sends one SYN.
func (p *Prober) isCutOff(ctx context.Context, peer seam.Peer, at netip.AddrPort) (probe.Outcome, bool) {
	waiting, cancel := context.WithTimeout(ctx, synTimeout)
	defer cancel()
	outcome := p.deps.SYN(waiting, at).Outcome
	return outcome, outcome != probe.Answered && ctx.Err() == nil &&
		slices.ContainsFunc(p.Fabric.Gossip.Peers(), func(seen seam.Peer) bool { return seen.Inst == peer.Inst && seen.Address == peer.Address })
}
