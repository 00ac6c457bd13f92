package balancer

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/announce"
	checks "github.com/mustermetal/muster/pkg/internal/health"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
)

// prober checks the /readyz of one API server.
type prober interface {
	Probe(context.Context) (announce.Verdict, string)
	Close()
}

func newProber(a netip.AddrPort, caFile string) prober {
	return checks.NewPatient("https://"+a.String()+"/readyz", caFile)
}

// pool holds the backends, and moves clients off those that fail.
type pool struct {
	newBackend func(netip.Addr) *backend
	running    sync.WaitGroup

	mu       sync.Mutex
	backends []*backend // in the plan's order; replaced, never modified
}

func newPool(ctx context.Context, port uint16, log *slog.Logger, probe func(netip.AddrPort) prober) *pool {
	p := &pool{}
	p.newBackend = func(a netip.Addr) *backend {
		address := netip.AddrPortFrom(a, port)
		ctx, remove := context.WithCancel(ctx)
		prober := probe(address)
		b := &backend{
			address: address, log: log.With("backend", address), remove: remove, removed: ctx.Done(), wake: make(chan struct{}, 1),
			probe: func() (announce.Verdict, string) { return prober.Probe(ctx) },
			state: localendpoint.Backend{Address: address, Rank: rand.Uint64()}, conns: map[*net.TCPConn]*net.TCPConn{},
		}
		p.running.Go(func() {
			p.watch(b)
			b.disconnect()
			b.probing.Lock()
			defer b.probing.Unlock()
			prober.Close()
		})
		return b
	}
	return p
}

// wait returns once all connections are closed. The context of newPool must be done.
func (p *pool) wait() { p.running.Wait() }

// update sets the control planes, and closes the connections to those that are no longer listed.
func (p *pool) update(controlPlanes []netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var next []*backend
	for _, a := range controlPlanes {
		if i := slices.IndexFunc(p.backends, func(b *backend) bool { return b.address.Addr() == a }); i >= 0 {
			next = append(next, p.backends[i])
			continue
		}
		b := p.newBackend(a)
		b.log.Info("backend added")
		next = append(next, b)
	}
	for _, b := range p.backends {
		if !slices.Contains(next, b) {
			b.log.Info("backend removed")
			b.remove()
		}
	}
	p.backends = next
}

func (p *pool) all() []*backend {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.backends
}

// ordered returns the backends in the order in which a new connection tries them.
func (p *pool) ordered() (ordered []*backend) {
	all := p.all()
	if !slices.ContainsFunc(states(all), localendpoint.Backend.Healthy) {
		// Otherwise every worker would start with the first backend, and stay with it.
		each(all, func(b *backend) { b.check(localendpoint.ProbeFresh) })
	}
	for _, s := range localendpoint.Order(states(all)) {
		ordered = append(ordered, all[slices.IndexFunc(all, func(b *backend) bool { return b.address == s.Address })])
	}
	return ordered
}

func states(backends []*backend) []localendpoint.Backend {
	out := make([]localendpoint.Backend, len(backends))
	for i, b := range backends {
		out[i] = b.read()
	}
	return out
}

// status reports all backends. The agent asks regularly, so a healthy result is reused for longer.
func (p *pool) status() localendpoint.Status {
	all := p.all()
	each(all, func(b *backend) {
		if b.read().Healthy() {
			b.check(time.Minute)
		} else {
			b.check(localendpoint.ProbeFresh)
		}
	})
	return localendpoint.Status{Backends: states(all)}
}

// watch probes a backend while it has connections, until it is removed. If the backend fails, its
// connections are closed, because a client would take up to 45 s to notice a server without power. They
// are kept while no other backend is healthy: watches survive an etcd election or an overloaded worker.
// A slow backend stays ready, so it keeps its connections, but new ones prefer a healthy backend.
func (p *pool) watch(b *backend) {
	for {
		var due <-chan time.Time
		after, periodic := b.read().NextProbe()
		if periodic {
			due = time.After(after - time.Since(b.read().Probed))
		}
		select {
		case <-b.removed:
			return
		case <-b.wake:
			continue
		case <-due:
		}
		if s := b.check(after); !s.Ready && s.Connections > 0 && p.anyHealthy(b) {
			b.log.Warn("closing connections, so that clients reconnect to another backend", "connections", s.Connections, "reason", s.Problem)
			b.disconnect()
		}
	}
}

func (p *pool) anyHealthy(except *backend) bool {
	return slices.ContainsFunc(p.ordered(), func(b *backend) bool { return b != except && b.check(localendpoint.ProbeFresh).Healthy() })
}
