package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"syscall"
	"time"
)

// patientTimeout limits a request of a watch. A late 200 proves that the API server is only slow, and
// an abandoned request costs it another TLS handshake.
const patientTimeout = 25 * time.Second

// Result is the state of an API server's gate.
type Result struct {
	Open bool
	Slow bool // the gate is shut, but this API server is better than none
	Why  string
}

// Watch probes every 500 ms, or after Rest, until ctx ends and reports whether the gate is open,
// with the last sentence, each time one of the two changes. An API server that is only slow keeps the
// gate open. The first report waits for a verdict that would shut an open gate too: an agent that
// restarts finds its address announced.
func (p *Prober) Watch(ctx context.Context, report func(open bool, why string)) {
	wasReady := false
	p.watch(ctx, slow, func(r Result) {
		if wasReady = wasReady || r.Open; wasReady || !r.Slow {
			report(r.Open || r.Slow, r.Why)
		}
	})
}

// WatchForBGP is like p.Watch, but also reports when the API server has been slow for so long that
// routers should prefer other control planes.
func WatchForBGP(ctx context.Context, p *Prober, report func(Result)) { p.watch(ctx, slow, report) }

// WatchForLink is like WatchForBGP, but also reports a hung API server as slow, because the holder of
// an address on the link can wait for a successor.
func WatchForLink(ctx context.Context, p *Prober, report func(Result)) { p.watch(ctx, hung, report) }

// watch reports the conditions from slow to worst as Slow.
func (p *Prober) watch(ctx context.Context, worst condition, report func(Result)) {
	defer p.Close()
	var j judge
	api, etcd := process{name: "kube-apiserver"}, process{name: "etcd"}
	first, last := true, Result{}
	observe := func(o observation) {
		if ctx.Err() != nil {
			return
		}
		if o.silent || o.verdict == EtcdOnly {
			o.api, o.overloaded = api.sample(), overloaded()
		}
		if o.verdict == EtcdOnly {
			o.etcd = etcd.sample()
		}
		j.next(o, time.Now())
		r := Result{Open: j.condition == serving, Slow: j.condition >= slow && j.condition <= worst, Why: j.why}
		if j.condition != unknown && (first || r != last) {
			report(r)
			first, last = false, r
		}
	}
	for {
		began := time.Now()
		o := p.await(ctx, observe)
		observe(o)
		pause := probePeriod - time.Since(began)
		if p.alone { // nobody waits for the verdict, so a slow one is left in peace
			pause = min(probePeriod+8*time.Since(began), aloneTimeout)
		}
		if p.refused && j.condition != dead { // every request fails until this is confirmed
			pause = 0
		}
		if o.verdict == Ready {
			pause = max(pause, p.Rest)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// await probes once, and calls waiting every 500 ms until the result is known.
func (p *Prober) await(ctx context.Context, waiting func(observation)) observation {
	if p.refused = false; p.alone || p.load() != nil {
		verdict, why := p.Probe(ctx)
		return observation{verdict: verdict, why: why}
	}
	ctx, cancel := context.WithTimeout(ctx, patientTimeout)
	defer cancel()
	tick := time.NewTicker(probePeriod)
	defer tick.Stop()
	var whole, rest answer // zero until they arrive
	var restAsked <-chan answer
	for wholeAsked := p.ask(ctx, p.url); ; {
		ticked := false
		select {
		case whole = <-wholeAsked:
		case rest = <-restAsked:
		case <-tick.C:
			ticked = true
		}
		o, final := interpret(p.url, whole, rest)
		if final {
			p.refused = errors.Is(whole.err, syscall.ECONNREFUSED)
			return o
		}
		if restAsked == nil {
			restAsked = p.ask(ctx, p.url+withoutEtcd)
		}
		if ticked {
			waiting(o)
		}
	}
}

// interpret combines the answers to /readyz with and without the etcd checks.
func interpret(url string, whole, rest answer) (o observation, final bool) {
	final = whole != answer{} && rest != answer{}
	switch {
	case whole.status == http.StatusOK:
		return observation{verdict: Ready}, true
	case whole.err != nil && !whole.late():
		return observation{why: fmt.Sprintf(noAnswer, whole.err)}, true
	case rest.status == http.StatusOK:
		return observation{verdict: EtcdOnly, why: etcdOnly}, final
	case rest == answer{} || rest.late():
		return observation{silent: true, why: "the API server is slow to respond to " + url}, final
	case rest.err != nil:
		return observation{why: fmt.Sprintf(noAnswer, rest.err)}, true
	}
	return observation{why: fmt.Sprintf(badStatus, url, rest.status)}, true
}

// late reports whether the request timed out, or was shed by an overloaded server.
func (a answer) late() bool {
	var network net.Error
	return errors.As(a.err, &network) && network.Timeout() || a.status == http.StatusTooManyRequests || a.status == http.StatusGatewayTimeout
}
