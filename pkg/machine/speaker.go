package machine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// speaker runs the BGP speaker's unit and talks to its socket.
type speaker struct {
	*announce.Client
	units unitControl
	plan  string // the path of its plan, layout.AnnouncePlan on a server
}

// Start gives the speaker its plan and starts it. One that runs by another plan takes it
// in place, without a change at the routers unless the sessions differ.
//
// A speaker that runs since before the agent was upgraded may know no Services, or no affinity. It gets
// the plan without them, if anything is left in it, and the error is plan.ErrOldSpeaker
// until Renew.
func (s speaker) Start(ctx context.Context, a plan.Announcement) error {
	if a.ServiceURL == "" {
		return s.give(ctx, a)
	}
	switch status, err := s.Status(ctx); {
	case err == nil && status.PlanVersion < plan.ServicesVersion:
		a.Services, a.MaxPrefixes, a.ServiceURL = nil, 0, ""
	case err == nil && status.PlanVersion < plan.AffinityVersion && a.HasAffinity():
		a.Services = slices.Clone(a.Services)
		for i := range a.Services {
			a.Services[i].Affinity = false
		}
	default:
		return s.give(ctx, a)
	}
	if a.HealthURL != "" || a.ServiceURL != "" {
		if err := s.give(ctx, a); err != nil {
			return err
		}
	}
	return plan.ErrOldSpeaker
}

// Renew gives the speaker its plan and starts it from the program that is installed now.
// The routes of this server are away for about two seconds, so one server does it at a
// time.
func (s speaker) Renew(ctx context.Context, a plan.Announcement) error {
	data, err := announce.MarshalPlan(a)
	if err != nil {
		return err
	}
	if _, err := replacePlan(s.plan, data); err != nil {
		return err
	}
	return s.units.Restart(ctx, layout.UnitAnnounce)
}

// give writes the plan and has the speaker take it; one that is too old to know that
// order starts again.
func (s speaker) give(ctx context.Context, a plan.Announcement) error {
	data, err := announce.MarshalPlan(a)
	if err != nil {
		return err
	}
	old, err := replacePlan(s.plan, data)
	if err != nil {
		return err
	}
	if err := s.units.Start(ctx, layout.UnitAnnounce); err != nil || len(old) == 0 || bytes.Equal(old, data) {
		return err
	}
	if s.Reload(ctx) == nil {
		return nil
	}
	return s.units.Restart(ctx, layout.UnitAnnounce)
}

// replacePlan writes the plan of a unit and returns the former one, if there is one.
func replacePlan(path string, data []byte) (old []byte, err error) {
	if old, err = os.ReadFile(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("reading the previous BGP speaker configuration: %w", err)
	}
	return old, durable.WriteFile(path, data, 0o600)
}

// Stop also removes the plan, which tells `bootstrap doctor` that the speaker should be running.
func (s speaker) Stop(ctx context.Context) error {
	if err := s.units.Stop(ctx, layout.UnitAnnounce); err != nil {
		return err
	}
	if err := os.Remove(s.plan); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing the BGP speaker's configuration: %w", err)
	}
	return nil
}

// Planned returns the addresses of Services in the speaker's plan. One that cannot be read
// holds none.
func (s speaker) Planned() (services []plan.ServiceAddress, planned bool, err error) {
	p, err := announce.ReadPlan(s.plan)
	if errors.Is(err, announce.ErrNoPlan) {
		return nil, false, nil
	}
	return p.Services, true, err
}

// State asks the speaker.
func (s speaker) State(ctx context.Context) (bootstrap.SpeakerState, error) {
	status, err := s.Status(ctx)
	state := bootstrap.SpeakerState{Peers: status.Peers, Withdrawals: status.Withdrawals}
	for _, one := range status.Services {
		if one.Announced {
			state.Services++
		}
	}
	return state, err
}
