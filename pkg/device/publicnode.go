package device

import "slices"

// WithPublicNode returns the device with the first public address of each family as its node
// address. A routable address outside the private ranges counts as public even if it is not marked.
// usable reports whether the server can listen on an address.
func (d Device) WithPublicNode(usable func(Address) bool) Device {
	d.Addresses = slices.Clone(d.Addresses)
	found := map[int]bool{}
	for i := range d.Addresses {
		a := &d.Addresses[i]
		f := family(a.Prefix.Addr())
		if !a.Prefix.Addr().IsGlobalUnicast() {
			continue
		}
		a.Public = a.Public || !IsPrivate(a.Prefix.Addr())
		a.Node = a.Public && !found[f] && usable(*a)
		found[f] = found[f] || a.Node
	}
	return d
}

// Assigned reports whether the address is on one of the links. One that a provider translates
// with NAT is not.
func (a Address) Assigned(links []Link) bool {
	return slices.ContainsFunc(links, func(l Link) bool { return l.has(a.Prefix.Addr()) })
}
