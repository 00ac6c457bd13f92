package causes

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/member"
)

// end is one end of a connection, and the way to it from this server.
type end struct {
	name    string // for messages
	address netip.Addr
	self    bool // this server
	route   route
	port    link // the bridge port, if it is known
	// If the address is behind the tunnel: the other server, and the route to it.
	remote   netip.Addr
	underlay route
}

// reach finds the way to an address, and reports what is wrong with it. node is the address of the
// server that has it, if that is known.
func (s *inspection) reach(name string, a, node netip.Addr, paths []member.Path) (e end, ok bool) {
	e = end{name: name, address: a, self: s.local(a)}
	if e.self {
		return e, true
	}
	var err error
	e.route, err = s.route(a, netip.Addr{}, link{})
	want, managed := s.expectedLink(a)
	switch {
	case managed && !want.up: // reported with the interfaces
		return e, false
	case err != nil || managed && e.route.link != want && !s.calicoPod(e.route.link):
		s.misrouted(e, end{}, want, paths)
		return e, false
	}
	e.port = s.bridgePort(e.route.link, a)
	s.use(e.route.link, e.port)
	// Tunnels, Calico and other pod networks have static entries of their own.
	dynamic := s.tunnelName(a) != "" && e.route.link.kind != "vxlan" && !s.calicoPod(e.route.link)
	if n, ok := s.neighbour(e.route.link, a); ok && dynamic && n.State&unix.NUD_PERMANENT != 0 && !e.port.found() {
		s.report(possible, codeRoute, paths, fmt.Sprintf("Run ip neighbour delete %s dev %s.", a, e.route.link.Name), "a static neighbour entry sends packets for %s (%s) to %s, which may be wrong", name, a, n.HardwareAddr)
	}
	if e.route.link.Name != s.tunnelName(a) {
		return e, true
	}
	if e.route.link.kind == "vxlan" {
		if node, ok = s.vxlanRemote(e, node, paths); !ok {
			return e, false
		}
	}
	if node.IsValid() && node.Is4() == a.Is4() {
		if e.underlay, err = s.route(node, netip.Addr{}, link{}); err != nil {
			s.misrouted(end{name: "the server of " + name, address: node}, end{}, link{}, paths)
			return e, false
		}
		e.remote = node
		s.use(e.underlay.link)
	}
	return e, true
}

// expectedLink returns the interface that leads to a pod, if muster installs the pod network.
func (s *inspection) expectedLink(a netip.Addr) (link, bool) {
	if _, pod := s.podSubnet(a); !pod || s.tunnelName(a) == "" {
		return link{}, false
	}
	bridge := s.named(flannelBridge)
	if _, here := s.subnet(bridge, a); s.flannel() && here {
		return bridge, true
	}
	if s.flannel() && a == s.probePod(a) {
		return link{}, true // the bridge lacks its address
	}
	return s.named(s.tunnelName(a)), true
}

func (s *inspection) calicoPod(l link) bool {
	return !s.flannel() && strings.HasPrefix(l.Name, "cali")
}

// probePod returns the probe pod's address in the family of another address.
func (s *inspection) probePod(other netip.Addr) netip.Addr {
	for _, a := range s.traffic.Pod {
		if a.Is4() == other.Is4() {
			return a
		}
	}
	return netip.Addr{}
}

// vxlanRemote follows the neighbour and FDB entries that lead to a pod's server.
func (s *inspection) vxlanRemote(e end, node netip.Addr, paths []member.Path) (netip.Addr, bool) {
	l, gateway := e.route.link, cmp.Or(e.route.gateway, e.address)
	neighbour, resolved := s.neighbour(l, gateway)
	entry, found := s.forwarding(l, neighbour.HardwareAddr)
	switch remote := address(entry.IP); {
	case !resolved:
		s.report(certain, codeRoute, paths, s.restartPodNetwork(), "%s has no neighbour entry for %s, the gateway to %s", l.Name, gateway, e.name)
	case !found:
		s.report(certain, codeRoute, paths, s.restartPodNetwork(), "%s has no FDB entry for %s, the gateway to %s", l.Name, neighbour.HardwareAddr, e.name)
	case node.Is4() && remote.Is4() && remote != node: // over IPv6, the tunnel may use another address than the node's
		s.report(certain, codeRoute, paths, s.restartPodNetwork()+" If the entry stays, do the same on the other server.", "the FDB of %s sends packets for %s to %s instead of %s", l.Name, e.name, remote, node)
	default:
		return remote, true
	}
	return netip.Addr{}, false
}

// addressBehind returns an address in another server's pod subnet: its end of the VXLAN tunnel.
func (s *inspection) addressBehind(node netip.Addr) netip.Addr {
	if l := s.named(s.tunnelName(node)); l.kind == "vxlan" {
		fdb := s.entries(0, unix.AF_BRIDGE)
		at := slices.IndexFunc(fdb, func(e netlink.Neigh) bool { return e.LinkIndex == l.Index && address(e.IP) == node })
		for _, n := range s.entries(l.Index, family(node)) {
			if at >= 0 && bytes.Equal(n.HardwareAddr, fdb[at].HardwareAddr) {
				return address(n.IP)
			}
		}
	}
	return netip.Addr{}
}

// misrouted names the rule or route that keeps packets from the interface that leads to an address.
func (s *inspection) misrouted(to, from end, want link, paths []member.Path) {
	ip, target := byFamily(to.address, "ip", "ip -6"), fmt.Sprintf("%s (%s)", to.name, to.address)
	rule, r := diversion(to.address, from.address, from.route.link)
	pods, isPod := s.podSubnet(to.address)
	own, onBridge := s.subnet(want, to.address)
	if rule != nil && rule.Table != unix.RT_TABLE_MAIN && rule.Table != unix.RT_TABLE_LOCAL {
		effect := "discards packets for " + target
		if r != nil {
			effect = fmt.Sprintf("diverts packets for %s to table %d", target, rule.Table)
		}
		remedy := fmt.Sprintf("Find out what added the rule (see %[1]s rule show priority %[2]d). If a VPN or another program needs it, exclude the cluster's addresses "+
			"in that program's configuration. If nothing does, run %[1]s rule delete priority %[2]d.", ip, rule.Priority)
		s.report(certain, codeRoute, paths, remedy, "routing rule %d %s", rule.Priority, effect)
		return
	}
	// A route that covers the whole pod subnet, such as the default route, only takes over when the
	// right one is missing.
	if r != nil && (!isPod || prefix(r.Dst).Bits() > pods.Bits()) {
		remedy := fmt.Sprintf("Run %s route delete %s.", ip, prefix(r.Dst))
		if rule.Table == unix.RT_TABLE_LOCAL {
			remedy = fmt.Sprintf("Run %s route delete %s table local.", ip, prefix(r.Dst))
		}
		if onBridge && own == prefix(r.Dst) {
			remedy = fmt.Sprintf("Run %s route replace %s dev %s.", ip, own, want.Name)
		} else if isPod && !onBridge {
			remedy += " If the probes still fail, that route replaced the right one. " + s.restartPodNetwork()
		}
		if kind := map[int]string{unix.RTN_BLACKHOLE: "blackhole", unix.RTN_UNREACHABLE: "unreachable", unix.RTN_PROHIBIT: "prohibit"}[r.Type]; kind == "" {
			s.report(certain, codeRoute, paths, remedy, "the route %s sends packets for %s to the wrong interface, %s", prefix(r.Dst), target, s.at(r.LinkIndex).Name)
			return
		} else if s.flannel() || r.Protocol != calicoProtocol {
			s.report(certain, codeRoute, paths, remedy, "the route \"%s %s\" discards packets for %s", kind, prefix(r.Dst), target)
			return
		}
	}
	switch {
	case onBridge:
		s.report(certain, codeRoute, paths, fmt.Sprintf("Run %s route add %s dev %s.", ip, own, want.Name), "the route to this server's pods (%s) is missing", own)
	case isPod:
		s.report(certain, codeRoute, paths, s.restartPodNetwork(), "the route to %s is missing", target)
	default:
		s.report(certain, codeRoute, paths, "Restart the network service, for example systemd-networkd, to restore the route.", "the route to %s is missing", target)
	}
}

// calicoProtocol marks the blackhole routes with which Calico covers a node's own address blocks.
const calicoProtocol = 80

// forwards checks that the kernel forwards packets from one end to the other.
func (s *inspection) forwards(from, to end, paths []member.Path) {
	if from.self || to.self {
		return
	}
	in := from.route.link
	setting := byFamily(to.address, "net/ipv4/conf/"+in.Name+"/forwarding", "net/ipv6/conf/all/forwarding")
	if s.sysctl(setting) == 0 {
		if to.address.Is4() && s.sysctl("net/ipv4/ip_forward") == 0 {
			setting = "net/ipv4/ip_forward"
		}
		s.report(certain, codeForwarding, paths, setSysctl(setting, 1), "IP forwarding is disabled (%s is 0)", setting)
		return
	}
	if r, err := s.route(to.address, from.address, in); err != nil || r.link != to.route.link {
		if rule, _ := diversion(to.address, from.address, in); rule != nil && rule.Table != unix.RT_TABLE_MAIN {
			s.misrouted(to, from, to.route.link, paths)
		}
	}
}

// reversePath checks that packets from another server pass the reverse path filter. They are
// expected on the interface that has the address to which they are sent.
func (s *inspection) reversePath(peer end, own netip.Addr, paths []member.Path) {
	for _, a := range s.addresses {
		in := s.at(a.LinkIndex)
		if !own.Is4() || address(a.IP) != own || in == peer.route.link || in.Name == "lo" {
			continue
		}
		setting := "net/ipv4/conf/" + in.Name + "/rp_filter"
		if max(s.sysctl(setting), s.sysctl("net/ipv4/conf/all/rp_filter")) == 1 {
			s.report(possible, codeSysctl, paths, "Correct the route. Otherwise: "+setSysctl(setting, 2), "strict reverse path filtering drops packets from %s on %s, because the route back uses %s", peer.name, in.Name, peer.route.link.Name)
		}
	}
}

// setSysctl uses slashes, because interface names can contain dots.
func setSysctl(setting string, value int) string {
	return fmt.Sprintf("Run sysctl -w %s=%d, and check /etc/sysctl.d for a conflicting setting.", setting, value)
}
