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
)

// checkCutOff replaces the results for a peer whose agent did not respond with a failure, if its kernel
// does not respond either. Gossip still sees such a peer through other servers, so nothing else reports it.
// With progress, it passes the failure there instead, and returns when the failure has ended.
func (p *Prober) checkCutOff(ctx context.Context, peer seam.Peer, results []member.Probe, since time.Time, progress func([]member.Probe)) []member.Probe {
	p.mu.Lock()
	k := p.peers[peer.Inst]
	p.mu.Unlock()
	if !k.silent || len(results) == 0 || !results[0].Skipped || p.deps.SYN == nil {
		return results
	}
	at := netip.AddrPortFrom(peer.Address, p.Cluster.Spec.Ports.Agents)
	failure := []member.Probe{{Path: member.PathPod, To: k.name, Port: at.Port(), Failure: member.NoReply, Detail: "the server's agent port cannot be reached", Since: since}}
	for lost := 1; p.isCutOff(ctx, peer, at); lost++ {
		if lost >= cutOffSYNs && p.Now().Sub(since) >= cutOffAfter {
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

// isCutOff sends one SYN. A reset only means that the peer's agent is not running.
func (p *Prober) isCutOff(ctx context.Context, peer seam.Peer, at netip.AddrPort) bool {
	waiting, cancel := context.WithTimeout(ctx, synTimeout)
	defer cancel()
	outcome := p.deps.SYN(waiting, at).Outcome
	return outcome != probe.Answered && outcome != probe.Reset && ctx.Err() == nil &&
		slices.ContainsFunc(p.Fabric.Gossip.Peers(), func(seen seam.Peer) bool { return seen.Inst == peer.Inst && seen.Address == peer.Address })
}
