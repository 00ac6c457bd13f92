package link

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/claim"
	"github.com/mustermetal/muster/pkg/internal/kernel"
)

// iface is an Ethernet interface of this server.
type iface struct {
	index   int
	name    string
	mac     claim.MAC
	carrier bool
	master  string // the bond or bridge of which it is a port
	addrs   []ifaceAddr
	onLink  []netip.Prefix // IPv6 prefixes from router advertisements
}

type ifaceAddr struct {
	prefix netip.Prefix
	shared bool // a deprecated /32 or /128, as this process adds them
}

func (i iface) find(addr netip.Addr) (ifaceAddr, bool) {
	var found ifaceAddr
	for _, a := range i.addrs {
		if a.prefix.Addr() == addr && (found.shared || !found.prefix.IsValid()) {
			found = a
		}
	}
	return found, found.prefix.IsValid()
}

func listInterfaces() ([]iface, error) {
	links, err := kernel.Dump("interfaces", netlink.LinkList)
	if err != nil {
		return nil, err
	}
	addrs, err := kernel.Dump("addresses", func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, err
	}
	byIndex, masters := map[int][]ifaceAddr{}, map[int]string{}
	for _, a := range addrs {
		if p := prefixOf(a.IPNet); p.IsValid() {
			byIndex[a.LinkIndex] = append(byIndex[a.LinkIndex], ifaceAddr{p, p.IsSingleIP() && a.Flags&unix.IFA_F_DEPRECATED != 0})
		}
	}
	for _, l := range links {
		if l.Type() != "vrf" {
			masters[l.Attrs().Index] = l.Attrs().Name
		}
	}
	var out []iface
	for _, l := range links {
		a := l.Attrs()
		if len(a.HardwareAddr) != len(claim.MAC{}) || a.RawFlags&(unix.IFF_LOOPBACK|unix.IFF_NOARP) != 0 {
			continue
		}
		// IFF_RUNNING follows IFF_LOWER_UP with a delay of up to a second, and so does the transmit queue.
		const up = unix.IFF_UP | unix.IFF_LOWER_UP | unix.IFF_RUNNING
		out = append(out, iface{
			index: a.Index, name: a.Name, mac: claim.MAC(a.HardwareAddr), carrier: a.RawFlags&up == up,
			master: masters[a.MasterIndex], addrs: byIndex[a.Index],
		})
	}
	return out, addOnLink(out)
}

// addOnLink finds the subnets of interfaces whose address is a /128 from DHCPv6.
func addOnLink(ifaces []iface) error {
	leased := func(a ifaceAddr) bool { return a.prefix.Bits() == 128 && !a.shared }
	if !slices.ContainsFunc(ifaces, func(i iface) bool { return slices.ContainsFunc(i.addrs, leased) }) {
		return nil
	}
	routes, err := kernel.Dump("routes", func() ([]netlink.Route, error) { return netlink.RouteList(nil, netlink.FAMILY_V6) })
	for _, r := range routes {
		for n, i := range ifaces {
			p := prefixOf(r.Dst)
			if i.index == r.LinkIndex && r.Gw == nil && p.Bits() > 0 && slices.ContainsFunc(i.addrs, func(a ifaceAddr) bool { return leased(a) && p.Contains(a.prefix.Addr()) }) {
				ifaces[n].onLink = append(ifaces[n].onLink, p)
			}
		}
	}
	return err
}

func prefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	addr, _ := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(addr.Unmap(), bits)
}

// choose returns the named interface or, without a name, the one with the smallest subnet that
// contains addr. Otherwise it returns the reason.
func choose(ifaces []iface, name string, addr netip.Addr) (best iface, why string) {
	if name != "" {
		switch n := slices.IndexFunc(ifaces, func(i iface) bool { return i.name == name }); {
		case n < 0:
			return iface{}, fmt.Sprintf("this server has no Ethernet interface %q: correct network.link.interface", name)
		case ifaces[n].master != "":
			return iface{}, fmt.Sprintf("%s is a port of %s: set network.link.interface to %[2]s", name, ifaces[n].master)
		default:
			return ifaces[n], ""
		}
	}
	bits := -1
	for _, i := range ifaces {
		subnets := slices.Clone(i.onLink)
		for _, a := range i.addrs {
			subnets = append(subnets, a.prefix)
		}
		for _, p := range subnets {
			if i.master == "" && !p.IsSingleIP() && p.Contains(addr) && (p.Bits() > bits || p.Bits() == bits && i.carrier && !best.carrier) {
				best, bits = i, p.Bits()
			}
		}
	}
	if bits < 0 {
		return iface{}, fmt.Sprintf("no interface of this server is on a subnet that contains %s: use an address in the servers' subnet, or set network.link.interface", addr)
	}
	return best, ""
}

// openEvents subscribes to changes of interfaces and addresses.
func openEvents(wake func()) (*socket, error) {
	s, err := openSocket(unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE, wake, func(fd int) error {
		groups := uint32(unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR)
		return errors.Join(kernel.IgnoreRenewals(fd), unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}))
	})
	if err != nil {
		return nil, fmt.Errorf("subscribing to interface events: %w", err)
	}
	return s, nil
}

// interfacesChanged reads the pending events, and reports whether any of them can affect an address.
// Pods add and remove many interfaces that cannot.
func (p *process) interfacesChanged() bool {
	const header = unix.SizeofNlMsghdr
	changed := false
	complete := p.events.drain(func(m []byte, _ time.Time) {
		if len(m) < header+8 {
			return
		}
		// The interface index has the same offset in ifinfomsg and ifaddrmsg.
		kind, index := binary.NativeEndian.Uint16(m[4:]), int(binary.NativeEndian.Uint32(m[header+4:]))
		if kind == unix.RTM_NEWADDR || kind == unix.RTM_DELADDR {
			changed = changed || m[header+3] != unix.RT_SCOPE_LINK
			return
		}
		changed = changed || p.segments[segmentKey{index, false}] != nil || p.segments[segmentKey{index, true}] != nil ||
			slices.ContainsFunc(p.targets, func(t *target) bool { return t.segment == nil || t.problem != "" })
	})
	return changed || !complete
}

func linkAt(index int) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: index}}
}

func hostNet(addr netip.Addr) *net.IPNet {
	return &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(addr.BitLen(), addr.BitLen())}
}

// renewAddress adds an Elastic IP or restarts its lifetime. The address is deprecated, so that the
// kernel does not use it as the source of outgoing connections.
func renewAddress(h *netlink.Handle, index int, addr netip.Addr, permanent bool) error {
	a := &netlink.Addr{IPNet: hostNet(addr), ValidLft: int(claim.Lifetime / time.Second)}
	if permanent {
		a.ValidLft = math.MaxUint32
	}
	if addr.Is6() {
		a.Flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
	}
	return h.AddrReplace(linkAt(index), a)
}

// removeAddress removes an Elastic IP and closes its connections. Only while the address exists do the
// peers receive a reset, and only once it is gone can no new connection arrive.
func removeAddress(index int, addr netip.Addr) error {
	_, _ = kernel.DestroySockets(addr) // the second call reports the same errors
	err := netlink.AddrDel(linkAt(index), &netlink.Addr{IPNet: hostNet(addr)})
	if errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ENXIO) {
		err = nil
	}
	_, closing := kernel.DestroySockets(addr)
	return errors.Join(err, closing)
}

// forgetNeighbours deletes this server's cache entries for addresses that it has taken. An entry names
// the former holder, and would be used again after the next move.
func forgetNeighbours(index int, addrs []netip.Addr) {
	for _, addr := range addrs {
		_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: index, IP: addr.AsSlice()}) // usually there is none
	}
}
