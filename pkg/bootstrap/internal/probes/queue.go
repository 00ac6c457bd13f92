package probes

import (
	"context"
	"time"

	"github.com/mustermetal/muster/pkg/internal/probe"
)

const (
	// queueTimeout bounds the wait for a slow NetworkPolicy enforcer in one attempt.
	queueTimeout = 30 * time.Second
	queuePoll    = 100 * time.Millisecond
)

// readQueue reads the enforcer's queue. It is called only after a packet has gone missing.
func (p *Prober) readQueue() (q probe.Queue, stalled bool) {
	pressure := p.deps.Pressure()
	p.mu.Lock()
	defer p.mu.Unlock()
	q = p.deps.Queue()
	return q, p.queue.Stalled(p.Now(), q, pressure)
}

// awaitQueue waits until the enforcer has handled the packets that are in its queue now, so that a delay
// is not taken for a loss. It gives up when the enforcer has stalled, done is closed or ctx ends. It
// reports whether it had to wait, and whether those packets can still be expected to leave.
func (p *Prober) awaitQueue(ctx context.Context, done <-chan struct{}, timeout time.Duration) (waited, pending bool) {
	first, stalled := p.readQueue()
	for q, start := first, p.Now(); !stalled && q.Holds(first); q, stalled = p.readQueue() {
		if waited = true; ctx.Err() != nil || p.Now().Sub(start) >= timeout || await(done, queuePoll) {
			return true, true
		}
	}
	return waited, false
}
