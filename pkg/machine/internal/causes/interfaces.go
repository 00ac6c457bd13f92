package causes

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

const flannelBridge = "cni0"

// podVeth matches the names that the bridge plugin gives to the host's ends of pod interfaces.
var podVeth = regexp.MustCompile(`^veth[0-9a-f]{8}$`)

func (i *Inspector) flannel() bool { return i.spec.Network.PodNetwork == cluster.PodNetworkFlannel }

func (i *Inspector) wireGuard() bool {
	return i.flannel() && i.spec.Network.PodEncryption == cluster.PodEncryptionWireGuard
}

// tunnelName returns the device that carries pod traffic of an address's family to other servers, or
// "" if muster does not install the pod network.
func (i *Inspector) tunnelName(a netip.Addr) string {
	switch {
	case i.wireGuard():
		return byFamily(a, "flannel-wg", "flannel-wg-v6")
	case i.flannel():
		return byFamily(a, "flannel.1", "flannel-v6.1")
	case i.spec.Network.PodNetwork == cluster.PodNetworkCalico:
		return byFamily(a, "vxlan.calico", "vxlan-v6.calico")
	}
	return ""
}

func byFamily[T any](a netip.Addr, ipv4, ipv6 T) T {
	if a.Is4() {
		return ipv4
	}
	return ipv6
}

// interfaces checks the devices that the pod network creates.
func (s *inspection) interfaces() {
	for _, subnet := range s.spec.Kubernetes.PodSubnets {
		name := s.tunnelName(subnet.Addr())
		switch l, port := s.named(name), s.spec.Network.TunnelPort(); {
		case name == "":
		case !l.found():
			s.report(broken, codeInterface, s.tunnelPaths(), s.restartPodNetwork(), "the tunnel interface %s is missing", name)
		case !l.up: // the kernel has also deleted its routes
			s.report(broken, codeInterface, s.tunnelPaths(), s.restartPodNetwork(), "the tunnel interface %s is down", name)
		case l.kind == "vxlan" && l.port != port:
			s.report(certain, codeInterface, s.tunnelPaths(), "Run ip link delete "+name+". "+s.restartPodNetwork(), "%s uses UDP port %d instead of %d", name, l.port, port)
		}
	}
	if s.flannel() {
		for _, pod := range s.traffic.Pod {
			s.bridge(pod)
		}
	}
}

// tunnelPaths are the paths that end at other servers' pods. The probed cluster IP leads to the API
// servers, which are reached without the tunnel.
func (*Inspector) tunnelPaths() []member.Path {
	return []member.Path{member.PathPod, member.PathDNS, member.PathLoadBalancer}
}

func (s *inspection) bridge(pod netip.Addr) {
	bridge := s.named(flannelBridge)
	_, addressed := s.subnet(bridge, pod)
	switch {
	case !bridge.found():
		s.report(broken, codeInterface, podPaths, "Reboot this server, so that the bridge and its pods are created again.", "the pod bridge %s is missing", flannelBridge)
	case !bridge.up:
		s.report(broken, codeInterface, podPaths, "Run ip link set "+flannelBridge+" up.", "the pod bridge %s is down", flannelBridge)
	case !addressed:
		remedy := "Reboot this server, so that the bridge and its pods are created again."
		if gateway, err := netip.ParsePrefix(s.flannelSetting(byFamily(pod, "FLANNEL_SUBNET", "FLANNEL_IPV6_SUBNET"))); err == nil && gateway.Contains(pod) {
			remedy = fmt.Sprintf("Run ip address add %s dev %s.", gateway, flannelBridge)
		}
		s.report(broken, codeInterface, podPaths, remedy, "the pod bridge %s has no address in the subnet of pod %s", flannelBridge, pod)
	default:
		// Another pod's interface does not explain a failure of the probe pod, but may be a backend's.
		paths := podPaths
		if s.bridgePort(bridge, pod).up {
			paths = []member.Path{member.PathDNS, member.PathLoadBalancer}
		}
		for _, l := range s.links {
			switch {
			case l.kind != "veth" || !podVeth.MatchString(l.Name):
			case l.master == 0 && !s.routed(l):
				s.report(certain, codeInterface, paths, fmt.Sprintf("Run ip link set %s master %s up.", l.Name, flannelBridge), "the pod interface %s is detached from the bridge %s", l.Name, flannelBridge)
			case l.master == bridge.Index && !l.up:
				s.report(certain, codeInterface, paths, fmt.Sprintf("Run ip link set %s up.", l.Name), "the pod interface %s is down", l.Name)
			}
		}
	}
}

func (s *inspection) use(links ...link) {
	for _, l := range links {
		if l.found() && !slices.Contains(s.used, l) {
			s.used = append(s.used, l)
		}
	}
}

// mtu checks that an interface, and the route through it, can carry packets of a size.
func (s *inspection) mtu(r route, to netip.Addr, needed int, what string) {
	ip := byFamily(to, "ip", "ip -6")
	f := member.Finding{Code: codeMTU, Paths: []member.Path{member.PathPod}, Only: member.OnlyLarge}
	switch {
	case r.link.found() && r.link.mtu < needed:
		f.Text = fmt.Sprintf("%s has MTU %d, but %s need %d", r.link.Name, r.link.mtu, what, needed)
		f.Remedy = fmt.Sprintf("Run ip link set %s mtu %d && %s route flush cache, and correct the configuration that lowered it.", r.link.Name, needed, ip)
	case r.mtu > 0 && r.mtu < needed:
		f.Text = fmt.Sprintf("the route to %s has MTU %d, but %s need %d", to, r.mtu, what, needed)
		f.Remedy = fmt.Sprintf("Remove the mtu option from the route (ip route get fibmatch %s). If it has none, a router reported that MTU: raise it there, then run %s route flush cache.", to, ip)
	default:
		return
	}
	s.add(certain, f)
}

// trafficControl reports programs and qdiscs on the path. Their effect cannot be evaluated.
func (s *inspection) trafficControl() {
	if s.spec.Network.TunnelPort() == 0 {
		return // other pod networks attach programs of their own
	}
	for _, l := range s.used {
		paths := allPaths
		if l.kind == "vxlan" || l.kind == "wireguard" {
			paths = s.tunnelPaths()
		} else if l.Name == flannelBridge || podVeth.MatchString(l.Name) {
			paths = podPaths
		}
		if l.xdp {
			s.report(possible, codeFilter, paths, fmt.Sprintf("If it is not needed, run ip link set %[1]s xdp off and ip link set %[1]s xdpgeneric off.", l.Name), "an XDP program on %s may drop packets", l.Name)
		}
		filtered, qdisc := shaping(l)
		for _, direction := range filtered {
			s.report(possible, codeFilter, paths, fmt.Sprintf("See tc -s filter show dev %[1]s %[2]s. If the filters are not needed, run tc filter del dev %[1]s %[2]s.", l.Name, direction), "a tc %s filter on %s may drop packets", direction, l.Name)
		}
		if slices.Contains([]string{"netem", "blackhole", "tbf", "pfifo", "bfifo"}, qdisc) {
			s.report(possible, codeFilter, paths, fmt.Sprintf("See tc -s qdisc show dev %[1]s. If the qdisc is not needed, run tc qdisc del dev %[1]s root.", l.Name), "the %s qdisc on %s may drop packets", qdisc, l.Name)
		}
	}
}
