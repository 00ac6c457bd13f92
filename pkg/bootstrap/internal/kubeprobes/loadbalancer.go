package kubeprobes

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/services"
)

const (
	servicesPerRound = 2
	// settleTime is how long kube-proxy may take to apply a change on an overloaded server.
	settleTime  = time.Minute
	maxBackends = 32 // probed directly
)

// frontend is one address of a Service, with its first TCP port. A changed Service is a new target.
type frontend struct {
	namespace, name, version string
	at                       netip.AddrPort
}

// frontendState is what a server remembers about a frontend between probes.
type frontendState struct {
	seen, answered time.Time
	// excuse is why the last failure did not count. It stands until recheck, so that a Service that
	// never answers does not cause requests to the API server in every round.
	excuse  string
	recheck time.Time
	backoff time.Duration
	// backends were read at the time read, because of a failure.
	backends backends
	read     time.Time
}

// backends are the ready endpoints behind a frontend.
type backends struct {
	addresses  []netip.AddrPort
	changed    time.Time
	restricted bool // the Service has loadBalancerSourceRanges
}

// loadBalancers is the path from this server's LoadBalancer addresses to their backends.
type loadBalancers struct {
	sockets  func() probe.Sockets
	syn      func(context.Context, netip.AddrPort) probe.Reply // from the host
	backends func(context.Context, frontend) (backends, error)
	// served returns a filter for the addresses that this server serves now.
	served  func() func(*services.Service, netip.Addr) bool
	servers func() int
	offset  int // spreads the servers over the Services

	mu       sync.Mutex
	services []services.Service
	state    map[frontend]frontendState
}

// frontendsOf returns nothing for a Service without a selector, whose endpoints can be outside the cluster.
func frontendsOf(s *services.Service) (all []frontend) {
	i := slices.IndexFunc(s.Ports, func(p services.Port) bool { return p.Protocol == "TCP" })
	if i < 0 || s.Deleting || len(s.Selector) == 0 {
		return nil
	}
	for _, a := range s.Addresses {
		all = append(all, frontend{s.Namespace, s.Name, s.Version, netip.AddrPortFrom(a, s.Ports[i].Number)})
	}
	return all
}

func (l *loadBalancers) setServices(list []services.Service) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.services = list
}

func (l *loadBalancers) targets() (all []frontend) {
	served := l.served()
	l.mu.Lock()
	defer l.mu.Unlock()
	state := make(map[frontend]frontendState, len(l.state))
	for i := range l.services {
		for _, f := range frontendsOf(&l.services[i]) {
			if !served(&l.services[i], f.at.Addr()) {
				continue
			}
			s, known := l.state[f]
			if !known {
				s.seen = time.Now()
			}
			all, state[f] = append(all, f), s
		}
	}
	l.state = state
	return all
}

func (l *loadBalancers) due(_ context.Context, all []frontend, round int) []frontend {
	return window(all, l.offset+round*servicesPerRound, servicesPerRound)
}

func (l *loadBalancers) probe(ctx context.Context, f frontend) member.Probe {
	l.mu.Lock()
	state := l.state[f]
	l.mu.Unlock()
	result := l.try(ctx, f, &state)
	result.Path, result.To, result.Address = member.PathLoadBalancer, f.namespace+"/"+f.name, f.at.Addr()
	result.Port = f.at.Port()
	if result.Failure == "" && !result.Skipped {
		state = frontendState{seen: state.seen, answered: time.Now()}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, current := l.state[f]; current && ctx.Err() == nil {
		l.state[f] = state
	}
	return result
}

func (l *loadBalancers) try(ctx context.Context, f frontend, state *frontendState) member.Probe {
	skip := func(why string) member.Probe { return member.Probe{Skipped: true, Detail: why} }
	sockets := l.sockets()
	if sockets == nil {
		return skip("this server has no probe pod, or kube-proxy has no rules")
	}
	if own, _, err := sockets.Interface(); err != nil || !slices.ContainsFunc(own, func(a netip.Addr) bool { return a.Is4() == f.at.Addr().Is4() }) {
		return skip("the probe pod has no address in this family")
	}
	switch first := sendSYNs(ctx, sockets, f.at)[0]; {
	case first.Outcome == probe.Answered:
		return synResult(first, f.at.Port())
	case state.answered.IsZero() && time.Since(state.seen) < settleTime:
		return skip("the Service is new or has just changed")
	case time.Now().Before(state.recheck):
		return skip(state.excuse)
	}
	result, excuse := l.compare(ctx, sockets, f, state)
	if excuse == "" {
		return result
	}
	// The limit grows with the cluster, because every server may be asking about the same Service.
	state.backoff = min(max(2*state.backoff, roundInterval), max(settleTime, time.Duration(l.servers())*roundInterval))
	state.excuse, state.recheck = excuse, time.Now().Add(state.backoff)
	return skip(excuse)
}

// compare probes a frontend together with its backends. excuse is set if a failure would not be the
// cluster's fault.
func (l *loadBalancers) compare(ctx context.Context, sockets probe.Sockets, f frontend, state *frontendState) (result member.Probe, excuse string) {
	// If an address fails everywhere, all servers together read its endpoints about 20 times a second.
	if time.Since(state.read) >= time.Duration(l.servers())*time.Second/20 {
		reading, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		b, err := l.backends(reading, f)
		if err != nil {
			return result, "the Service's endpoints cannot be read"
		}
		state.backends, state.read = b, time.Now()
	}
	b := state.backends
	switch {
	case b.restricted:
		return result, "the Service has loadBalancerSourceRanges"
	case len(b.addresses) == 0:
		return result, "the Service has no ready endpoints for this address and server"
	case state.answered.Before(b.changed.Add(time.Second)) && time.Since(b.changed) < settleTime: // the time is rounded down
		return result, "the Service's endpoints have just changed"
	}
	direct := window(b.addresses, rand.IntN(len(b.addresses)), maxBackends)
	const attempts = 3
	replies := sendSYNs(ctx, sockets, append(slices.Repeat([]netip.AddrPort{f.at}, attempts), direct...)...)
	if i := slices.IndexFunc(replies[:attempts], isAnswer); i >= 0 {
		return synResult(replies[i], f.at.Port()), ""
	}
	// Every backend must answer, because kube-proxy can choose any. It must answer the host too:
	// kube-proxy masquerades the probe, and a NetworkPolicy can admit pods but not nodes.
	if !probe.AllAnswered(replies[attempts:]) || !probe.AllAnswered(l.fromHost(ctx, direct)) {
		return result, "a backend does not answer directly either"
	}
	return synResult(replies[0], f.at.Port()), ""
}

func isAnswer(r probe.Reply) bool { return r.Outcome == probe.Answered }

func sendSYNs(ctx context.Context, sockets probe.Sockets, to ...netip.AddrPort) []probe.Reply {
	packets := make([]probe.Packet, len(to))
	for i, at := range to {
		packets[i] = probe.Packet{Kind: probe.SYN, To: at}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return sockets.Probe(ctx, packets)
}

func (l *loadBalancers) fromHost(ctx context.Context, to []netip.AddrPort) []probe.Reply {
	ctx, cancel := context.WithTimeout(ctx, synTimeout)
	defer cancel()
	replies := make([]probe.Reply, len(to))
	var all sync.WaitGroup
	for i, at := range to {
		all.Go(func() { replies[i] = l.syn(ctx, at) })
	}
	all.Wait()
	return replies
}
