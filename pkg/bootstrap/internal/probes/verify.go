package probes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// verifyTimeout bounds the probes in one direction.
const verifyTimeout = 20 * time.Second

// Verify probes one kind of path now, and returns a probe.PathError if it fails. For pods, it probes some
// peers and asks them to probe this server. It includes the peers that have reported a failing path to this
// server after since.
func (p *Prober) Verify(ctx context.Context, since time.Time, path member.Path) error {
	if p.deps.Pod == nil || !p.Cluster.Spec.Network.Probing() {
		return nil
	}
	if session.InUpkeep(p.Board.Read()) && !p.verifying.Swap(true) {
		session.Wake(p.wake)
	}
	ring := p.ring()
	p.mu.Lock()
	own, detail, full := p.pod, p.detail, p.full
	complainers := slices.DeleteFunc(p.complainers(), func(peer seam.Peer) bool {
		return p.complaints[complaintKey(peer, member.PathPod)].at.Before(since)
	})
	p.mu.Unlock()
	peers := distinct(complainers[:min(len(complainers), 3)], p.sample(ring))
	if own == nil {
		hasPod := func(peer seam.Peer) bool {
			reply, err := p.call(ctx, agent.Peer{Inst: peer.Inst, Address: peer.Address}, agent.ProbeRequest{})
			return err == nil && len(reply.Pod) > 0
		}
		if full || !slices.ContainsFunc(peers, hasPod) {
			return ctx.Err()
		}
		return fmt.Errorf("the probe pod is not running: %s", cmp.Or(detail, "it is starting"))
	}
	if path == member.PathPod {
		return p.verifyPods(ctx, own, peers)
	}
	for _, s := range p.serviceSubjects() {
		if s.targets[0].Path == path {
			_, err := p.verifyOutbound(ctx, own, s)
			return err
		}
	}
	return nil
}

// verifyPods ignores a peer that also cannot reach other servers if another peer works, so that one faulty
// server does not block everyone's upkeep.
func (p *Prober) verifyPods(ctx context.Context, own *pod, peers []seam.Peer) error {
	var work sync.WaitGroup
	checks := make([]peerCheck, len(peers))
	for i, peer := range peers {
		work.Go(func() { checks[i] = p.verifyPeer(ctx, own, peer) })
	}
	work.Wait()
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("probing the pod network: %w", err)
	}
	oneWorks := slices.ContainsFunc(checks, func(c peerCheck) bool { return c.works })
	for _, c := range checks {
		if c.err != nil && (!c.faulty || !oneWorks) {
			return c.err
		}
	}
	return nil
}

type peerCheck struct {
	works, faulty bool
	err           error
}

func (p *Prober) verifyPeer(ctx context.Context, own *pod, peer seam.Peer) (c peerCheck) {
	results, err := p.verifyOutbound(ctx, own, subject{peer: peer})
	if err == nil && results[0].Skipped {
		return c
	}
	// A stateful filter can let replies in, but no new connections.
	_, reply := p.ask(ctx, own, peer, agent.ProbeRequest{Back: err == nil}, false)
	if err == nil {
		back := reply.Back[:min(len(reply.Back), 2)]
		for i := range back {
			back[i].Path, back[i].To = member.PathPod, p.Self.Node.Name
		}
		err = firstFailure(results[0].To, back)
	}
	return peerCheck{works: err == nil, faulty: reply.Faulty, err: err}
}

func (p *Prober) verifyOutbound(ctx context.Context, own *pod, s subject) ([]member.Probe, error) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	results := p.decide(ctx, own, s, verifying)
	return results, firstFailure(p.Self.Node.Name, results)
}

// firstFailure describes the first path that fails, or that was still losing packets when time ran out.
func firstFailure(from string, results []member.Probe) error {
	for _, r := range results {
		if !failed(r) && (r.Detail != outOfTime && r.Detail != podGone || !r.Address.IsValid()) {
			continue
		}
		how := slices.DeleteFunc([]string{string(r.Failure), string(r.Only), r.Detail}, func(s string) bool { return s == "" })
		text := fmt.Sprintf("the %s probe from %s to %s (%s) is failing: %s", r.Path, from, r.To, r.Address, strings.Join(how, ", "))
		return probe.PathError{Path: r.Path, Text: session.Sanitise(text, 2*maxDetail)}
	}
	return nil
}
