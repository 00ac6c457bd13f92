package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Health and network.

func (s *testServer) Watch(ctx context.Context, _, _ string) <-chan bool {
	out := make(chan bool)
	go func() {
		defer close(out)
		for {
			select {
			case <-ctx.Done():
				return
			case ok := <-s.health:
				select {
				case out <- ok:
				case <-ctx.Done():
					return
				}
			}
		}
	}()
	return out
}
func (s *testServer) Apply(_ context.Context, n plan.Network) error { s.Set(n); return nil }
func (s *testServer) Set(n plan.Network) {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	s.addresses = n.Addresses
}
func (s *testServer) Reject(strays []plan.Stray) {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	s.strays = strays
}
func (s *testServer) Run(ctx context.Context) error { <-ctx.Done(); return nil }
func (s *testServer) Addresses() ([]netip.Prefix, error) {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	return slices.Clone(s.addresses), nil
}
func (s *testServer) RPFilterWarning(private netip.Addr) (string, error) {
	if private != s.address {
		return "", fmt.Errorf("%s is not on this server", private)
	}
	return s.filter, nil
}
func (s *testServer) RemoveAddress(context.Context, netip.Prefix) error { return nil }

// fakeFirewall reports the status that the test sets. By default, it reports success.
type fakeFirewall struct{ s *testServer }

func (f fakeFirewall) Set(order plan.Firewall) {
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	f.s.guarded = order
}

// Run takes a moment for each attempt, and retries a failure like the real firewall.
func (f fakeFirewall) Run(ctx context.Context, report func(member.FirewallStatus)) error {
	for pause := 10 * time.Millisecond; session.Sleep(ctx, pause) == nil; pause = 30 * time.Second {
		f.s.world.mu.Lock()
		failure, order := f.s.firewall, f.s.guarded
		f.s.world.mu.Unlock()
		switch {
		case failure.State != "" && order.Wanted():
			report(failure)
			continue
		case order.On:
			report(member.FirewallStatus{State: member.FirewallOn})
		default:
			report(member.FirewallStatus{State: member.FirewallOff, Reason: order.Why})
		}
		<-ctx.Done()
	}
	return ctx.Err()
}

type fakeSpeaker struct{ s *testServer }

// Start asks the unit's check, as systemd does.
func (f fakeSpeaker) Start(_ context.Context, p plan.Announcement) error {
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	if err := CheckStart(Traces{State: &f.s.state, Stands: f.s.stands, StandsEpoch: f.s.standsEpoch}); err != nil {
		return err
	}
	s := &f.s.speaking
	if s.old {
		p.Services, p.ServiceURL = nil, ""
	}
	s.plan, s.plans = &p, s.plans+1
	if s.old {
		return plan.ErrOldSpeaker
	}
	return nil
}

func (f fakeSpeaker) Renew(_ context.Context, p plan.Announcement) error {
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	f.s.speaking = speaking{plan: &p, began: append(f.s.speaking.began, time.Now())}
	return nil
}

func (f fakeSpeaker) Stop(context.Context) error {
	f.s.world.mu.Lock()
	serves := f.s.speaking.plan != nil && len(f.s.speaking.plan.Services) > 0
	f.s.speaking.plan = nil
	f.s.world.mu.Unlock()
	if serves {
		return f.s.world.note("Services of " + f.s.name)
	}
	return nil
}

func (f fakeSpeaker) Withhold(context.Context, netip.Prefix, bool) error { return nil }

func (f fakeSpeaker) Planned() ([]plan.ServiceAddress, bool, error) {
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	if f.s.speaking.plan == nil {
		return nil, false, nil
	}
	return f.s.speaking.plan.Services, true, nil
}

func (f fakeSpeaker) State(context.Context) (SpeakerState, error) {
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	if f.s.speaking.plan == nil {
		return SpeakerState{}, errors.New("no answer")
	}
	peer := member.PeerStatus{Address: netip.MustParseAddr("169.254.255.1"), State: "established"}
	if began := f.s.speaking.began; len(began) > 0 && time.Since(began[len(began)-1]) < sessionsBack {
		peer.State = "active"
	}
	return SpeakerState{Services: len(f.s.speaking.plan.Services), Peers: []member.PeerStatus{peer}}, nil
}
