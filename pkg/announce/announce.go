// Package announce is the BGP speaker of a server. It announces to the top-of-rack
// routers the Elastic IPs, while they are on lo and the server's own API server is
// ready, and the addresses of Services that this server can serve.
//
// It runs in a process of its own (muster-announce.service), so that stopping or
// upgrading the agent never moves a route. The agent tells it what to announce by
// a plan file and talks to it through a socket.
//
// Floor 2, for muster's own programs.
package announce

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/internal/health"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// readyRest is the pause after a successful probe. It leaves time to confirm a failure within 3 s.
const readyRest = time.Second

// Options say where the speaker finds its plan and who hears of its state.
type Options struct {
	PlanFile string          // read at start and at each Reload
	Worked   string          // this file says that Services have worked since this boot; the speaker makes it
	Socket   string          // path of the socket that Client talks to; made 0600
	Reload   <-chan struct{} // read the plan again; nil for never
	// Notify passes a line of sd_notify(3) on, such as READY=1.
	Notify func(state string)
	Log    *slog.Logger
}

// announcer holds the conditions of an announcement and the speaker that carries it out.
type announcer struct {
	log      *slog.Logger
	notify   func(string)
	asked    chan struct{} // by a client to read the plan again; holds one
	services *health.Services

	mu       sync.Mutex
	plan     plan.Announcement
	speaker  *speaker // nil once stopped
	onLo     map[netip.Prefix]bool
	gate     health.Result
	history  history
	withheld map[netip.Prefix]bool
	agentWhy string // the cause of the last withholding; empty if that was planned
	said     string // the last STATUS line
}

// Run announces until ctx ends, then withdraws everything, waits at most a
// second until that is written to the sessions, closes them and returns nil. It
// returns ErrNoPlan or ErrPlan when it cannot start. A plan that is wrong at a
// reload is logged and the last good one stays.
func Run(ctx context.Context, o Options) error {
	p, err := ReadPlan(o.PlanFile)
	if err != nil {
		return err
	}
	a := &announcer{
		log: o.Log, notify: o.Notify, asked: make(chan struct{}, 1),
		withheld: map[netip.Prefix]bool{}, services: health.NewServices(o.Worked, o.Log), history: history{log: o.Log},
	}
	if a.notify == nil {
		a.notify = func(string) {}
	}
	listener, err := listen(ctx, o.Socket)
	if err != nil {
		return err
	}
	if err := a.start(ctx, p); err != nil {
		return errors.Join(err, listener.Close())
	}
	// It answers until the routes are withdrawn.
	serving, end := context.WithCancel(context.WithoutCancel(ctx))
	served := make(chan error, 1)
	var server sync.WaitGroup
	server.Go(func() { served <- ipc.Serve(serving, listener, a.handler(), 0) })
	err = a.follow(ctx, o, served)
	a.notify("STOPPING=1")
	a.stop(ctx)
	end()
	server.Wait()
	return err
}

// follow watches lo, the API server, what Services depend on, and the plan, until ctx
// ends or the socket fails.
func (a *announcer) follow(ctx context.Context, o Options, served <-chan error) error {
	watching, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		watchLo(watching, a.log, func(have map[netip.Prefix]bool) { a.setLo(watching, have) })
	})
	wg.Go(func() { a.watchServices(watching) })
	stopHealth := a.watchHealth(watching, a.plan)
	defer func() { stopHealth() }()
	a.notify("READY=1")
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-served:
			return fmt.Errorf("serving %s: %w", o.Socket, err)
		case <-o.Reload:
		case <-a.asked:
		}
		p, changed, err := a.reload(ctx, o.PlanFile)
		if err != nil {
			return err
		}
		if changed {
			stopHealth()
			stopHealth = a.watchHealth(watching, p)
		}
	}
}

// start makes the speaker of p and hands it what is to be announced now.
func (a *announcer) start(ctx context.Context, p plan.Announcement) error {
	s, err := startSpeaker(ctx, p, a.log, func() { a.updateLogged(ctx) })
	if err != nil {
		return err
	}
	a.mu.Lock()
	a.take(p)
	a.speaker = s
	a.mu.Unlock()
	a.log.Info("BGP sessions configured", "as", p.AS, "router_id", p.RouterID, "peers", len(p.Peers))
	for _, prefix := range p.Prefixes {
		if !slices.ContainsFunc(p.Peers, func(peer plan.Peer) bool { return peer.Address.Is4() == prefix.Addr().Is4() }) {
			a.log.Warn("no router for this prefix's address family; add one to bgp_neighbors in the metadata", "prefix", prefix)
		}
	}
	return a.update(ctx)
}

// watchHealth probes the API server of p, if there is one, until the returned function is
// called.
func (a *announcer) watchHealth(ctx context.Context, p plan.Announcement) (stop func()) {
	if p.HealthURL == "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		prober := NewProber(p.HealthURL, p.HealthCA)
		prober.Rest = readyRest
		health.WatchForBGP(ctx, prober, func(r health.Result) { a.setGate(ctx, r) })
	}()
	return func() {
		cancel()
		<-done
	}
}

// reload reads the plan again. What only concerns prefixes or health changes in
// place; other sessions need another speaker, and the routes go for the seconds
// until its sessions are up. changed says that the probe must start over; an
// error that there is no speaker any more.
func (a *announcer) reload(ctx context.Context, file string) (p plan.Announcement, changed bool, err error) {
	if p, err = ReadPlan(file); err != nil {
		a.log.Error("cannot load the new plan; keeping the previous one", "err", err)
		return p, false, nil
	}
	a.mu.Lock()
	old := a.plan
	a.take(p)
	a.mu.Unlock()
	changed = p.HealthURL != old.HealthURL || p.HealthCA != old.HealthCA
	if p.AS == old.AS && p.RouterID == old.RouterID && slices.Equal(p.Peers, old.Peers) {
		a.updateLogged(ctx)
		return p, changed, nil
	}
	a.stop(ctx)
	return p, changed, a.start(ctx, p)
}

// take makes p the plan. The caller holds the lock.
func (a *announcer) take(p plan.Announcement) {
	a.plan = p
	a.services.Set(p.ServiceURL, p.HealthCA, checked(p.Services), time.Now())
	if p.HealthURL == "" {
		a.gate = health.Result{} // nobody asks any more
	}
}

// stop withdraws everything and closes the sessions. It works after ctx ended.
func (a *announcer) stop(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.speaker == nil {
		return
	}
	if err := a.speaker.announce(context.WithoutCancel(ctx), nil, nil); err != nil {
		a.log.Error("cannot withdraw routes before closing the sessions", "err", err)
	}
	a.history.stop(time.Now())
	a.speaker.stop()
	a.speaker = nil
}

func (a *announcer) setLo(ctx context.Context, have map[netip.Prefix]bool) {
	a.mu.Lock()
	same := a.onLo != nil && maps.Equal(a.onLo, have)
	a.onLo = have
	a.mu.Unlock()
	if !same {
		a.updateLogged(ctx)
	}
}

func (a *announcer) setGate(ctx context.Context, r health.Result) {
	a.mu.Lock()
	if r.Open != a.gate.Open {
		a.log.Info("API server health changed", "healthy", r.Open, "reason", r.Why)
	}
	a.gate = r
	a.mu.Unlock()
	a.updateLogged(ctx)
}

// withhold keeps one prefix back, or lets it go again. It returns after a
// withdrawal was handed to the sessions.
func (a *announcer) withhold(ctx context.Context, p netip.Prefix, held bool, why string) error {
	a.mu.Lock()
	if held {
		a.withheld[p], a.agentWhy = true, why
	} else {
		delete(a.withheld, p)
	}
	a.mu.Unlock()
	return a.update(ctx)
}

func (a *announcer) updateLogged(ctx context.Context) {
	if err := a.update(ctx); err != nil {
		a.log.Error("cannot update the announced routes", "err", err)
	}
}

// update announces what meets all conditions and withdraws the rest.
func (a *announcer) update(ctx context.Context) error {
	_, err := a.announce(ctx)
	a.sayStatus(ctx)
	return err
}

func (a *announcer) announce(ctx context.Context) (changed bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.speaker == nil {
		return false, nil
	}
	c := a.conditions()
	want, why := c.due()
	ranks := c.ranks(want)
	if changed = !slices.Equal(want, a.speaker.announced) || !maps.Equal(ranks, a.speaker.ranks); changed {
		add, gone := missing(want, a.speaker.announced), missing(a.speaker.announced, want)
		a.log.Info("announcement", "new", add, "withdrawn", gone, "all", len(want), "ranked", len(ranks))
		c.logServices(a.log, gone, why)
		if err := a.speaker.announce(ctx, want, ranks); err != nil {
			return true, err
		}
	}
	a.history.note(c, want, causes{probe: a.gate.Why, agent: a.agentWhy, session: a.speaker.states.lost})
	a.services.Note(want, c.now)
	return changed, nil
}

// conditions are those of now. The caller holds the lock.
func (a *announcer) conditions() conditions {
	return conditions{
		plan: a.plan, onLo: a.onLo, healthy: a.gate.Open || a.gate.Slow, slow: a.gate.Slow, withheld: a.withheld,
		unfit: a.services.Against, proxyDown: a.services.ProxyDown(), now: time.Now(),
	}
}

// status says what is announced, what is not and why, and how each session is.
func (a *announcer) status(ctx context.Context) (Status, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	st, err := a.statusLocked(ctx)
	if err != nil {
		return st, err
	}
	for i, s := range st.Peers {
		j := slices.IndexFunc(a.plan.Peers, func(p plan.Peer) bool { return p.Address == s.Address })
		if s.State != established && j >= 0 {
			peer := a.plan.Peers[j]
			st.Peers[i].Reason, st.Peers[i].Pending = reason(peer, gather(peer, a.plan.AS, a.speaker.dials.failure(peer.Address)))
		}
	}
	return st, nil
}

// statusLocked is status without the reasons, which need a look at the kernel.
func (a *announcer) statusLocked(ctx context.Context) (Status, error) {
	st := Status{
		PlanVersion: plan.AffinityVersion, Healthy: a.gate.Open || a.plan.HealthURL == "", Health: a.gate.Why, Withdrawals: a.history.status(),
		Withheld: slices.SortedFunc(maps.Keys(a.withheld), netip.Prefix.Compare),
	}
	if a.speaker == nil {
		return st, errors.New("the speaker is stopping")
	}
	service := func(p netip.Prefix) bool {
		_, _, known := a.services.Noted(p)
		return known && !slices.Contains(a.plan.Prefixes, p)
	}
	st.Announced = slices.DeleteFunc(slices.Clone(a.speaker.announced), service)
	st.Withheld = slices.DeleteFunc(st.Withheld, service)
	sessions, err := a.speaker.sessions(ctx)
	for _, s := range sessions {
		st.Peers = append(st.Peers, member.PeerStatus{Address: s.peer, State: s.state, Since: s.since})
	}
	st.Services = a.conditions().services(a.services, st.Peers)
	return st, err
}

// sayStatus tells systemd in one line, when it changed.
func (a *announcer) sayStatus(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	st, err := a.statusLocked(ctx)
	if err != nil {
		return // stopping
	}
	if line := st.sentence(len(a.plan.Prefixes) > 0); line != a.said {
		a.said = line
		a.notify("STATUS=" + line)
	}
}
