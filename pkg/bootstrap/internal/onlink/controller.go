package onlink

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

const (
	// busyPollInterval is how often the unit is queried while a change is expected.
	busyPollInterval = 2 * time.Second
	// idlePollInterval is how often it is queried otherwise.
	idlePollInterval = session.MaxRetryDelay
	// callTimeout limits one request to the unit. A handover takes about 2 s at most.
	callTimeout = 5 * time.Second
)

// Controller manages muster-link.service on this server.
type Controller struct {
	*session.Session
	link         seam.Link
	health       seam.Health
	etcdDiverged func(context.Context) bool
	wake         chan struct{} // makes Run reconcile
	unfit        chan struct{} // the unit has reported an Elastic IP as unfit
	// turn is held while the unit is started, stopped or given orders, so that the last decision
	// arrives last. It is a channel because waiting for it must end with the caller's context.
	turn chan struct{}

	mu              sync.Mutex
	services        []plan.ServiceAddress // nil until known
	planned         bool                  // the unit has a plan with the current services
	started         bool                  // this run of the agent has started the unit or adopted it
	disabled        bool                  // this server has left the cluster, or was removed
	etcdCompared    bool                  // guardEtcd has a result
	startErr        error                 // why the unit did not accept the current plan
	yield, withhold order
}

// Run keeps the unit in sync with this server's plan until ctx is cancelled. The unit keeps running
// afterwards, so that restarting the agent moves no address.
func (c *Controller) Run(ctx context.Context, controlPlane bool) {
	if c.link == nil {
		return
	}
	former, exists, err := c.link.Planned()
	if err != nil {
		c.Log.Warn("cannot read the previous plan of muster-link", "error", err)
	}
	elasticIPs, services := plan.HoldsOnLink(c.Cluster.Spec, controlPlane)
	if !elasticIPs && !services {
		if exists { // left over from a previous cluster file
			_ = c.Board.Retry(ctx, c.Stop) // fails only when ctx is cancelled
		}
		return
	}
	if !c.HasNode() { // host preparation installs the unit
		select {
		case <-c.Preparation.Done:
		case <-ctx.Done():
			return
		}
	}
	c.locked(func() {
		if c.services == nil { // keep the previous addresses until Services are read
			c.services = former.Services
		}
		c.yield.set(c.yield.wanted) // lifts an order that a previous agent left behind
	})
	if elasticIPs {
		var guard sync.WaitGroup
		defer guard.Wait()
		guard.Go(func() { c.guardEtcd(ctx) })
	}
	for {
		c.reconcile(ctx, controlPlane)
		pause := idlePollInterval
		if settled := c.refresh(ctx); !settled {
			pause = busyPollInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-time.After(pause):
		}
	}
}

// reconcile gives the unit its plan and its orders. Whatever fails is retried by the next call.
func (c *Controller) reconcile(ctx context.Context, controlPlane bool) {
	if !c.takeTurn(ctx) {
		return
	}
	defer c.endTurn()
	var due bool
	var services []plan.ServiceAddress
	c.locked(func() { due, services, c.planned = !c.planned && !c.disabled, c.services, true })
	if due {
		err := c.link.Start(ctx, plan.LinkFor(c.Cluster.Spec, c.Self.Device, c.Self.Inst, c.Self.Node.Name, controlPlane, services))
		c.locked(func() {
			if err != nil && c.startErr == nil && ctx.Err() == nil {
				c.Log.Warn("cannot start muster-link; retrying", "error", err)
			}
			c.startErr, c.planned, c.started = err, c.planned && err == nil, true
		})
	}
	c.sendOrders(ctx)
}

// PlannedServices returns the Service addresses in the unit's stored plan.
func (c *Controller) PlannedServices() []plan.ServiceAddress {
	if c.link == nil {
		return nil
	}
	former, _, _ := c.link.Planned() // Run logs the error
	return former.Services
}

// SetServices sets the Service addresses that this server may hold. The list must not be nil.
func (c *Controller) SetServices(list []plan.ServiceAddress) {
	c.locked(func() {
		if !slices.Equal(c.services, list) {
			c.planned = false
			session.Wake(c.wake)
		}
		c.services = list
	})
}

// Stop hands all addresses over, and stops the unit for the rest of this run of the agent. It does
// not rely on Run, which a superseded or removed server may never reach.
func (c *Controller) Stop(ctx context.Context) error {
	if c.link == nil {
		return nil
	}
	c.locked(func() { c.disabled = true })
	if !c.takeTurn(ctx) {
		return ctx.Err()
	}
	defer c.endTurn()
	if err := c.link.Stop(ctx); err != nil {
		return fmt.Errorf("releasing the addresses on the link: %w", err)
	}
	c.Board.Update(func(s *member.Status) { s.Network.Link = nil })
	return nil
}

// Disable retries Stop until it succeeds or ctx is cancelled.
func (c *Controller) Disable(ctx context.Context) {
	if c.link == nil {
		return
	}
	if _, exists, _ := c.link.Planned(); exists || c.Cluster.Spec.Network.UsesLink() {
		_ = c.Board.Retry(ctx, c.Stop)
	}
}

// running reports whether the unit should be running.
func (c *Controller) running() (yes bool) {
	c.locked(func() { yes = c.started && !c.disabled })
	return yes
}

func (c *Controller) locked(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

func (c *Controller) takeTurn(ctx context.Context) bool {
	select {
	case c.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (c *Controller) endTurn() { <-c.turn }
