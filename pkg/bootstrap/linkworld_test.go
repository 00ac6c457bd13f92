package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// linkProcess is muster-link.service on one server. It outlives the agent, and is guarded by world.mu.
type linkProcess struct {
	plan               *plan.Link // nil while the unit is stopped
	yielding, withheld bool
	hangs              bool // it accepts connections, but does not respond
	startFails         int
	plans              []plan.Link // every plan that it was given
	beforeNode         bool        // it was started before kubeadm had finished
	polls, stops       int
}

const (
	linkLatency  = 20 * time.Millisecond
	handoverTime = 500 * time.Millisecond
)

// missingInterface is the name of an interface that no server has.
const missingInterface = "bond9"

type fakeLink struct{ s *testServer }

func (f fakeLink) with(do func(*linkProcess)) {
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	do(&f.s.link)
}

func (f fakeLink) get() (p linkProcess) {
	f.with(func(l *linkProcess) { p = *l })
	return p
}

// call is a request to the unit's socket.
func (f fakeLink) call(ctx context.Context, takes time.Duration, do func(*linkProcess)) (err error) {
	if f.get().hangs {
		takes = 24 * time.Hour
	}
	if err := session.Sleep(ctx, takes); err != nil {
		return fmt.Errorf("no response: %w", err)
	}
	f.with(func(l *linkProcess) {
		if l.plan == nil {
			err = errors.New("no response: connection refused")
		} else {
			do(l)
		}
	})
	return err
}

func (f fakeLink) Start(ctx context.Context, p plan.Link) (err error) {
	if err := session.Sleep(ctx, 10*linkLatency); err != nil {
		return err
	}
	hasNode := f.s.Joined() || f.s.Initialised()
	f.with(func(l *linkProcess) {
		if l.startFails > 0 {
			l.startFails--
			err = errors.New("the unit failed to start")
		} else if err = CheckStart(Traces{State: &f.s.state, Stands: f.s.stands, StandsEpoch: f.s.standsEpoch}); err == nil {
			l.plan, l.plans, l.beforeNode = &p, append(l.plans, p), l.beforeNode || !hasNode
		}
	})
	return err
}

func (f fakeLink) Stop(ctx context.Context) error {
	if f.get().plan == nil {
		f.with(func(l *linkProcess) { l.stops++ })
		return nil
	}
	if err := session.Sleep(ctx, handoverTime); err != nil {
		return err
	}
	f.with(func(l *linkProcess) { l.plan, l.yielding, l.withheld, l.stops = nil, false, false, l.stops+1 })
	return f.s.world.note("link of " + f.s.name)
}

func (f fakeLink) Planned() (plan.Link, bool, error) {
	if p := f.get().plan; p != nil {
		return *p, true, nil
	}
	return plan.Link{}, false, nil
}

func (f fakeLink) Yield(ctx context.Context, yield bool) error {
	return f.call(ctx, handoverTime, func(l *linkProcess) {
		if w := f.s.world; yield != l.yielding {
			w.did = append(w.did, map[bool]string{true: "yield ", false: "resume "}[yield]+f.s.name)
		}
		l.yielding = yield
	})
}

func (f fakeLink) Withhold(ctx context.Context, withheld bool) error {
	return f.call(ctx, linkLatency, func(l *linkProcess) { l.withheld = withheld })
}

func (f fakeLink) Status(ctx context.Context) (status member.LinkStatus, err error) {
	err = f.call(ctx, linkLatency, func(l *linkProcess) {
		l.polls++
		add := func(a netip.Addr, service string) {
			one := member.LinkAddress{Address: a, Service: service, State: member.LinkStandby, Holder: f.s.world.linkHolder(a)}
			if l.plan.Interface == missingInterface {
				one.State, one.Detail = member.LinkNoInterface, "there is no interface "+missingInterface
			} else if one.Holder == f.s.name {
				one.State = member.LinkHeld
			} else if !f.s.fitFor(a) {
				one.State = member.LinkUnfit
			}
			status.Addresses = append(status.Addresses, one)
		}
		for _, a := range l.plan.ElasticIPs {
			add(a, "")
		}
		for _, s := range l.plan.Services {
			add(s.Prefix.Addr(), s.Service)
		}
	})
	return status, err
}

func (s *testServer) fitFor(a netip.Addr) bool {
	p := s.link.plan
	return p != nil && p.Interface != missingInterface && (slices.Contains(p.ElasticIPs, a) && s.healthy && !s.link.withheld ||
		slices.ContainsFunc(p.Services, func(one plan.ServiceAddress) bool { return one.Prefix.Addr() == a }))
}

// linkHolder returns the first fit server by name, preferring one that does not yield.
func (w *world) linkHolder(a netip.Addr) (holder string) {
	for _, s := range slices.SortedFunc(maps.Values(w.servers), func(a, b *testServer) int { return strings.Compare(a.name, b.name) }) {
		if s.fitFor(a) && !s.link.yielding {
			return s.name
		} else if s.fitFor(a) && holder == "" {
			holder = s.name
		}
	}
	return holder
}
