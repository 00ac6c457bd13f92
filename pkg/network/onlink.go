package network

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/plan"
)

// isShared reports whether an address has the form in which muster-link.service adds an Elastic IP to
// an interface: a deprecated /32 or /128.
func isShared(a netlink.Addr) bool {
	p, ok := prefixOf(a.IPNet)
	return ok && p.IsSingleIP() && a.Flags&unix.IFA_F_DEPRECATED != 0
}

// isBorrowed reports whether muster-link.service is renewing an address. Such an address is not the
// server's own, even if an apply has just removed it from the cluster file.
func isBorrowed(a netlink.Addr) bool {
	const maxLifetime = 5 // seconds
	return isShared(a) && a.ValidLft <= maxLifetime
}

// RemoveSharedAddresses removes Elastic IPs that muster-link.service has left on an interface.
func RemoveSharedAddresses(addresses []netip.Addr) error {
	if len(addresses) == 0 {
		return nil
	}
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return fmt.Errorf("listing addresses: %w", err)
	}
	for _, a := range list {
		p, _ := prefixOf(a.IPNet)
		if !isShared(a) || !slices.Contains(addresses, p.Addr()) {
			continue
		}
		link := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: a.LinkIndex}}
		if err := netlink.AddrDel(link, &netlink.Addr{IPNet: a.IPNet}); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return fmt.Errorf("removing the Elastic IP %s from its interface: %w", p.Addr(), err)
		}
	}
	return nil
}

func (kernelTable) ListLinks() ([]device.Link, error) { return Links(nil) }

// linkRules returns the rules for the strays of pools with `via: link`. A pool that is in no subnet of
// this server needs none, because the server cannot hold its addresses.
func (r *Reconciler) linkRules(strays []plan.Stray) (rules []rule, err error) {
	list := sync.OnceValues(r.table.ListLinks)
	for _, s := range strays {
		switch {
		case s.On.IsValid():
		case s.Interface != "":
			rules = append(rules, rule{s.To, s.Interface, s.Silent})
		default:
			links, err := list()
			if err != nil {
				return nil, err
			}
			for _, l := range links {
				if slices.ContainsFunc(l.Addresses, func(p netip.Prefix) bool { return !p.IsSingleIP() && p.Overlaps(s.To) }) {
					rules = append(rules, rule{s.To, l.Name, s.Silent})
				}
			}
		}
	}
	return rules, nil
}
