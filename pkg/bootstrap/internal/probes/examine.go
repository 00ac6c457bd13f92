package probes

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// subject is a peer, with one target for each address family, or a Service.
type subject struct {
	peer    seam.Peer      // zero for a Service
	targets []probe.Target // empty until the peer has been asked
}

func (s subject) key() string {
	if s.peer.Inst != "" {
		return s.peer.Inst
	}
	return string(s.targets[0].Path)
}

// purpose is why a subject is examined.
type purpose int

const (
	watching   purpose = iota // in the background, until the paths work again
	sweeping                  // until there is a verdict
	verifying                 // the same after this server's upkeep, so it has no grace period
	confirming                // the same after the peer's upkeep, so neither has one
)

// glance sends the fewest packets to all subjects at once. It returns the results of the subjects that
// answered everything, and the other subjects.
func (p *Prober) glance(ctx context.Context, own *pod, subjects []subject) (results []member.Probe, lossy []subject) {
	var packets []probe.Packet
	for _, s := range subjects {
		for _, t := range s.targets {
			packets = append(packets, t.Packets()...)
		}
	}
	if len(packets) == 0 {
		return nil, nil
	}
	setIDs(packets)
	ctx, cancel := context.WithTimeout(ctx, replyTime)
	defer cancel()
	replies := own.Probe(ctx, packets)
	for _, s := range subjects {
		var working []member.Probe
		for _, t := range s.targets {
			n := len(t.Packets())
			if probe.AllAnswered(replies[:n]) {
				working = append(working, t.Works(replies[:n]))
				p.learn(s.peer, t, false)
			}
			replies = replies[n:]
		}
		if len(working) == len(s.targets) {
			results = append(results, working...)
		} else {
			lossy = append(lossy, s)
		}
	}
	return results, lossy
}

func setIDs(packets []probe.Packet) (ids []uint64) {
	for i := range packets {
		if packets[i].Kind == probe.Echo {
			packets[i].ID = rand.Uint64()
			ids = append(ids, packets[i].ID)
		}
	}
	return ids
}

// first asks a peer for its pod if necessary, and glances at the subject. It returns no results if the
// subject must be examined.
func (p *Prober) first(ctx context.Context, own *pod, s subject, why purpose) (subject, []member.Probe) {
	if s.peer.Inst != "" {
		k, _ := p.ask(ctx, own, s.peer, agent.ProbeRequest{Once: why == sweeping}, why == confirming)
		if ctx.Err() != nil {
			return s, s.skipped(k.name, outOfTime)
		}
		if k = p.remember(s.peer, k); k.skip != "" {
			return s, []member.Probe{k.skipped()}
		}
		s.targets = k.targets(own)
	} else if p.deps.Unproxied(s.targets[0].Address.Addr()) {
		return s, nil
	}
	results, _ := p.glance(ctx, own, []subject{s})
	return s, results
}

// Reasons to skip a path that do not clear it.
const (
	outOfTime = "there was no verdict in time"
	podGone   = "this server's probe pod has stopped"
	crowded   = "other servers already report that it is unreachable"
	tooMany   = "too many other paths from this server are losing packets"
)

// skipped returns results without a verdict. name is used for a peer that has not been asked.
func (s subject) skipped(name, reason string) (results []member.Probe) {
	for _, t := range s.targets {
		results = append(results, t.Skipped(reason))
	}
	if len(results) == 0 {
		results = []member.Probe{peerPod{name: name, skip: reason}.skipped()}
	}
	for i := range results {
		results[i].Undecided = slices.Contains([]string{outOfTime, podGone, crowded, tooMany}, reason)
	}
	return results
}

// examine probes a subject about every second after a loss, and returns the final results. While
// watching, it passes the results after each attempt to progress.
func (p *Prober) examine(ctx context.Context, own *pod, s subject, since time.Time, why purpose, progress func(results []member.Probe, losing bool)) []member.Probe {
	tracks := make([]*probe.Track, len(s.targets))
	for i, t := range s.targets {
		tracks[i] = probe.NewTrack(t, since)
	}
	e := &exchange{Prober: p, own: own, peer: s.peer, why: why}
	for {
		start := p.Now()
		attempts, skip := e.attempt(ctx, tracks)
		if ctx.Err() != nil {
			skip = outOfTime
		} else if !p.alive(own) {
			skip = podGone
		}
		if skip != "" {
			return s.skipped("", skip)
		}
		var results []member.Probe
		losing, recovered, decided := false, true, true
		for i, t := range tracks {
			size := t.Size
			if t.Observe(attempts[i]); t.Recovered() || t.Size < size {
				p.learn(s.peer, t.Target, t.Size < size)
			}
			result := t.Result()
			if t.Losing() && why != confirming && result.Failure == "" && p.inGrace(s.peer, t.Target, why != verifying) {
				tracks[i], result = probe.NewTrack(t.Target, p.Now()), t.Undecided("the path is new, and has not worked yet")
			} else {
				losing = losing || t.Losing() || result.Failure != ""
				decided = decided && !result.Skipped
			}
			results, recovered = append(results, result), recovered && t.Recovered()
		}
		if recovered || decided && why != watching {
			return results
		}
		pause := time.Second
		if why == watching {
			progress(results, losing)
			e.complain = losing
			// Once there is nothing to confirm, only the recovery is of interest.
			if decided && slices.ContainsFunc(attempts, func(a probe.Attempt) bool { return !probe.AllAnswered(a.Replies) }) {
				pause = 2 * time.Second
			}
		}
		if session.Sleep(ctx, min(pause, pause-p.Now().Sub(start))) != nil {
			return s.skipped("", outOfTime)
		}
	}
}

func failed(r member.Probe) bool { return r.Failure != "" }
