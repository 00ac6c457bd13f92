package probes

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// Run maintains the probe pod and probes from it until ctx is done. Call it once this server is a node.
func (p *Prober) Run(ctx context.Context) error {
	if p.deps.Pod == nil {
		return nil
	}
	if !p.Cluster.Spec.Network.Probing() {
		p.mu.Lock()
		p.active, p.state = true, probe.PodState{State: member.ProbesOff}
		p.mu.Unlock()
		p.removePod(ctx)
		return nil
	}
	var inspector sync.WaitGroup
	inspector.Go(func() { p.runInspector(ctx) })
	p.loop(ctx)
	inspector.Wait()
	p.closePod()
	p.mu.Lock()
	p.active, p.state = false, probe.PodState{}
	p.mu.Unlock()
	// The pod outlives a restart of the agent.
	if p.deps.Leaving != nil && p.deps.Leaving() {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		p.removePod(last)
	}
	return nil
}

func (p *Prober) loop(ctx context.Context) {
	var ring []seam.Peer
	var turn int64
	for ctx.Err() == nil {
		start, pause := p.Now(), probe.Interval
		own, state := p.refreshPod(ctx)
		if state.State == member.ProbesRunning {
			if probe.Turn(len(ring), start) != turn { // listing 1,000 peers costs more than a round
				ring = p.ring()
				turn = probe.Turn(len(ring), start)
			}
			p.round(ctx, own, p.selectPeers(ring, turn))
		} else {
			p.endVisits()
			if start.Sub(state.Since) < 2*time.Minute {
				pause = time.Second
			}
		}
		if _, troubled := p.traffic(ctx); troubled {
			session.Wake(p.wakeInspector)
		}
		timer := time.NewTimer(min(pause, pause-p.Now().Sub(start)))
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-p.wake:
		}
		timer.Stop()
	}
}

// ring returns the other servers, ordered by instance and starting after this one.
func (p *Prober) ring() []seam.Peer {
	all := slices.DeleteFunc(slices.Clone(p.Fabric.Gossip.Peers()), func(peer seam.Peer) bool { return peer.Inst == p.Self.Inst })
	slices.SortFunc(all, func(a, b seam.Peer) int { return cmp.Compare(a.Inst, b.Inst) })
	at, _ := slices.BinarySearchFunc(all, p.Self.Inst, func(peer seam.Peer, inst string) int { return cmp.Compare(peer.Inst, inst) })
	return slices.Concat(all[at:], all[:at])
}

// selectPeers returns the peers of a round. After a loss, it adds some of those that complain, and enough
// others to tell a faulty node from a faulty rack.
func (p *Prober) selectPeers(ring []seam.Peer, turn int64) []seam.Peer {
	peers := probe.Rotation(ring, turn)
	p.mu.Lock()
	widen, complainers := p.widened(), p.complainers()
	p.mu.Unlock()
	if !widen {
		return peers
	}
	return distinct(peers, complainers[:min(len(complainers), 3)], p.sample(ring))
}

// sample returns peers from all over the cluster, including some on this server's switch.
func (p *Prober) sample(ring []seam.Peer) []seam.Peer {
	all := p.Fabric.Gossip.Peers()
	var near []seam.Peer
	if at := slices.IndexFunc(all, func(peer seam.Peer) bool { return peer.Inst == p.Self.Inst }); at >= 0 && all[at].Switch != "" {
		near = slices.DeleteFunc(slices.Clone(ring), func(peer seam.Peer) bool { return peer.Switch != all[at].Switch })
	}
	return distinct(probe.Spread(near, 2), probe.Spread(ring, 6))
}

func distinct(lists ...[]seam.Peer) (peers []seam.Peer) {
	for _, peer := range slices.Concat(lists...) {
		if !slices.ContainsFunc(peers, func(other seam.Peer) bool { return other.Inst == peer.Inst }) {
			peers = append(peers, peer)
		}
	}
	return peers
}

// widened reports whether a pod path from or to this server is losing packets. The caller holds mu.
func (p *Prober) widened() bool {
	for _, v := range p.visits {
		if v.losing && v.peer.Inst != "" {
			return true
		}
	}
	return len(p.complainers()) > 0
}

// complainers returns the servers that cannot reach this server's pod. The caller holds mu.
func (p *Prober) complainers() (peers []seam.Peer) {
	p.expireComplaints()
	for _, key := range slices.Sorted(maps.Keys(p.complaints)) {
		if c := p.complaints[key]; c.path == member.PathPod {
			peers = append(peers, c.peer)
		}
	}
	return peers
}

// expireComplaints drops the complaints that were not renewed. The caller holds mu.
func (p *Prober) expireComplaints() {
	maps.DeleteFunc(p.complaints, func(_ string, c complaint) bool { return p.Now().Sub(c.at) >= complaintTime })
}

// round probes the Services and the peers with one burst of packets. Whatever needs more than that is left
// to a visit, so that a slow peer delays no other path.
func (p *Prober) round(ctx context.Context, own *pod, peers []seam.Peer) {
	var subjects []subject
	var results []member.Probe
	var unknown []seam.Peer
	start := p.Now()
	unproxied := p.unproxied()
	p.mu.Lock()
	for _, peer := range peers {
		switch known, fresh := p.known(peer); {
		case p.visits[peer.Inst] != nil:
		case !fresh:
			unknown = append(unknown, peer)
		case known.skip != "":
			results = append(results, known.skipped())
		default:
			subjects = append(subjects, subject{peer, known.targets(own)})
		}
	}
	var lost []subject
	for _, t := range p.services {
		switch s := (subject{targets: []probe.Target{t}}); {
		case p.visits[s.key()] != nil:
		case unproxied:
			lost = append(lost, s)
		default:
			subjects = append(subjects, s)
		}
	}
	p.mu.Unlock()

	working, failing := p.glance(ctx, own, subjects)
	p.mu.Lock()
	p.recent = append(results, working...)
	p.mu.Unlock()
	for _, s := range append(lost, failing...) {
		p.visit(ctx, own, s, start)
	}
	for _, peer := range unknown {
		p.visit(ctx, own, subject{peer: peer}, start)
	}
}
