package device

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Link is a network interface as the kernel has it.
type Link struct {
	Name string `json:"name"`
	// Own says that it is a port of this machine, or stands on one: a bond, a VLAN, a
	// bridge. Links of pods and tunnels do not.
	Own bool `json:"own"`
	// Bond is the bond that the link is a member of.
	Bond string `json:"bond,omitempty"`
	// MAC is the permanent address of a port, whatever the bond shows as its own.
	MAC       string         `json:"mac,omitempty"`
	Addresses []netip.Prefix `json:"addresses,omitempty"`
	// Secondary are those of Addresses that the kernel has beside another one of the
	// subnet, and does not send from.
	Secondary []netip.Addr `json:"secondary,omitempty"`
	// Defaults are the next hops of the default route by this link, Hops those of other
	// routes.
	Defaults []netip.Addr `json:"defaults,omitempty"`
	Hops     []netip.Addr `json:"hops,omitempty"`
}

// Complete fills in what the documents do not tell with what the kernel has, and
// compares the rest. It returns a sentence for each thing that it took from the
// kernel or left out. Addresses in elastic, and those on loopback links, are never a
// server's own. A contradiction is an error that names both sides; network services may
// be late, so asking again makes sense.
func (d Device) Complete(links []Link, elastic []netip.Prefix) (Device, []string, error) {
	return d.complete(links, elastic, false)
}

// CompleteWritten is Complete for addresses that a person wrote down: the first private
// one of a family is the node's, wherever it is.
func (d Device) CompleteWritten(links []Link, elastic []netip.Prefix) (Device, []string, error) {
	return d.complete(links, elastic, true)
}

func (d Device) complete(links []Link, elastic []netip.Prefix, written bool) (Device, []string, error) {
	c := completion{links: links, elastic: slices.Concat(elastic, d.ElasticIPs)}
	told := d.Addresses
	if !written {
		told = c.withoutForeign(told)
	}
	places, absent, err := c.find(told)
	if err != nil {
		return d, nil, err
	}
	if c.late(told, places, absent) {
		return d, nil, fmt.Errorf("the metadata lists the private address %s, but %s: the network service has not configured it yet, or the metadata is wrong",
			joined(absent), c.holds())
	}
	for _, a := range absent {
		c.note("ignoring %s: it is not on any local interface", a.Prefix.Addr())
	}
	d.Addresses = c.settled(places, written)
	return d, c.notes, c.checkBonds(d.Bonds)
}

// WithoutElastic leaves out addresses that are never the server's own, and says so.
func (d Device) WithoutElastic(elastic []netip.Prefix) (Device, []string) {
	c := completion{elastic: slices.Concat(elastic, d.ElasticIPs)}
	d.Addresses = c.withoutForeign(d.Addresses)
	return d, c.notes
}

// withoutForeign leaves out what documents have on this server, but is not its own.
func (c *completion) withoutForeign(told []Address) []Address {
	return slices.DeleteFunc(slices.Clone(told), func(a Address) bool {
		addr := a.Prefix.Addr()
		l, there := c.linkOf(addr)
		switch {
		case within(c.elastic, addr):
			c.note("ignoring %s: it is an Elastic IP", addr)
		case there && l.isLoopback():
			c.note("ignoring %s: it is on %s", addr, l.Name)
		default:
			return false
		}
		return true
	})
}

// find compares each address with the link that has it. Private ones that no link has
// are absent.
func (c *completion) find(told []Address) (places []place, absent []Address, err error) {
	for _, a := range told {
		l, there := c.linkOf(a.Prefix.Addr())
		switch {
		case there:
			checked, err := c.check(a, l)
			if err != nil {
				return nil, nil, err
			}
			places = append(places, l.place(checked))
		case a.Public: // one-to-one NAT is a platform's business
			c.note("%s is not on any local interface", a.Prefix.Addr())
			places = append(places, place{Address: a})
		default:
			absent = append(absent, a)
		}
	}
	return places, absent, nil
}

// late says that the private address of this server is still to come: none that was told
// is there, or the first one is not, and neither is a default route.
func (c *completion) late(told []Address, places []place, absent []Address) bool {
	if len(absent) == 0 {
		return false
	}
	if !slices.ContainsFunc(places, func(p place) bool { return !p.Public }) {
		return true
	}
	first, _ := Device{Addresses: told}.Private(family(absent[0].Prefix.Addr()))
	return first == absent[0] && first.Gateway.IsValid() && !c.hasDefault(first.Prefix.Addr())
}

// settled are the addresses in the order of the rule, with those that nobody told. Before
// the kernel has a default route the documents' order stands, and a person's always does.
func (c *completion) settled(places []place, written bool) []Address {
	for i := range places {
		if written || !c.hasDefault(places[i].Prefix.Addr()) {
			places[i].told = i + 1
		}
	}
	return ordered(append(places, c.untold(places, written)...))
}

// checkBonds compares who is bonded with whom. A port that is in no bond is noted
// only: providers take ports out of bonds for networks of their own.
func (c *completion) checkBonds(bonds [][]string) error {
	for _, macs := range bonds {
		var first *Link
		for i := range c.links {
			l := &c.links[i]
			switch {
			case !slices.Contains(macs, l.MAC) || !l.Own || l.isMaster(c.links):
			case l.Bond == "":
				c.note("%s (%s) is bonded in the metadata, but not on this machine", l.Name, l.MAC)
			case first == nil:
				first = l
			case first.Bond != l.Bond:
				return fmt.Errorf("the metadata has %s and %s in the same bond, but %s is in %s and %s is in %s: correct the metadata or the network configuration", first.MAC, l.MAC, first.Name, first.Bond, l.Name, l.Bond)
			}
		}
	}
	return nil
}

// isMaster says that the link is a bond, which shows the address of a member, or
// stands on one: it has no port of its own.
func (l Link) isMaster(links []Link) bool {
	return slices.ContainsFunc(links, func(o Link) bool { return o.Bond == l.Name || o.Name != l.Name && o.MAC == l.MAC && o.Bond != "" })
}

// completion is the work of Complete.
type completion struct {
	links   []Link
	elastic []netip.Prefix
	notes   []string
}

func (c *completion) note(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

// check compares an address of the documents with the link that has it.
func (c *completion) check(a Address, l Link) (Address, error) {
	addr := a.Prefix.Addr()
	there := l.Addresses[slices.IndexFunc(l.Addresses, func(p netip.Prefix) bool { return p.Addr() == addr })]
	switch {
	case there == a.Prefix || there.IsSingleIP(): // a /32 is how DHCP of some clouds sets what is in a network
	case a.Prefix.IsSingleIP():
		c.note("%s: using prefix length /%d from interface %s", addr, there.Bits(), l.Name)
		a.Prefix = there
	default:
		return a, fmt.Errorf("the metadata lists %s with prefix length /%d, but %s has /%d: correct the metadata or the network configuration", addr, a.Prefix.Bits(), l.Name, there.Bits())
	}
	hop := l.hop(a.Prefix)
	switch {
	case !a.Gateway.IsValid() && hop.IsValid():
		c.note("%s: using gateway %s from the routes on interface %s", addr, hop, l.Name)
		a.Gateway = hop
	case a.Gateway.IsValid() && !l.leadsBy(a.Gateway):
		if other := l.defaultIn(a.Prefix); other.IsValid() {
			return a, fmt.Errorf("the metadata lists %s with gateway %s, but the default route on %s is via %s: correct the metadata or the network configuration", a.Prefix, a.Gateway, l.Name, other)
		}
	}
	return a, nil
}

// untold are addresses of own links of which the documents say nothing: private ones
// of a family that the device has none of, and public ones likewise; and that on the
// link with the default route, where documents tell of side networks alone.
func (c *completion) untold(told []place, written bool) []place {
	var out []place
	for _, a := range Own(slices.DeleteFunc(slices.Clone(c.links), func(l Link) bool { return !l.Own }), c.elastic) {
		addr := a.Prefix.Addr()
		l, _ := c.linkOf(addr)
		p := l.place(a)
		if slices.ContainsFunc(told, func(t place) bool {
			same := t.Public == a.Public && t.Prefix.Addr().Is4() == addr.Is4()
			return t.Prefix.Addr() == addr || same && (written || a.Public || t.leads || !p.leads)
		}) {
			continue
		}
		c.note("using address %s from interface %s", a.Prefix, l.Name)
		out = append(out, p)
	}
	return out
}

// holds says which private addresses this machine has.
func (c *completion) holds() string {
	var have []string
	for _, l := range c.links {
		for _, p := range l.Addresses {
			if l.Own && IsPrivate(p.Addr()) {
				have = append(have, p.String()+" on "+l.Name)
			}
		}
	}
	if len(have) == 0 {
		return "this machine has none"
	}
	return "this machine has " + strings.Join(have, ", ")
}

// linkOf is the link that has an address: an own one where several do.
func (c *completion) linkOf(a netip.Addr) (Link, bool) {
	var found Link
	for _, l := range c.links {
		if l.has(a) && (l.Own || found.Name == "") {
			if found = l; l.Own {
				break
			}
		}
	}
	return found, found.Name != ""
}

func (c *completion) has(a netip.Addr) bool {
	_, there := c.linkOf(a)
	return there
}

// hasDefault says that the kernel has a default route of the family of an address, by an
// own link: one by a tunnel says nothing.
func (c *completion) hasDefault(a netip.Addr) bool {
	return slices.ContainsFunc(c.links, func(l Link) bool { return l.Own && l.leadsOut(a) })
}

// isLoopback says that what is on the link is not where a server is: Elastic IPs of
// routing on the host, and the like.
func (l Link) isLoopback() bool {
	return l.Name == "lo" || slices.ContainsFunc(l.Addresses, func(p netip.Prefix) bool { return p.Addr().IsLoopback() })
}

// leadsOut says that the default route of an address's family is by this link.
func (l Link) leadsOut(a netip.Addr) bool {
	return slices.ContainsFunc(l.Defaults, func(via netip.Addr) bool { return via.Is4() == a.Is4() })
}

func (l Link) has(a netip.Addr) bool {
	return slices.ContainsFunc(l.Addresses, func(p netip.Prefix) bool { return p.Addr() == a })
}

func (l Link) leadsBy(gateway netip.Addr) bool {
	return slices.Contains(l.Defaults, gateway) || slices.Contains(l.Hops, gateway)
}

// defaultIn is the next hop of a default route in the subnet of an address.
func (l Link) defaultIn(p netip.Prefix) netip.Addr {
	return firstOf(l.Defaults, func(a netip.Addr) bool { return !p.IsSingleIP() && p.Masked().Contains(a) })
}

// hop is the next hop that serves an address: in its subnet, by the default route if
// there is one, else the default route's where that is in no subnet of the link: on-link
// gateways, and link-local ones.
func (l Link) hop(p netip.Prefix) netip.Addr {
	return cmp.Or(l.subnetHop(p), l.onLinkDefault(p.Addr().Is4()))
}

func (l Link) subnetHop(p netip.Prefix) netip.Addr {
	return cmp.Or(l.defaultIn(p), firstOf(l.Hops, func(a netip.Addr) bool { return p.Masked().Contains(a) && a != p.Addr() }))
}

// onLinkDefault returns a default gateway that is outside every subnet of the link.
func (l Link) onLinkDefault(is4 bool) netip.Addr {
	return firstOf(l.Defaults, func(a netip.Addr) bool {
		return a.Is4() == is4 && !slices.ContainsFunc(l.Addresses, func(o netip.Prefix) bool { return o.Masked().Contains(a) })
	})
}

func family(a netip.Addr) int {
	if a.Is4() {
		return 4
	}
	return 6
}

func firstOf(addrs []netip.Addr, want func(netip.Addr) bool) netip.Addr {
	if i := slices.IndexFunc(addrs, want); i >= 0 {
		return addrs[i]
	}
	return netip.Addr{}
}

func joined(addresses []Address) string {
	texts := make([]string, len(addresses))
	for i, a := range addresses {
		texts[i] = a.Prefix.String()
	}
	return strings.Join(texts, ", ")
}
