package device

import (
	"net/netip"
	"slices"
)

// Kept is the device with the id, the name and the addresses with which the server became
// a member, which etcd, the kubelet and certificates know: another rule or document does
// not move a node. What the machine no longer has is gone. It returns a sentence for each
// thing that stayed.
func (d Device) Kept(member Device, links []Link) (Device, []string) {
	c := completion{links: links}
	if member.ID != "" && member.ID != d.ID {
		c.note("keeping ID %s instead of %q: it cannot change after the server has joined", member.ID, d.ID)
		d.ID = member.ID
	}
	was, err := NodeName(member.Hostname)
	if is, _ := NodeName(d.Hostname); err == nil && is != was {
		c.note("keeping hostname %s instead of %q: it cannot change after the server has joined", was, d.Hostname)
		d.Hostname = member.Hostname
	}
	for _, f := range []int{6, 4} {
		before, had := member.Any(f)
		now, has := d.Any(f)
		own := before.Prefix.Addr()
		if !had || has && now.Prefix.Addr() == own || !c.has(own) {
			continue
		}
		d = d.at(before)
		c.note("keeping %s as the primary address: the server joined the cluster with this address", own)
	}
	return d, c.notes
}

// at puts an address before all others of its family.
func (d Device) at(own Address) Device {
	if i := slices.IndexFunc(d.Addresses, func(a Address) bool { return a.Prefix.Addr() == own.Prefix.Addr() }); i >= 0 && d.Addresses[i].Public == own.Public {
		node := own.Node
		own = d.Addresses[i]
		own.Node = node
	}
	rest := slices.DeleteFunc(slices.Clone(d.Addresses), func(a Address) bool {
		hides := own.Public && !own.Node && !a.Public && sameFamily(a.Prefix.Addr(), own.Prefix.Addr()) // private ones come first
		return hides || a.Prefix.Addr() == own.Prefix.Addr()
	})
	for i, a := range rest {
		rest[i].Node = a.Node && !sameFamily(a.Prefix.Addr(), own.Prefix.Addr())
	}
	d.Addresses = append([]Address{own}, rest...)
	return d
}

func sameFamily(a, b netip.Addr) bool { return a.Is4() == b.Is4() }
