package probes

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// visit is the background work on one subject. Rounds leave the subject alone until it ends.
type visit struct {
	peer    seam.Peer // zero for a Service
	cancel  context.CancelFunc
	done    chan struct{}
	results []member.Probe
	losing  bool
}

// visit examines a subject in the background until its paths work or are skipped. Only the loop calls it.
func (p *Prober) visit(ctx context.Context, own *pod, s subject, since time.Time) {
	ctx, cancel := context.WithCancel(ctx)
	v := &visit{peer: s.peer, cancel: cancel, done: make(chan struct{})}
	p.mu.Lock()
	p.visits[s.key()] = v
	p.mu.Unlock()
	go func() {
		defer close(v.done)
		defer cancel()
		results := p.watch(ctx, own, s, since, v)
		results = p.checkCutOff(ctx, s.peer, results, since, func(failure []member.Probe) { p.publish(v, failure, true) })
		if ctx.Err() == nil {
			p.publish(v, results, false)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.visits, s.key())
		p.recent = append(p.recent, results...)
	}()
}

func (p *Prober) watch(ctx context.Context, own *pod, s subject, since time.Time, v *visit) (results []member.Probe) {
	if len(s.targets) == 0 {
		if s, results = p.first(ctx, own, s, watching); results != nil {
			return results
		}
	}
	if s.peer.Inst != "" {
		select {
		case p.tracked <- struct{}{}:
			defer func() { <-p.tracked }()
		default:
			return s.skipped("", tooMany)
		}
	}
	return p.examine(ctx, own, s, since, watching, func(results []member.Probe, losing bool) { p.publish(v, results, losing) })
}

// publish stores the results of a visit, and logs each failure and recovery once.
func (p *Prober) publish(v *visit, results []member.Probe, losing bool) {
	p.mu.Lock()
	was, widened := v.results, p.widened()
	v.results, v.losing = results, losing
	widen := !widened && p.widened()
	p.mu.Unlock()
	if widen {
		session.Wake(p.wake)
	}
	if losing {
		session.Wake(p.wakeInspector)
	}
	for i, r := range results {
		log := p.Log.With("path", r.Path, "to", r.To, "address", r.Address)
		switch failing := i < len(was) && failed(was[i]); {
		case failed(r) && !failing:
			log.Warn("probe is failing", "failure", r.Failure, "only", r.Only, "detail", r.Detail)
		case failing && r.Skipped:
			log.Info("failing probe is skipped", "reason", r.Detail)
		case failing && !failed(r):
			log.Info("probe has recovered")
		}
	}
}

// endVisits ends all visits, and discards the results.
func (p *Prober) endVisits() {
	p.mu.Lock()
	visits := slices.Collect(maps.Values(p.visits))
	p.mu.Unlock()
	for _, v := range visits {
		v.cancel()
	}
	for _, v := range visits {
		<-v.done
	}
	p.mu.Lock()
	p.recent = nil
	p.mu.Unlock()
}
