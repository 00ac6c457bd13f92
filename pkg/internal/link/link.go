// Package link is the process behind muster-link.service. It holds the addresses with `via: link`
// that package claim assigns to this server, and answers ARP and neighbour solicitations for them.
//
// It runs separately from the agent, so that restarting or upgrading the agent moves no address.
// The agent configures it through a plan file and a socket.
package link

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/internal/health"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

const (
	// longestSleep bounds how long beats stay in the socket buffer.
	longestSleep = 1500 * time.Millisecond
	// watchdogPeriod is well below WatchdogSec in the unit.
	watchdogPeriod = 3 * time.Second
	// retryPeriod is the pause after a socket could not be opened or an address could not be added.
	retryPeriod = 5 * time.Second
	// yieldTimeout and stopTimeout bound a handover on request and on shutdown.
	yieldTimeout, stopTimeout = 2 * time.Second, time.Second
)

// Options configures Run.
type Options struct {
	PlanFile string // read at startup and on each Reload
	Socket   string // the socket that Client connects to
	Worked   string // the file that records that Services have worked since boot
	// Notify sends an sd_notify(3) message, such as READY=1. It may be nil.
	Notify func(state string)
	Log    *slog.Logger
}

// process is the state of the main loop. Other goroutines use only post and wake.
type process struct {
	Options
	calls    chan func()
	woken    chan struct{} // a socket is readable; holds one
	ended    chan struct{}
	services *health.Services
	events   *socket
	workers  sync.WaitGroup

	plan      plan.Link
	targets   []*target
	segments  map[segmentKey]*segment
	localMACs map[[6]byte]bool
	placeAt   time.Time // when to assign addresses to interfaces again; zero for never

	gate               gate
	yielding, withheld bool
	stopping           bool
	handedOver         chan struct{} // closed once this server serves no address

	seen map[netip.Addr]member.LinkAddress // as last logged
	said string                            // the last STATUS line
	fed  time.Time                         // the last WATCHDOG line
}

// Run holds addresses until ctx ends. It then hands them over for at most a second, releases the
// rest and returns nil. It returns ErrNoPlan or ErrPlan if it cannot start.
func Run(ctx context.Context, o Options) error {
	first, err := ReadPlan(o.PlanFile)
	if err != nil {
		return err
	}
	if ipc.Answers(ctx, o.Socket) {
		return fmt.Errorf("another link process is listening on %s: stop it first", o.Socket)
	}
	if o.Notify == nil {
		o.Notify = func(string) {}
	}
	p := &process{
		Options: o, calls: make(chan func()), woken: make(chan struct{}, 1), ended: make(chan struct{}),
		services: health.NewServices(o.Worked, o.Log), segments: map[segmentKey]*segment{},
	}
	if p.events, err = openEvents(p.wake); err != nil {
		return err
	}
	defer p.events.close()
	listener, err := ipc.Listen(o.Socket)
	if err != nil {
		return err
	}
	// The health checks and the socket keep running during the final handover.
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer p.workers.Wait()
	defer stop()
	defer close(p.ended)
	served := make(chan error, 1)
	p.workers.Go(func() { served <- ipc.Serve(running, listener, p.handler(running), 0) })
	p.workers.Go(func() { p.services.Watch(running, func() { p.post(running, p.judge) }) })
	p.setPlan(running, first)
	p.Notify("READY=1")

	err = p.loop(ctx.Done(), served)
	p.Notify("STOPPING=1")
	p.stopping = true
	handover, cancel := context.WithTimeout(running, stopTimeout)
	defer cancel()
	if err == nil && !p.alone() {
		moved := p.setYield(true)
		p.workers.Go(func() {
			defer cancel()
			select {
			case <-moved:
			case <-handover.Done():
			}
		})
		err = p.loop(handover.Done(), served)
	}
	for _, s := range p.segments {
		s.close()
	}
	return err
}

// loop is the only goroutine that reads the sockets and drives the state machines. Before it acts on
// a timer it reads everything that has arrived, so a delay never makes it miss a holder.
func (p *process) loop(done <-chan struct{}, served <-chan error) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		call := func() {}
		select {
		case <-done:
			return nil
		case err := <-served:
			return fmt.Errorf("serving %s: %w", p.Socket, err)
		case call = <-p.calls:
		case <-p.woken:
		case <-timer.C:
		}
		if p.interfacesChanged() || !p.placeAt.IsZero() && !time.Now().Before(p.placeAt) {
			p.place()
		}
		for _, s := range p.segments {
			s.receive(p.localMACs)
		}
		call()
		timer.Reset(time.Until(p.tick()))
	}
}

// tick advances all state machines, and returns the time of the next tick.
func (p *process) tick() time.Time {
	now := time.Now()
	next, changed, serving := now.Add(longestSleep), false, false
	for _, s := range p.segments {
		out := s.machine.Tick(time.Now())
		for addr, err := range s.apply(out) {
			p.failed(addr, err)
			next = now
		}
		if !out.Wake.IsZero() && out.Wake.Before(next) {
			next = out.Wake
		}
		changed, serving = changed || out.Changed, serving || s.machine.Serving()
	}
	if !serving && p.handedOver != nil {
		close(p.handedOver)
		p.handedOver = nil
	}
	if changed {
		p.report()
	}
	if now.Sub(p.fed) >= watchdogPeriod {
		p.fed = now
		p.report()
		p.Notify("WATCHDOG=1")
	}
	return next
}

func (p *process) wake() {
	select {
	case p.woken <- struct{}{}:
	default:
	}
}

// post hands f to the main loop, and reports whether the loop has accepted it.
func (p *process) post(ctx context.Context, f func()) bool {
	select {
	case p.calls <- f:
		return true
	case <-ctx.Done():
	case <-p.ended:
	}
	return false
}

// setYield returns a channel that is closed once this server serves no address.
func (p *process) setYield(yield bool) <-chan struct{} {
	if yield = yield || p.stopping; yield != p.yielding {
		p.Log.Info("planned handover", "yielding", yield)
	}
	p.yielding = yield
	for _, s := range p.segments {
		s.machine.SetYield(yield, time.Now())
	}
	if p.handedOver == nil {
		p.handedOver = make(chan struct{})
	}
	return p.handedOver
}
