package services

import (
	"fmt"
	"net/netip"
	"strings"
)

// find looks for an address for one of a Service's slots. Without one it returns the reason
// of a note, and its text.
func (l *look) find(s *Service, w *wish, at slot) (a netip.Addr, reason, why string) {
	family := at.family
	if asked := w.addresses[family]; len(asked) > 0 {
		reason, why = l.asked(s, w, asked[at.index])
		return asked[at.index], reason, why
	}
	free := l.supplyFor(w, family)
	if free.err != nil {
		return a, NoAddress, free.err.Error()
	}
	if a, there := l.former[offer{s.String(), family}]; there && len(l.users[a]) == 0 && l.offers(w, a) && !l.exceeds(a) {
		return a, "", ""
	}
	if a, found := l.shared(s, w, family); found {
		return a, "", ""
	}
	if l.full(family) && free.unrouted != nil {
		if a, found := free.unrouted.peek(l.taken, l.used); found {
			return a, "", ""
		}
		return a, NoAddress, l.limitText(family)
	}
	a, found := free.peek(l.taken, l.used)
	if !found {
		return a, NoAddress, fmt.Sprintf("no free IPv%d address in pool %s (released addresses are held for 5 minutes); the Service will get the next free address", family, free.pools)
	}
	return a, "", ""
}

// allows reports whether a Service's request lets it keep an address. An address in a retired pool stays
// whichever pool the Service names, because that pool usually had the range before.
func (l *look) allows(w *wish, a netip.Addr) bool {
	family := familyOf(a)
	if _, requested := w.slotOf(a); !requested && len(w.addresses[family]) > 0 {
		return false
	}
	p := l.index.poolOf(a)
	return p != nil && (!w.requestsPool(family) || p.Retired || l.offers(w, a))
}

// asked says why a Service cannot have the address that it asks for; no reason: it can.
func (l *look) asked(s *Service, w *wish, a netip.Addr) (reason, why string) {
	p := l.index.poolOf(a)
	switch {
	case p == nil:
		return AddressRefused, fmt.Sprintf("%s is not in any pool (%s)", a, l.index.names())
	case w.pool != "" && !strings.EqualFold(w.pool, p.Name):
		return AddressRefused, fmt.Sprintf("%s is in pool %s, but the Service requests pool %.80q", a, p.Name, w.pool)
	case p.Retired:
		return AddressRefused, fmt.Sprintf("%s is in pool %s, which is retired", a, p.Name)
	}
	for _, t := range []*tenants{l.strangers[a], l.tenants[a]} {
		if other, why := t.obstacle(s, w, a); other != nil {
			return AddressTaken, fmt.Sprintf("%s belongs to Service %s, %s", a, other, why)
		}
	}
	c, claimed := l.claims[a]
	_, occupied := l.occupied[a]
	switch {
	case len(l.users[a]) > 0:
		return "", ""
	case claimed && c.Parent != s.String():
		return AddressTaken, fmt.Sprintf("%s was recently released by Service %s and becomes available after 5 minutes", a, c.Parent)
	case occupied:
		return AddressTaken, fmt.Sprintf("cannot claim %s: IPAddress %s already exists and was not created by muster", a, a)
	case l.exceeds(a):
		return NoAddress, l.limitText(familyOf(a))
	}
	return "", ""
}

// taken says whether an address is not free.
func (l *look) taken(a netip.Addr) bool {
	_, claimed := l.claims[a]
	_, occupied := l.occupied[a]
	return claimed || occupied || len(l.users[a]) > 0
}

// full says that a server announces as many addresses of the family as its routers take.
func (l *look) full(family int) bool { return l.Limit > 0 && l.count[family] >= l.Limit }

// exceeds reports whether assigning a would exceed the routers' limit.
func (l *look) exceeds(a netip.Addr) bool { return l.index.routed(a) && l.full(familyOf(a)) }

func (l *look) limitText(family int) string {
	return fmt.Sprintf("the routers' limit of %d IPv%d addresses per server, including Elastic IPs, has been reached (network.bgp.maxPrefixes)", l.Limit, family)
}
