package onlink

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/plan"
)

// order is an instruction that the unit keeps until it is lifted or the unit restarts.
type order struct {
	wanted  bool
	pending bool // the unit has not confirmed the current value
}

func (o *order) set(wanted bool) { o.wanted, o.pending = wanted, true }

// due reports whether the order must be sent. An order in force is repeated, because the unit may
// have restarted.
func (o order) due() bool { return o.pending || o.wanted }

// Yield starts or ends a planned handover of all addresses. Starting one returns when they have
// moved, or when it is clear that no other server takes them. An unresponsive unit does not block
// upkeep: its addresses move when its beats stop.
func (c *Controller) Yield(ctx context.Context, yield bool) {
	var changed bool
	c.locked(func() {
		if changed = c.yield.wanted != yield; changed {
			c.yield.set(yield)
		}
	})
	if !changed || !c.Cluster.Spec.Network.UsesLink() || !c.takeTurn(ctx) {
		return
	}
	defer c.endTurn()
	c.sendOrders(ctx)
}

// sendOrders sends the orders that are due. The caller holds the turn.
func (c *Controller) sendOrders(ctx context.Context) {
	if c.running() {
		c.send(ctx, &c.withhold, c.link.Withhold)
		c.send(ctx, &c.yield, c.link.Yield)
	}
}

func (c *Controller) send(ctx context.Context, o *order, call func(context.Context, bool) error) {
	var sent order
	c.locked(func() { sent, o.pending = *o, false })
	if !sent.due() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := call(ctx, sent.wanted); err != nil {
		c.Log.Debug("cannot send an order to muster-link", "error", err) // the status reports an unresponsive unit
		c.locked(func() { o.pending = true })
	}
}

// guardEtcd withholds the Elastic IPs while this server's etcd belongs to another etcd cluster than
// the majority's. The unit cannot detect that, because the API server is healthy. The data is compared
// at startup and whenever the API server recovers, so a healthy server is not probed twice.
func (c *Controller) guardEtcd(ctx context.Context) {
	for {
		diverged := c.etcdDiverged(ctx)
		if ctx.Err() != nil {
			return
		}
		c.setWithheld(diverged)
		if diverged {
			_ = session.Sleep(ctx, session.MaxRetryDelay)
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-c.unfit:
			c.awaitHealthy(ctx)
		}
	}
}

func (c *Controller) setWithheld(withheld bool) {
	c.locked(func() {
		if withheld != c.withhold.wanted {
			c.Log.Warn("etcd divergence changed; Elastic IPs on the link are withheld while it lasts", "diverged", withheld)
		}
		if withheld != c.withhold.wanted || !c.etcdCompared { // a previous agent may have left the order
			c.withhold.set(withheld)
			session.Wake(c.wake)
		}
		c.etcdCompared = true
	})
}

// awaitHealthy blocks until the local API server is healthy or ctx is cancelled.
func (c *Controller) awaitHealthy(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := plan.LinkFor(c.Cluster.Spec, c.Self.Device, c.Self.Inst, c.Self.Node.Name, true, nil)
	for healthy := range c.health.Watch(ctx, p.HealthURL, p.HealthCA) {
		if healthy {
			return
		}
	}
}
