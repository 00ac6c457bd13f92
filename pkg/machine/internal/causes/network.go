package causes

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"slices"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/kernel"
	"github.com/mustermetal/muster/pkg/machine/internal/ruleset"
)

// link is a network interface. The zero value means none.
type link struct {
	ruleset.Interface
	kind    string
	up, xdp bool
	mtu     int
	master  int
	port    uint16 // of a VXLAN device
}

func (l link) found() bool { return l.Index != 0 }

// network reads this server's interfaces, routes and neighbours.
type network struct {
	links      []link
	addresses  []netlink.Addr
	neighbours map[[2]int][]netlink.Neigh // by interface and family
}

func readNetwork() (*network, error) {
	links, err := kernel.Dump("interfaces", netlink.LinkList)
	if err != nil {
		return nil, err
	}
	n := &network{neighbours: map[[2]int][]netlink.Neigh{}}
	for _, l := range links {
		a := l.Attrs()
		next := link{
			Interface: ruleset.Interface{Name: a.Name, Index: a.Index}, kind: l.Type(), mtu: a.MTU, master: a.MasterIndex,
			up: a.Flags&net.FlagUp != 0, xdp: a.Xdp != nil && a.Xdp.Attached,
		}
		if v, ok := l.(*netlink.Vxlan); ok {
			next.port = uint16(v.Port)
		}
		n.links = append(n.links, next)
	}
	n.addresses, err = kernel.Dump("addresses", func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	return n, err
}

func (n *network) find(match func(link) bool) link {
	if i := slices.IndexFunc(n.links, match); i >= 0 {
		return n.links[i]
	}
	return link{}
}

func (n *network) named(name string) link { return n.find(func(l link) bool { return l.Name == name }) }
func (n *network) at(index int) link      { return n.find(func(l link) bool { return l.Index == index }) }

func (n *network) local(a netip.Addr) bool {
	return slices.ContainsFunc(n.addresses, func(own netlink.Addr) bool { return address(own.IP) == a })
}

// routed reports whether an interface has an address of its own, which a bridge port does not. The ptp
// plugin names its interfaces like the bridge plugin, and gives them the gateway's address.
func (n *network) routed(l link) bool {
	return slices.ContainsFunc(n.addresses, func(own netlink.Addr) bool { return own.LinkIndex == l.Index && !own.IP.IsLinkLocalUnicast() })
}

// subnet returns the interface's own subnet that contains an address.
func (n *network) subnet(l link, a netip.Addr) (netip.Prefix, bool) {
	for _, own := range n.addresses {
		if p := prefix(own.IPNet); own.LinkIndex == l.Index && p.Contains(a) {
			return p.Masked(), true
		}
	}
	return netip.Prefix{}, false
}

func address(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

func prefix(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	ones, _ := n.Mask.Size()
	return netip.PrefixFrom(address(n.IP), ones)
}

func family(a netip.Addr) int {
	if a.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

// route is the kernel's routing decision for a packet.
type route struct {
	link            link
	gateway, source netip.Addr
	mtu             int
}

// route asks the kernel how it routes a packet of its own, or one that arrives on an interface.
func (n *network) route(to, from netip.Addr, in link) (route, error) {
	options := &netlink.RouteGetOptions{IifIndex: in.Index}
	if from.IsValid() {
		options.SrcAddr = from.AsSlice()
	}
	list, err := netlink.RouteGetWithOptions(to.AsSlice(), options)
	if err != nil || len(list) == 0 {
		return route{}, errors.Join(err, errors.New("no route"))
	}
	r := list[0]
	return route{n.at(r.LinkIndex), address(r.Gw), address(r.Src), r.MTU}, nil
}

// diversion returns the routing rule and the route that decide about a packet. The route is nil if
// the rule rejects the packet itself, and both are nil if nothing matches.
func diversion(to, from netip.Addr, in link) (*netlink.Rule, *netlink.Route) {
	best := map[int]*netlink.Route{} // by table
	err := netlink.RouteListFilteredIter(family(to), &netlink.Route{}, netlink.RT_FILTER_TABLE, func(r netlink.Route) bool {
		if p, b := prefix(r.Dst), best[r.Table]; p.Contains(to) && (b == nil || p.Bits() > prefix(b.Dst).Bits() || p == prefix(b.Dst) && r.Priority < b.Priority) {
			best[r.Table] = &r
		}
		return true
	})
	rules, _ := netlink.RuleList(family(to))
	if err != nil {
		return nil, nil
	}
	for _, r := range rules {
		matches := (r.Dst == nil || prefix(r.Dst).Contains(to)) && (r.Src == nil || prefix(r.Src).Contains(from)) &&
			(r.IifName == "" || r.IifName == in.Name) && r.OifName == "" && r.Mark == 0 && r.IPProto == 0 && r.Dport == nil && r.Sport == nil
		switch route := best[r.Table]; {
		case matches == r.Invert || r.Goto > 0:
		case r.Table == 0:
			return &r, nil
		case route != nil && route.Type != unix.RTN_THROW && prefix(route.Dst).Bits() > r.SuppressPrefixlen:
			return &r, route
		}
	}
	return nil, nil
}

func (n *network) entries(index, family int) []netlink.Neigh {
	key := [2]int{index, family}
	if _, ok := n.neighbours[key]; !ok {
		n.neighbours[key], _ = kernel.Dump("neighbours", func() ([]netlink.Neigh, error) { return netlink.NeighList(index, family) })
	}
	return n.neighbours[key]
}

// neighbour returns an entry that has a MAC address.
func (n *network) neighbour(l link, a netip.Addr) (netlink.Neigh, bool) {
	for _, e := range n.entries(l.Index, family(a)) {
		if address(e.IP) == a && len(e.HardwareAddr) > 0 {
			return e, true
		}
	}
	return netlink.Neigh{}, false
}

// forwarding returns the FDB entry of a bridge or VXLAN device for a MAC address.
func (n *network) forwarding(l link, mac net.HardwareAddr) (netlink.Neigh, bool) {
	for _, e := range n.entries(0, unix.AF_BRIDGE) {
		if (e.LinkIndex == l.Index || e.MasterIndex == l.Index) && bytes.Equal(e.HardwareAddr, mac) {
			return e, true
		}
	}
	return netlink.Neigh{}, false
}

// bridgePort returns the port behind which the bridge has recently seen an address.
func (n *network) bridgePort(bridge link, a netip.Addr) link {
	if bridge.kind != "bridge" {
		return link{}
	}
	neighbour, _ := n.neighbour(bridge, a)
	entry, _ := n.forwarding(bridge, neighbour.HardwareAddr)
	return n.at(entry.LinkIndex)
}

// shaping returns the directions in which an interface has tc filters, and its root qdisc.
func shaping(l link) (filtered []string, qdisc string) {
	device := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: l.Index}}
	for i, parent := range []uint32{netlink.HANDLE_MIN_INGRESS, netlink.HANDLE_MIN_EGRESS} {
		if filters, _ := netlink.FilterList(device, parent); len(filters) > 0 {
			filtered = append(filtered, []string{"ingress", "egress"}[i])
		}
	}
	qdiscs, _ := netlink.QdiscList(device)
	for _, q := range qdiscs {
		if q.Attrs().Parent == netlink.HANDLE_ROOT {
			qdisc = q.Type()
		}
		if q.Type() == "ingress" { // it has one list of filters, which the kernel returns for both directions
			filtered = filtered[:min(len(filtered), 1)]
		}
	}
	return filtered, qdisc
}

func offloadsChecksums(l link) bool {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	value := struct{ command, on uint32 }{command: unix.ETHTOOL_GTXCSUM}
	request := struct { // struct ifreq
		name [unix.IFNAMSIZ]byte
		data unsafe.Pointer
		_    [16]byte
	}{data: unsafe.Pointer(&value)}
	copy(request.name[:], l.Name)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request)))
	return errno == 0 && value.on != 0
}
