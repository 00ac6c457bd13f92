package services

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// find looks for an address of a family for a Service. Without one it returns the reason
// of a note, and its text.
func (l *look) find(s *Service, w wish, family int) (a netip.Addr, reason, why string) {
	if asked, given := w.addresses[family]; given {
		reason, why = l.asked(s, w, asked)
		return asked, reason, why
	}
	ranges, names, err := l.open(w, family)
	if err != nil {
		return a, NoAddress, err.Error()
	}
	if a, found := l.known(s, w, family, ranges); found {
		return a, "", ""
	}
	if l.full(family) {
		return a, NoAddress, l.limitText(family)
	}
	pools := strings.Join(names, ", ")
	var found bool
	if !l.empty[offer{pools, family}] { // which it stays: nothing is freed in a look
		a, found = longestUnused(ranges, l.taken, l.used)
	}
	if !found {
		l.empty[offer{pools, family}] = true
		return a, NoAddress, fmt.Sprintf("no free IPv%d address in pool %s (released addresses are held for 5 minutes); the Service will get the next free address", family, pools)
	}
	return a, "", ""
}

// known finds an address that is not free, and yet can be the Service's: that of the
// former Service of its name, or of one with which it shares.
func (l *look) known(s *Service, w wish, family int, ranges []netip.Prefix) (netip.Addr, bool) {
	open := func(a netip.Addr) bool {
		return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	if a, there := l.former[offer{s.String(), family}]; there && len(l.users[a]) == 0 && open(a) && !l.full(family) {
		return a, true
	}
	if w.share == "" {
		return netip.Addr{}, false
	}
	for _, a := range slices.SortedFunc(maps.Keys(l.users), netip.Addr.Compare) {
		if open(a) && len(l.users[a]) > 0 && !slices.ContainsFunc(l.users[a], func(other *Service) bool { return !l.isOurs(other) || apart(s, other) != "" }) {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// asked says why a Service cannot have the address that it asks for; no reason: it can.
func (l *look) asked(s *Service, w wish, a netip.Addr) (reason, why string) {
	p := l.PoolOf(a)
	switch {
	case p == nil:
		return AddressRefused, fmt.Sprintf("%s is not in any pool (%s)", a, l.names())
	case w.pool != "" && w.pool != p.Name:
		return AddressRefused, fmt.Sprintf("%s is in pool %s, but the Service requests pool %.80q", a, p.Name, w.pool)
	case p.Retired:
		return AddressRefused, fmt.Sprintf("%s is in pool %s, which is retired", a, p.Name)
	}
	for _, other := range l.users[a] {
		if why := apart(s, other); why != "" {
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
	case l.full(familyOf(a)):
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

func (l *look) limitText(family int) string {
	return fmt.Sprintf("the routers' limit of %d IPv%d addresses per server, including Elastic IPs, has been reached (network.bgp.maxPrefixes)", l.Limit, family)
}
