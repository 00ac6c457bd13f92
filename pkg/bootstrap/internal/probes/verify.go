package probes

import (
	"cmp"
	"context"
	"errors"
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

const (
	// verifyTimeout bounds the probes in one direction.
	verifyTimeout = 20 * time.Second
	// widerSample is the number of peers that are tried if none of the first sample can be probed.
	widerSample = 32
)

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
	if path == member.PathKubelet {
		return p.verifyKubelets(ctx, ring)
	}
	p.mu.Lock()
	own, detail, full := p.pod, p.detail, p.full
	complainers := slices.DeleteFunc(p.complainers(), func(peer seam.Peer) bool {
		return p.complaints[complaintKey(peer, member.PathPod)].at.Before(since)
	})
	p.mu.Unlock()
	peers := distinct(complainers[:min(len(complainers), 3)], p.sample(ring))
	if own == nil {
		mayHavePod := func(peer seam.Peer) bool {
			reply, err := p.call(ctx, agent.Peer{Inst: peer.Inst, Address: peer.Address}, agent.ProbeRequest{})
			return len(reply.Pod) > 0 || err != nil && !errors.Is(err, agent.ErrNoSuchCall)
		}
		if full || !slices.ContainsFunc(peers, mayHavePod) {
			return ctx.Err()
		}
		return fmt.Errorf("the probe pod is not running: %s", cmp.Or(detail, "it is starting"))
	}
	if path == member.PathPod {
		return p.verifyPods(ctx, own, peers, ring)
	}
	for _, s := range p.serviceSubjects() {
		if s.targets[0].Path == path {
			_, err := p.verifyOutbound(ctx, own, s)
			return err
		}
	}
	return nil
}

// verifyPods needs one peer that works in both directions, unless no peer has a probe pod. It then ignores
// the peers that also cannot reach other servers, so that one faulty server does not block everyone's upkeep.
func (p *Prober) verifyPods(ctx context.Context, own *pod, peers, ring []seam.Peer) error {
	verify := func(peer seam.Peer) check { return p.verifyPeer(ctx, own, peer) }
	checks := checkAll(peers, verify)
	if !slices.ContainsFunc(checks, func(c check) bool { return c.works || c.err != nil }) {
		checks = append(checks, checkAll(distinct(peers, probe.Spread(ring, widerSample))[len(peers):], verify)...)
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("probing the pod network: %w", err)
	}
	for _, c := range checks {
		if c.err != nil && !c.faulty {
			return c.err
		}
	}
	return anyWorks(checks, true)
}

// check is the result for one peer. It is zero if the peer has nothing to probe.
type check struct {
	works, faulty bool
	err           error // the path fails
	unknown       error // the path should work, but could not be probed now
}

func checkAll(peers []seam.Peer, verify func(seam.Peer) check) []check {
	var work sync.WaitGroup
	checks := make([]check, len(peers))
	for i, peer := range peers {
		work.Go(func() { checks[i] = verify(peer) })
	}
	work.Wait()
	return checks
}

// anyWorks returns nil if one check works. Otherwise it returns the first failure or, with needsProof, the
// first reason why a path could not be probed.
func anyWorks(checks []check, needsProof bool) error {
	var failure, unknown error
	for _, c := range checks {
		if c.works {
			return nil
		}
		if failure = cmp.Or(failure, c.err); needsProof {
			unknown = cmp.Or(unknown, c.unknown)
		}
	}
	return cmp.Or(failure, unknown)
}

// judge returns the check for the results of one sender.
func judge(from string, results ...member.Probe) check {
	if err := firstFailure(from, results); err != nil {
		return check{err: err}
	}
	for _, r := range results {
		if r.Skipped {
			text := fmt.Sprintf("the %s probe from %s to %s has no result: %s", r.Path, from, r.To, r.Detail)
			return check{unknown: errors.New(session.Sanitise(text, 2*maxDetail))}
		}
	}
	return check{works: true}
}

func (p *Prober) verifyPeer(ctx context.Context, own *pod, peer seam.Peer) check {
	self := p.Self.Node.Name
	results, _ := p.verifyOutbound(ctx, own, subject{peer: peer})
	c := judge(self, results...)
	if c.unknown != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		if k := p.peers[peer.Inst]; k.skip != "" && !k.silent && !k.busy {
			return check{}
		}
		return c
	}
	// A stateful filter can let replies in, but no new connections.
	k, reply := p.ask(ctx, own, peer, agent.ProbeRequest{Back: c.works}, false)
	if c.works {
		back := reply.Back[:min(len(reply.Back), 2)]
		if len(back) == 0 {
			back = []member.Probe{{Skipped: true, Detail: fmt.Sprintf("%s did not probe, because %s", k.name, cmp.Or(k.skip, "it was not ready"))}}
		}
		for i := range back {
			back[i].Path, back[i].To = member.PathPod, self
		}
		c = judge(results[0].To, back...)
	}
	c.faulty = reply.Faulty
	return c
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
