package services

import (
	"maps"
	"net/netip"
	"slices"
)

// settle finds out who has what. Of two Services with one address the one that holds the
// claim keeps it, of two that shared it the one that did not change, else the older; what
// others serve is left to them.
func (l *look) settle(all []Service) {
	for i := range all {
		s := &all[i]
		l.wishes[s] = wishOf(s)
		if l.isOurs(s) {
			l.ours = append(l.ours, s)
			l.has[s.UID] = map[slot]netip.Addr{}
			continue
		}
		for _, a := range s.Addresses {
			l.addTenant(l.strangers, s, a)
		}
	}
	for _, e := range l.Elastic {
		l.count[familyOf(e.Addr())]++
	}
	slices.SortFunc(l.ours, older)
	order := l.changedLast()
	for _, held := range []bool{true, false} {
		for _, s := range order {
			for _, a := range s.Addresses {
				if s.atNodes() || l.held[holding{a, s.UID}] != held || l.superseded(s, a) {
					continue
				}
				if other, why := l.keep(s, a); other != nil {
					l.part(s, other, a, why)
				}
			}
		}
	}
	// Claims without an entry in the status: an assigner ended in between.
	byUID := map[string]*Service{}
	for _, s := range l.ours {
		byUID[s.UID] = s
	}
	for _, a := range slices.SortedFunc(maps.Keys(l.claims), netip.Addr.Compare) {
		if len(l.users[a]) == 0 {
			l.former[offer{l.claims[a].Parent, familyOf(a)}] = a
		}
		for _, uid := range l.claims[a].Holders {
			if s := byUID[uid]; s != nil && !slices.Contains(s.Addresses, a) && !s.Deleting && !s.atNodes() {
				if w := l.wishes[s]; w.err == nil && l.allows(w, a) {
					l.keep(s, a)
				}
			}
		}
	}
	for _, list := range l.shareable {
		slices.SortFunc(list.addresses, netip.Addr.Compare)
	}
}

// superseded reports whether a Service does not request a, and already has the address that it requests for a's slot.
func (l *look) superseded(s *Service, a netip.Addr) bool {
	w := l.wishes[s]
	at, requested := w.slotOf(a)
	asked := w.addresses[at.family]
	return !requested && len(asked) > 0 && slices.Contains(s.Addresses, asked[at.index])
}

// keep lets a Service have an address, unless the address's slot is filled, or another Service that cannot share
// the address has it. In that case, keep returns the other Service and the reason.
func (l *look) keep(s *Service, a netip.Addr) (other *Service, why string) {
	w := l.wishes[s]
	at, _ := w.slotOf(a)
	if _, has := l.has[s.UID][at]; has || !slices.Contains(s.families(), at.family) {
		return nil, ""
	}
	if other, why = l.tenants[a].obstacle(s, w, a); other == nil {
		l.use(s, a)
	}
	return other, why
}

func (l *look) use(s *Service, a netip.Addr) {
	w := l.wishes[s]
	at, _ := w.slotOf(a)
	if l.tenants[a] == nil && l.index.routed(a) {
		l.count[at.family]++
	}
	l.addTenant(l.tenants, s, a)
	l.offerToShare(w, a)
	l.has[s.UID][at] = a
}
