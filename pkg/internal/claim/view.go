package claim

import (
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// conflictMemory is how long a conflict is reported. It spans two of the holder's probes.
const conflictMemory = 2*refresh + 5*time.Second

// View returns this server's view of an address. The caller fills in Service, Interface and Detail.
func (m *Machine) View(addr netip.Addr, now time.Time) member.LinkAddress {
	v := member.LinkAddress{Address: addr, State: member.LinkUnfit}
	a := m.byAddr[addr]
	if a == nil {
		return v
	}
	v.Moves, v.Since = a.moves, a.since
	switch h, t := a.hold, a.attempt; {
	case h != nil:
		v.State, v.Holder, v.MAC, v.Cause, v.Former = member.LinkHeld, m.self.Node, m.self.MAC.String(), h.cause, h.former.Node
		if h.conflict != (MAC{}) && now.Sub(h.conflicted) < conflictMemory {
			v.Conflict = h.conflict.String()
		}
		return v
	case t != nil && !t.blocked.IsZero():
		v.State, v.MAC, v.Since = member.LinkBlocked, t.blocker.String(), t.blocked
		return v
	case a.Fit && m.carrier:
		v.State = member.LinkStandby
	}
	switch {
	case a.holder == Server{} || a.released != "":
	case now.Sub(a.heard) < Lifetime:
		v.Holder, v.MAC = a.holder.Node, a.holder.MAC.String()
	default:
		v.Since = a.heard
	}
	return v
}

// Holds reports whether this server holds an address.
func (m *Machine) Holds(addr netip.Addr) bool {
	a := m.byAddr[addr]
	return a != nil && a.hold != nil
}
