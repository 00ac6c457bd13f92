package device

import (
	"cmp"
	"net/netip"
	"slices"
)

// Route is a route of the main table, as the kernel or a document tells it.
type Route struct {
	Link    string
	Default bool // it leads everywhere
	Via     netip.Addr
	Metric  uint32
}

// Routed gives links their next hops. The default route is the one in use, of the lowest
// metric in its family; what a second card got by DHCP is a spare. Own links and others,
// such as tunnels, do not compete.
func Routed(links []Link, routes []Route) {
	own := map[string]bool{}
	for _, l := range links {
		own[l.Name] = l.Own
	}
	spare := func(r Route) bool {
		return slices.ContainsFunc(routes, func(o Route) bool {
			return o.Default && o.Via.Is4() == r.Via.Is4() && o.Metric < r.Metric && own[o.Link] == own[r.Link]
		})
	}
	for i := range links {
		for _, r := range routes {
			switch {
			case r.Link != links[i].Name || !r.Via.IsValid():
			case r.Default && !spare(r):
				links[i].Defaults = append(links[i].Defaults, r.Via)
			default:
				links[i].Hops = append(links[i].Hops, r.Via)
			}
		}
	}
}

// Own returns the addresses of links with their gateways, without those that are never
// a server's own: of loopback links, and those in elastic. The first private address of
// a family is where the server's node is.
func Own(links []Link, elastic []netip.Prefix) []Address {
	links = slices.SortedStableFunc(slices.Values(links), func(a, b Link) int {
		return cmp.Or(min(len(b.Defaults), 1)-min(len(a.Defaults), 1), cmp.Compare(a.Name, b.Name))
	})
	var places []place
	for _, l := range links {
		onLink := map[bool]netip.Addr{true: l.onLinkDefault(true), false: l.onLinkDefault(false)} // quadratic, so not per address
		for _, p := range l.Addresses {
			if !l.isLoopback() && p.Addr().IsGlobalUnicast() && !within(elastic, p.Addr()) {
				places = append(places, l.place(Address{Prefix: p, Gateway: cmp.Or(l.subnetHop(p), onLink[p.Addr().Is4()]), Public: !IsPrivate(p.Addr())}))
			}
		}
	}
	return ordered(places)
}

// Ordered is Own for addresses that are told without their links.
func Ordered(addresses []Address) []Address {
	places := make([]place, len(addresses))
	for i, a := range addresses {
		places[i].Address = a
	}
	return ordered(places)
}

// place is an address and what its link says of it.
type place struct {
	Address
	link      string
	leads     bool // the default route of its family is by this link
	secondary bool
	told      int // set: its place in a list whose order stands
}

func (l Link) place(a Address) place {
	addr := a.Prefix.Addr()
	return place{Address: a, link: l.Name, leads: l.leadsOut(addr), secondary: slices.Contains(l.Secondary, addr)}
}

// compare is the one rule for which private address is a server's own, whoever tells of
// them: that on the link with the default route. The rest makes it the same one whatever
// the order in which they are told: by the name of the link, then the address that the
// kernel sends from, which has the router in its subnet.
func (a place) compare(b place) int {
	first := func(x, y bool) int {
		switch {
		case x == y:
			return 0
		case x:
			return -1
		}
		return 1
	}
	return cmp.Or(
		cmp.Compare(a.told, b.told), first(a.leads, b.leads), cmp.Compare(a.link, b.link), first(!a.secondary, !b.secondary),
		first(a.hasRouter(), b.hasRouter()), first(!a.Prefix.IsSingleIP(), !b.Prefix.IsSingleIP()),
		a.Prefix.Addr().Compare(b.Prefix.Addr()))
}

func (a place) hasRouter() bool {
	return a.Gateway.IsValid() && !a.Prefix.IsSingleIP() && a.Prefix.Masked().Contains(a.Gateway)
}

// ordered brings the private addresses of each family into the order of the rule; all
// others stay where they were told.
func ordered(places []place) []Address {
	for _, is4 := range []bool{true, false} {
		var at []int
		var private []place
		for i, p := range places {
			if !p.Public && p.Prefix.Addr().Is4() == is4 {
				at, private = append(at, i), append(private, p)
			}
		}
		slices.SortStableFunc(private, place.compare)
		for i, p := range private {
			places[at[i]] = p
		}
	}
	var out []Address
	for _, p := range places {
		out = append(out, p.Address)
	}
	return out
}

func within(ranges []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Contains(a) })
}
