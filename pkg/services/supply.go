package services

import (
	"net/netip"
	"slices"
	"strings"
	"time"
)

// supply yields the free addresses of the pools that are eligible for a request. No address becomes free during
// a look, so all Services with the same request continue one scan.
type supply struct {
	ranges []netip.Prefix
	err    error  // why there are no ranges
	pools  string // the names of their pools, for events
	// unrouted is the part that remains at the routers' prefix limit. It is nil if no range is in a BGP pool.
	unrouted *supply

	unscanned []netip.Prefix
	at        netip.Addr   // the scan's position in unscanned[0]; invalid before it starts
	deferred  []netip.Addr // free, but recently used or a last resort
}

// supplyFor returns the supply for a Service's request in one family.
func (l *look) supplyFor(w *wish, family int) *supply {
	key := offer{w.pool + "\n" + strings.Join(w.pools[family], "\n"), family}
	if l.supplies[key] == nil {
		ranges, err := l.index.eligible(w, family)
		var names []string
		for _, r := range ranges {
			names = append(names, l.index.poolOf(r.Addr()).Name)
		}
		l.supplies[key] = &supply{ranges: ranges, err: err, pools: shortList(slices.Compact(names)), unscanned: ranges}
		if others := slices.DeleteFunc(slices.Clone(ranges), func(r netip.Prefix) bool { return l.index.routed(r.Addr()) }); len(others) < len(ranges) {
			l.supplies[key].unrouted = &supply{unscanned: others}
		}
	}
	return l.supplies[key]
}

// offers reports whether a is in the pools that are eligible for a Service's request.
func (l *look) offers(w *wish, a netip.Addr) bool {
	p, family := l.index.poolOf(a), familyOf(a)
	switch {
	case p == nil || p.Retired:
		return false
	case w.pool != "":
		return strings.EqualFold(p.Name, w.pool)
	case !w.requestsPool(family):
		return !p.Manual
	}
	return slices.ContainsFunc(l.supplyFor(w, family).ranges, func(r netip.Prefix) bool { return r.Contains(a) })
}

// peek returns the next address to assign, without taking it: the first that has not been used recently, or
// else the one that was released first. Addresses that are a last resort follow all others.
func (s *supply) peek(taken func(netip.Addr) bool, released map[netip.Addr]time.Time) (netip.Addr, bool) {
	for len(s.unscanned) > 0 {
		r := s.unscanned[0]
		if !s.at.IsValid() {
			s.at = r.Addr()
		}
		for ; r.Contains(s.at); s.at = s.at.Next() {
			if taken(s.at) {
				continue
			}
			if _, recent := released[s.at]; !recent && !lastResort(s.at) {
				return s.at, true
			}
			s.deferred = append(s.deferred, s.at)
		}
		if s.unscanned, s.at = s.unscanned[1:], (netip.Addr{}); len(s.unscanned) > 0 {
			continue
		}
		slices.SortStableFunc(s.deferred, func(a, b netip.Addr) int {
			switch {
			case lastResort(a) == lastResort(b):
				return released[a].Compare(released[b])
			case lastResort(a):
				return 1
			}
			return -1
		})
	}
	for ; len(s.deferred) > 0; s.deferred = s.deferred[1:] {
		if !taken(s.deferred[0]) {
			return s.deferred[0], true
		}
	}
	return netip.Addr{}, false
}

// lastResort reports whether some networks do not deliver packets to a. Some devices take IPv4 addresses that
// end in .0 or .255 for network or broadcast addresses, and the first address of an IPv6 /64 is the
// Subnet-Router anycast address (RFC 4291, 2.6.1). The boundaries of a pool's prefixes are irrelevant, because
// a range is stored as several prefixes.
func lastResort(a netip.Addr) bool {
	b := a.As16()
	if a.Is4() {
		return b[15] == 0 || b[15] == 255
	}
	return [8]byte(b[8:]) == [8]byte{}
}
