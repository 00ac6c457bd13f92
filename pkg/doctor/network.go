package doctor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// privateLink is nil where no link has the private address.
func (s Server) privateLink() *netlink.LinkAttrs {
	all, _ := netlink.AddrList(nil, netlink.FAMILY_ALL)
	for _, a := range all {
		if a.IP.Equal(s.Node.Private.AsSlice()) {
			if link, err := netlink.LinkByIndex(a.LinkIndex); err == nil {
				return link.Attrs()
			}
		}
	}
	return nil
}

// Addresses are this server's own, without those on lo, which several servers share.
func Addresses() (own []netip.Addr) {
	all, _ := netlink.AddrList(nil, netlink.FAMILY_ALL)
	for _, a := range all {
		if ip, is := netip.AddrFromSlice(a.IP); is && a.LinkIndex != 1 && ip.IsGlobalUnicast() {
			own = append(own, ip.Unmap())
		}
	}
	return own[:min(len(own), 32)] // IPVS has one for each Service
}

func (s Server) link(context.Context) member.Check {
	const cutOff = "The server is cut off from the others. "
	if !s.Node.Private.IsValid() {
		return noAddress
	}
	link := s.privateLink()
	switch {
	case link == nil:
		return fail(cutOff+"Restart the network service, such as systemd-networkd; ip address shows what there is.", "its private address %s is on no link", s.Node.Private)
	case link.Flags&net.FlagUp == 0:
		return fail(cutOff+"Run ip link set "+link.Name+" up.", "the link %s is switched off", link.Name)
	case link.RawFlags&syscall.IFF_RUNNING == 0:
		return fail(cutOff+"Check the cable, and the port of the switch.", "the link %s has no carrier", link.Name)
	}
	return ok("%s is up, with %s", link.Name, s.Node.Private)
}

func (s Server) defaultRoute(context.Context) member.Check {
	if !s.Node.Private.IsValid() {
		return noAddress
	}
	for _, p := range s.Cluster.Spec.Kubernetes.ServiceSubnets {
		if _, err := netlink.RouteGet(p.Addr().Next().AsSlice()); err != nil {
			const remedy = "Add a default route, even to a router with no way out: ip route add default via GATEWAY, and the same in the network's configuration."
			if s.Role != member.NoRole && s.Cluster.Spec.Network.BGP.Services == cluster.ServicesBuiltin {
				return fail("It answers no visitor of a Service. "+remedy, "no route leads to %s", p)
			}
			return warn("The server itself reaches no Service. "+remedy, "no route leads to %s", p)
		}
	}
	return ok("a route leads to the Services")
}

func (s Server) forwarding(context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	for _, family := range s.Cluster.Spec.Kubernetes.Families() {
		key := map[int]string{4: "net.ipv4.ip_forward", 6: "net.ipv6.conf.all.forwarding"}[family]
		if s.read("/proc/sys/"+strings.ReplaceAll(key, ".", "/")) == "0" {
			return fail("Its pods are cut off. Run sysctl -w "+key+"=1.", "forwarding of packets is off")
		}
	}
	return ok("on")
}

func (s Server) connectionTable(context.Context) member.Check {
	const at = "/proc/sys/net/netfilter/nf_conntrack_"
	count, _ := strconv.Atoi(s.read(at + "count"))
	most, _ := strconv.Atoi(s.read(at + "max"))
	if most > 0 && count >= most-most/50 {
		return fail("New connections are dropped. Raise net.netfilter.nf_conntrack_max, or find who makes so many.", "the kernel's table of connections is full")
	}
	return ok("%d of %d", count, most)
}

func (s Server) nameServers(file string) (servers []string) {
	for line := range strings.Lines(s.read(file)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "nameserver" {
			servers = append(servers, f[1])
		}
	}
	return servers
}

// podDNS reads the file that the kubelet hands to CoreDNS, which exits if it names no server.
func (s Server) podDNS(context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	var kubelet struct {
		File string `yaml:"resolvConf"`
	}
	if err := yaml.Unmarshal([]byte(s.read(layout.KubeletData+"/config.yaml")), &kubelet); err != nil || kubelet.File == "" {
		return notChecked("the kubelet's configuration names no resolvConf")
	}
	if s.nameServers(kubelet.File) != nil {
		return ok("%s names a DNS server", kubelet.File)
	}
	const remedy = "Put a DNS server into the network's configuration, even one that does not answer, but none on lo; " +
		"then run kubectl -n kube-system rollout restart deployment coredns."
	// Only its last words prove it: it may run elsewhere, or have a Corefile that forwards nothing.
	logs, _ := filepath.Glob(s.path("/var/log/pods") + "/kube-system_coredns-*/coredns/*.log")
	for _, log := range logs {
		if info, err := os.Stat(log); err != nil || info.Size() > 4096 {
			continue
		}
		if said, _ := os.ReadFile(log); bytes.Contains(said, []byte("no nameservers found")) {
			return fail("Without it pods find no Service by name. "+remedy, "CoreDNS cannot start, as %s names no DNS server", kubelet.File)
		}
	}
	return warn("CoreDNS cannot start here with kubeadm's Corefile. "+remedy, "%s names no DNS server", kubelet.File)
}

// dns asks for the root, which no resolver on this server answers by itself.
func (s Server) dns(ctx context.Context) member.Check {
	servers := s.nameServers("/etc/resolv.conf")
	const remedy = "Images cannot be pulled by name, and pods resolve no outside names. Check /etc/resolv.conf, and that server."
	if servers == nil {
		return warn(remedy, "no DNS server is set")
	}
	silent := each(servers, func(server string) string {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(server, "53"))
		}}
		var said *net.DNSError
		if _, err := resolver.LookupNS(ctx, "."); err == nil || errors.As(err, &said) && said.IsNotFound {
			return ""
		}
		return server
	})
	if silent == strings.Join(servers, "; ") {
		return warn(remedy, "no DNS server answers (%s)", silent)
	}
	return ok("a DNS server answers")
}

func (s Server) routerRoutes(context.Context) member.Check {
	want := plan.ToRRoutes(s.Device)
	for _, r := range want {
		have, err := netlink.RouteGet(r.Dst.Addr().AsSlice())
		if err != nil || !have[0].Src.Equal(r.Src.AsSlice()) || !have[0].Gw.Equal(r.Via.AsSlice()) {
			return warn("The agent sets that route; bootstrap net show says what is in the way.", "the router %s is not reached from %s by %s", r.Dst.Addr(), r.Src, r.Via)
		}
	}
	if len(want) == 0 {
		return notChecked("the metadata names no routers behind the gateway")
	}
	return ok("each of %d routers is reached from the right address", len(want))
}

func (s Server) routerSessions(ctx context.Context) member.Check {
	return s.told(ctx, func(own member.Status, _ Told) member.Check {
		for _, p := range own.Network.Peers {
			if p.State != "established" {
				return fail(`See docs/runbook.md, "The Elastic IP does not answer".`, "the BGP session to %s is down: %s", p.Address, p.Reason)
			}
		}
		return ok("%d of %[1]d are up", len(own.Network.Peers))
	})
}

func (s Server) mtu(ctx context.Context) member.Check {
	link, peers := s.privateLink(), s.peers(ctx)
	if link == nil || len(peers) == 0 {
		return notChecked("no other server is known")
	}
	narrow := each(peers, func(p peer) string {
		if ping(ctx, p.address, 100) && !ping(ctx, p.address, link.MTU) {
			return p.name
		}
		return ""
	})
	if narrow != "" {
		return fail("Give links and switches on the way the same MTU, or lower that of "+link.Name+".", "small packets reach %s, those of %d bytes do not", narrow, link.MTU)
	}
	return ok("%d bytes reach all that answer a ping", link.MTU)
}

// Ports are those on which other servers call one with this role.
func Ports(p cluster.Ports, controlPlane bool) []uint16 {
	if controlPlane {
		return []uint16{p.Gossip, p.Agents, p.Enrolment, 10250, p.Directory, 2379, 2380, 6443}
	}
	return []uint16{p.Gossip, p.Agents, p.Enrolment, 10250}
}

// Unreached are the ports that give no answer. A refusal is one: the packet came through.
func Unreached(ctx context.Context, at netip.Addr, ports []uint16) (silent []uint16) {
	ctx, cancel := context.WithTimeout(ctx, 1500*time.Millisecond)
	defer cancel()
	answers := make(chan uint16)
	for _, port := range ports {
		go func() {
			if err := dial(ctx, "tcp", netip.AddrPortFrom(at, port).String()); err == nil || errors.Is(err, syscall.ECONNREFUSED) {
				port = 0
			}
			answers <- port
		}()
	}
	for range ports {
		if port := <-answers; port != 0 {
			silent = append(silent, port)
		}
	}
	slices.Sort(silent)
	return silent
}

func dial(ctx context.Context, network, address string) error {
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return err
	}
	return c.Close()
}

const openPorts = "Open them in each packet filter between the two, and see that both are on."

func (s Server) portsOut(ctx context.Context) member.Check {
	peers := s.peers(ctx)
	if len(peers) == 0 {
		return notChecked("no other server is known")
	}
	silent := each(peers, func(p peer) string {
		if ports := Unreached(ctx, p.address, Ports(s.Cluster.Spec.Ports, p.controlPlane)); ports != nil {
			return fmt.Sprint(p.name, " ", ports)
		}
		return ""
	})
	if silent != "" {
		return fail(openPorts, "no answer from %s", silent)
	}
	return ok("%d servers are reached on all tcp ports", len(peers))
}

func (s Server) portsIn(ctx context.Context) member.Check {
	return s.told(ctx, func(_ member.Status, t Told) member.Check {
		for _, name := range slices.Sorted(maps.Keys(t.Unreached)) {
			if ports := t.Unreached[name]; len(ports) > 0 {
				return fail(openPorts, "%s gets no answer from this server's ports %v", name, ports)
			}
		}
		if len(t.Unreached) == 0 {
			return notChecked("no other member answers")
		}
		return ok("%d servers reach all tcp ports here", len(t.Unreached))
	})
}

func (s Server) portsFree(ctx context.Context) member.Check {
	if _, err := s.Agent(ctx); err == nil || s.Role != member.NoRole || !s.Node.Private.IsValid() {
		return notChecked("that is for a server on which muster has not run")
	}
	for _, port := range Ports(s.Cluster.Spec.Ports, true) {
		if dial(ctx, "tcp", netip.AddrPortFrom(s.Node.Private, port).String()) == nil {
			return fail("ss -ltnp shows which; stop it.", "another program has port %d", port)
		}
	}
	return ok("no other program has one of muster or Kubernetes")
}

func (s Server) firewall(ctx context.Context) member.Check {
	return s.told(ctx, func(own member.Status, _ Told) member.Check {
		if f := own.Network.Firewall; f.State == member.FirewallFailed {
			return fail("See docs/network.md, \"The firewall\".", "%s", f.Reason)
		}
		return ok("%s", own.Network.Firewall.State)
	})
}

func (s Server) endpoint(ctx context.Context) member.Check {
	at := s.Cluster.Spec.Kubernetes.Endpoint.Address
	if s.Role == member.NoRole || at == "" {
		return notChecked("this server is no node yet, or the cluster has no endpoint")
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if dial(ctx, "tcp", at) != nil {
		return fail("Pods go on, but nothing changes for them. See that the routers accept and forward that address, or check your load balancer.", "the endpoint %s does not answer", at)
	}
	return ok("%s answers", at)
}
