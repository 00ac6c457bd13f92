package link

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func (p *process) status() (st member.LinkStatus) {
	for _, s := range p.segments {
		st.Interfaces = append(st.Interfaces, member.LinkInterface{Name: s.iface.name, MAC: s.iface.mac.String(), Carrier: s.iface.carrier})
	}
	slices.SortFunc(st.Interfaces, func(a, b member.LinkInterface) int { return cmp.Compare(a.Name, b.Name) })
	st.Interfaces = slices.Compact(st.Interfaces)
	now := time.Now()
	for _, t := range p.targets {
		a := member.LinkAddress{Address: t.addr, State: member.LinkNoInterface}
		switch {
		case t.segment != nil:
			a = t.segment.machine.View(t.addr, now)
		case t.iface != "":
			a.State = member.LinkUnfit
		}
		a.Service, a.Interface, a.Since = t.service, t.iface, a.Since.UTC().Truncate(time.Second)
		switch {
		case a.State == member.LinkUnfit || a.State == member.LinkNoInterface:
			a.Detail = t.unfit
		case a.State == member.LinkHeld && t.elastic && p.gate.Slow:
			a.Detail = t.unfit + ", but no other server has taken the address"
		case a.State == member.LinkHeld && p.yielding:
			a.Detail = "offered for a handover, but no other server has taken it"
		}
		st.Addresses = append(st.Addresses, a)
	}
	return st
}

// report logs the changes since its last call, and updates the line in `systemctl status`.
func (p *process) report() {
	st := p.status()
	seen := make(map[netip.Addr]member.LinkAddress, len(st.Addresses))
	for _, a := range st.Addresses {
		was := p.seen[a.Address]
		seen[a.Address] = a
		switch {
		case a.State == member.LinkHeld && (was.State != a.State || was.Moves != a.Moves):
			p.Log.Info("took the address", "address", a.Address, "interface", a.Interface, "cause", a.Cause, "former", a.Former)
		case was.State == member.LinkHeld && a.State != was.State:
			p.Log.Info("released the address", "address", a.Address, "reason", cmp.Or(a.Detail, "another server holds it"), "holder", a.Holder)
		case a.State == member.LinkBlocked && was.State != a.State:
			p.Log.Warn("cannot take the address: a host that sends no beats answers for it", "address", a.Address, "mac", a.MAC)
		case a.State == member.LinkNoInterface && was.State != a.State:
			p.Log.Warn("cannot take the address", "address", a.Address, "reason", a.Detail)
		}
		if a.Conflict != "" && a.Conflict != was.Conflict {
			p.Log.Warn("another host also uses the address", "address", a.Address, "mac", a.Conflict)
		}
	}
	for addr, was := range p.seen {
		if _, planned := seen[addr]; !planned && was.State == member.LinkHeld {
			p.Log.Info("released the address", "address", addr, "reason", "it is no longer in this server's plan")
		}
	}
	p.seen = seen
	if line := sentence(st, p.plan.ElasticIPs); line != p.said {
		p.said = line
		p.Notify("STATUS=" + line)
	}
}

// sentence summarises a status in one line.
func sentence(st member.LinkStatus, elastic []netip.Addr) string {
	var parts []string
	held, services := 0, 0
	for _, a := range st.Addresses {
		switch {
		case !slices.Contains(elastic, a.Address):
			if services++; a.State == member.LinkHeld {
				held++
			}
		case a.State == member.LinkHeld:
			parts = append(parts, fmt.Sprintf("holding %s on %s", a.Address, a.Interface))
		case a.State == member.LinkBlocked:
			parts = append(parts, fmt.Sprintf("%s is in use by %s", a.Address, a.MAC))
		case a.State == member.LinkStandby:
			parts = append(parts, fmt.Sprintf("standby for %s (holder: %s)", a.Address, cmp.Or(a.Holder, "none")))
		default:
			parts = append(parts, fmt.Sprintf("cannot hold %s: %s", a.Address, a.Detail))
		}
	}
	if services > 0 || len(parts) == 0 {
		parts = append(parts, fmt.Sprintf("holding %d of %d Service addresses", held, services))
	}
	return strings.Join(parts, "; ")
}
