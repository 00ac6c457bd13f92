package causes

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/ruleset"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	tcp, udp             = unix.IPPROTO_TCP, unix.IPPROTO_UDP
	dnsPort, kubeletPort = 53, 10250
	clientPort           = 45678 // stands for any ephemeral port
	smallPacket          = 80
)

// flow is a packet of a probe on its way through this server.
type flow struct {
	path   member.Path
	part   member.Affected // of a pod probe: TCP, UDP or large packets
	what   string          // for messages
	packet ruleset.Packet
	hops   []ruleset.Hop
}

// connection is a probe and its reply.
type connection struct {
	path           member.Path
	part           member.Affected
	client, server end
	protocol       uint8
	port           uint16
	length         int
	service        netip.AddrPort
}

// hops returns the hooks that a packet passes between two ends.
func hops(from, to end) (list []ruleset.Hop) {
	in, out := from.route.link.Interface, to.route.link.Interface
	ip := func(h ruleset.Hook, in, out ruleset.Interface) {
		list = append(list, ruleset.Hop{Hook: h, In: in, Out: out})
	}
	bridge := func(h ruleset.Hook, in, out link) {
		list = append(list, ruleset.Hop{Hook: h, Bridge: true, In: in.Interface, Out: out.Interface})
	}
	var none ruleset.Interface
	if from.self && to.self {
		lo := ruleset.Interface{Name: "lo", Index: 1}
		ip(ruleset.Output, none, lo)
		ip(ruleset.Input, lo, none)
		return list
	}
	bridged := from.route.link.kind == "bridge" && in == out
	if from.port.found() {
		ip(ruleset.Ingress, from.port.Interface, none)
	}
	if from.route.link.kind == "bridge" {
		bridge(ruleset.Prerouting, from.port, link{})
		if !bridged {
			bridge(ruleset.Input, from.port, link{})
		}
	}
	if from.self {
		ip(ruleset.Output, none, out)
	} else {
		if !bridged {
			ip(ruleset.Ingress, in, none)
		}
		ip(ruleset.Prerouting, in, none)
		if to.self {
			ip(ruleset.Input, in, none)
			return list
		}
		if bridged {
			bridge(ruleset.Forward, from.port, to.port)
		}
		ip(ruleset.Forward, in, out)
	}
	ip(ruleset.Postrouting, in, out)
	if !bridged {
		ip(ruleset.Egress, none, out)
	}
	if to.route.link.kind == "bridge" {
		if !bridged {
			bridge(ruleset.Output, link{}, to.port)
		}
		bridge(ruleset.Postrouting, link{}, to.port)
	}
	if to.port.found() {
		ip(ruleset.Egress, none, to.port.Interface)
	}
	return list
}

// overhead is the size of the tunnel's headers.
func (i *Inspector) overhead(remote netip.Addr) int {
	if i.wireGuard() {
		return byFamily(remote, 60, 80)
	}
	return byFamily(remote, 50, 70)
}

// flows returns the packets of a connection, and the tunnel's packets that carry them.
func (s *inspection) flows(c connection) (list []flow) {
	request := ruleset.Packet{
		Protocol: c.protocol, Length: c.length, Service: c.service,
		From: netip.AddrPortFrom(c.client.address, clientPort), To: netip.AddrPortFrom(c.server.address, c.port),
	}
	reply := request
	reply.From, reply.To, reply.Reply = request.To, request.From, true
	for _, p := range []ruleset.Packet{request, reply} {
		from, to, what := c.client, c.server, "packets"
		if p.Reply {
			from, to, what = to, from, "replies"
		}
		what = fmt.Sprintf("%s from %s to %s", what, from.name, to.name)
		if c.path != member.PathPod {
			what += fmt.Sprintf(" (%s port %d)", protocolName(c.protocol), c.port)
		}
		list = append(list, s.tunnelled(c, from, true)...)
		list = append(list, flow{c.path, c.part, what, p, hops(from, to)})
		list = append(list, s.tunnelled(c, to, false)...)
	}
	return list
}

func protocolName(protocol uint8) string { return map[uint8]string{tcp: "TCP", udp: "UDP"}[protocol] }

// tunnelled returns the outer packet to or from an end, if the end is behind the tunnel.
func (s *inspection) tunnelled(c connection, e end, incoming bool) []flow {
	if !e.remote.IsValid() || !e.underlay.source.IsValid() {
		return nil
	}
	name, port, sourcePort := "VXLAN", s.spec.Network.TunnelPort(), uint16(clientPort)
	if s.wireGuard() {
		port += byFamily[uint16](e.address, 0, 1)
		name, sourcePort = "WireGuard", port
	}
	from, to, direction := end{self: true, address: e.underlay.source}, end{address: e.remote, route: e.underlay}, "to"
	if incoming {
		from, to, direction = to, from, "from"
	}
	p := ruleset.Packet{Protocol: udp, From: netip.AddrPortFrom(from.address, sourcePort), To: netip.AddrPortFrom(to.address, port), Length: c.length + s.overhead(e.remote)}
	return []flow{{c.path, c.part, fmt.Sprintf("%s packets (UDP port %d) %s %s", name, port, direction, e.remote), p, hops(from, to)}}
}

// podFlows checks the way between the probe pod and a peer's, and returns the packets on it.
func (s *inspection) podFlows(peer probe.Peer) (list []flow) {
	if !peer.Pod.IsValid() {
		peer.Pod = s.addressBehind(peer.Node)
	}
	own, paths := s.probePod(peer.Pod), []member.Path{member.PathPod}
	if !peer.Pod.IsValid() || !own.IsValid() {
		return nil
	}
	here, ok := s.reach("this server's pods", own, netip.Addr{}, podPaths)
	there, reached := s.reach("pods on "+peer.Name, peer.Pod, peer.Node, paths)
	if !ok || !reached {
		return nil
	}
	s.forwards(here, there, paths)
	s.forwards(there, here, paths)
	const full = "full-size pod packets"
	s.mtu(route{link: here.port}, own, s.traffic.MTU, full)
	s.mtu(here.route, own, s.traffic.MTU, full)
	// The underlay comes first, because the kernel derives the MTU of the tunnel's routes from it.
	if there.remote.IsValid() {
		s.mtu(there.underlay, there.remote, s.traffic.MTU+s.overhead(there.remote), full+" in the tunnel")
	}
	s.mtu(there.route, peer.Pod, s.traffic.MTU, full)
	for _, c := range []connection{
		{part: member.OnlyUDP, protocol: udp, length: smallPacket},
		{part: member.OnlyTCP, protocol: tcp, length: smallPacket},
		{part: member.OnlyLarge, protocol: udp, length: max(s.traffic.MTU, smallPacket)},
	} {
		c.path, c.port, c.client, c.server = member.PathPod, probe.Port, there, here
		list = append(list, s.flows(c)...)
		c.client, c.server = here, there
		list = append(list, s.flows(c)...)
	}
	return list
}

// kubeletFlows returns the packets from a peer to this kubelet and, on a control plane, to the peer's.
func (s *inspection) kubeletFlows(peer probe.Peer) []flow {
	if !peer.Node.IsValid() {
		return nil
	}
	there, ok := s.reach(peer.Name, peer.Node, netip.Addr{}, allPaths)
	if !ok || !there.route.source.IsValid() {
		return nil
	}
	for _, a := range s.addresses { // a peer on the link sends to this server's address on that link
		if prefix(a.IPNet).Contains(peer.Node) {
			s.reversePath(there, address(a.IP), allPaths)
		}
	}
	here := end{name: "this server", address: there.route.source, self: true}
	c := connection{path: member.PathKubelet, client: there, server: here, protocol: tcp, port: kubeletPort, length: smallPacket}
	list := s.flows(c)
	if s.exists(layout.APIServer) {
		c.client, c.server = here, there
		list = append(list, s.flows(c)...)
	}
	return list
}

// serviceFlows follows a Service's address to up to two backends, and returns the packets on the way.
func (s *inspection) serviceFlows(ctx context.Context, rules *ruleset.Ruleset, service netip.AddrPort) (list []flow) {
	c := connection{path: member.PathLoadBalancer, protocol: tcp, length: smallPacket, service: service}
	if slices.ContainsFunc(s.spec.Kubernetes.ServiceSubnets, func(p netip.Prefix) bool { return p.Contains(service.Addr()) }) {
		if c.path = member.PathClusterIP; service.Port() == dnsPort {
			c.path, c.protocol = member.PathDNS, udp
		}
	}
	paths, first := []member.Path{c.path}, ruleset.Hop{Hook: ruleset.Output}
	out, _ := s.route(service.Addr(), netip.Addr{}, link{})
	ok := out.source.IsValid()
	c.client = end{name: "this server", address: out.source, self: true}
	if own := s.probePod(service.Addr()); own.IsValid() && c.path != member.PathLoadBalancer {
		c.client, ok = s.reach("this server's pods", own, netip.Addr{}, podPaths)
		first = ruleset.Hop{Hook: ruleset.Prerouting, In: c.client.route.link.Interface}
	}
	if !ok {
		return nil
	}
	p := ruleset.Packet{Protocol: c.protocol, From: netip.AddrPortFrom(c.client.address, clientPort), To: service, Length: smallPacket}
	for backend := range 2 {
		to, m, found, complete := rules.Destination(ctx, p, first, backend)
		switch {
		case !found && complete && backend == 0:
			s.untranslated(service, rules.Filter(ctx, p, hops(c.client, end{route: out})), paths)
		case found && m.Certain && !m.Kubernetes() && s.kubeProxy():
			s.blocked(m, flow{path: c.path, what: "packets for the Service address " + service.String(), packet: p}, "")
			return list
		}
		if !to.IsValid() {
			return list
		}
		if c.server, ok = s.reach(fmt.Sprintf("a backend of %s", service.Addr()), to.Addr(), netip.Addr{}, paths); !ok {
			continue
		}
		c.port = to.Port()
		s.forwards(c.client, c.server, paths)
		s.forwards(c.server, c.client, paths)
		if l := c.client.route.link; l.kind == "bridge" && l == c.server.route.link {
			s.bridgeNetfilter(to.Addr(), paths)
		}
		list = append(list, s.flows(c)...)
	}
	return list
}

// bridgeNetfilter checks that replies from a pod on the same bridge are translated back.
func (s *inspection) bridgeNetfilter(backend netip.Addr, paths []member.Path) {
	const effect = "so pods cannot reach Service backends on the same server"
	switch setting := byFamily(backend, "net/bridge/bridge-nf-call-iptables", "net/bridge/bridge-nf-call-ip6tables"); s.sysctl(setting) {
	case 0:
		s.report(certain, codeSysctl, paths, setSysctl(setting, 1), "%s is 0, %s", setting, effect)
	case -1:
		s.report(certain, codeSysctl, paths, "Run modprobe br_netfilter.", "the br_netfilter module is not loaded, %s", effect)
	}
}
