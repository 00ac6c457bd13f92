package onlink

import (
	"cmp"
	"context"
	"reflect"
	"slices"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// Refresh copies the unit's status to the agent's. If ctx ends first, the previous status stays.
func (c *Controller) Refresh(ctx context.Context) { c.refresh(ctx) }

// refresh implements Refresh, and reports whether no change is expected.
func (c *Controller) refresh(ctx context.Context) (settled bool) {
	if !c.running() {
		return true
	}
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	status, err := c.link.Status(call)
	if ctx.Err() != nil {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disabled {
		return true
	}
	if err = cmp.Or(c.startErr, err); err != nil {
		status = member.LinkStatus{Problem: err.Error()}
	}
	status.Addresses = slices.DeleteFunc(status.Addresses, heldElsewhere)
	own := c.Board.Read()
	if !reflect.DeepEqual(own.Network.Link, &status) {
		c.Board.Update(func(s *member.Status) { s.Network.Link = &status })
	}
	if slices.ContainsFunc(status.Addresses, func(a member.LinkAddress) bool { return a.Service == "" && a.State == member.LinkUnfit }) {
		session.Wake(c.unfit)
	}
	return err == nil && own.Phase == member.Ready && !slices.ContainsFunc(status.Addresses, func(a member.LinkAddress) bool {
		return a.State == member.LinkStandby && a.Holder == ""
	})
}

// heldElsewhere reports whether another server holds a Service's address. That server reports the
// address, so the cluster's status grows with the number of Services plus the number of servers, and
// not with their product.
func heldElsewhere(a member.LinkAddress) bool {
	return a.Service != "" && a.Holder != "" && a.State != member.LinkHeld && a.State != member.LinkBlocked
}
