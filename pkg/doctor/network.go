package doctor

import (
	"bytes"
	"context"
	"encoding/json"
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

// memberAddress returns the address with which this node joined. It differs from Node.Private if the
// agent started without that address, and took the one that the server had instead.
func (s Server) memberAddress() netip.Addr {
	var stored struct{ Content []member.Record }
	if s.Role != member.NoRole && json.Unmarshal([]byte(s.read(layout.Members)), &stored) == nil {
		for _, m := range stored.Content {
			if m.Name == s.Node.Name && !m.Removed && m.Address.BitLen() == s.Node.Private.BitLen() {
				return m.Address
			}
		}
	}
	return s.Node.Private
}

func (s Server) link(context.Context) member.Check {
	const cutOff = "The server cannot reach the other servers. "
	if !s.Node.Private.IsValid() {
		return noAddress
	}
	link, joined := s.privateLink(), s.memberAddress()
	switch {
	case joined != s.Node.Private:
		return coded(codeAddressChanged, fail("Kubernetes and the other servers still use the old address, so they cannot reach this node. Give the server "+joined.String()+
			" again, for example with a DHCP reservation, and reboot it.", "node address changed from %s to %s after the server joined", joined, s.Node.Private))
	case link == nil:
		return coded(codeAddressMissing, fail(cutOff+"Check ip address, and restart the network service (for example, systemd-networkd). "+
			"If DHCP has assigned another address, first reserve "+joined.String()+" for this server.", "node address %s is not assigned to any interface", s.Node.Private))
	case link.Flags&net.FlagUp == 0:
		return coded(codeLinkDown, fail(cutOff+"Run ip link set "+link.Name+" up.", "interface %s is administratively down", link.Name))
	case link.RawFlags&syscall.IFF_RUNNING == 0:
		return coded(codeNoCarrier, fail(cutOff+"Check the cable and the switch port.", "interface %s has no carrier", link.Name))
	}
	return ok("%s is up and has address %s", link.Name, s.Node.Private)
}

func (s Server) defaultRoute(context.Context) member.Check {
	if !s.Node.Private.IsValid() {
		return noAddress
	}
	for _, p := range s.Cluster.Spec.Kubernetes.ServiceSubnets {
		if _, err := netlink.RouteGet(p.Addr().Next().AsSlice()); err != nil {
			const remedy = "Add a default route, even on an air-gapped network: run ip route add default via GATEWAY, and add the route to the network configuration."
			if s.Role != member.NoRole && s.Cluster.Spec.Network.BGP.Services == cluster.ServicesBuiltin {
				return fail("The server cannot reply to external clients of Services. "+remedy, "no route to %s", p)
			}
			return warn("Services are unreachable from the host network. "+remedy, "no route to %s", p)
		}
	}
	return ok("the Service subnets are routable")
}

func (s Server) forwarding(context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	for _, family := range s.Cluster.Spec.Kubernetes.Families() {
		key := map[int]string{4: "net.ipv4.ip_forward", 6: "net.ipv6.conf.all.forwarding"}[family]
		if s.read("/proc/sys/"+strings.ReplaceAll(key, ".", "/")) == "0" {
			return fail("Pods on this node have no network connectivity. Run sysctl -w "+key+"=1.", "IP forwarding is disabled")
		}
	}
	return ok("enabled")
}

func (s Server) connectionTable(context.Context) member.Check {
	const at = "/proc/sys/net/netfilter/nf_conntrack_"
	count, _ := strconv.Atoi(s.read(at + "count"))
	most, _ := strconv.Atoi(s.read(at + "max"))
	if most > 0 && count >= most-most/50 {
		return fail("New connections are being dropped. Raise net.netfilter.nf_conntrack_max, or find the source of the connections.", "the conntrack table is full")
	}
	return ok("%d of %d entries in use", count, most)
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
		return notChecked("resolvConf is not set in the kubelet configuration")
	}
	if s.nameServers(kubelet.File) != nil {
		return ok("%s lists a nameserver", kubelet.File)
	}
	const remedy = "Add a nameserver to the network configuration (it does not have to be reachable, but must not be a loopback address), " +
		"then run kubectl -n kube-system rollout restart deployment coredns."
	// Only its last words prove it: it may run elsewhere, or have a Corefile that forwards nothing.
	logs, _ := filepath.Glob(s.path("/var/log/pods") + "/kube-system_coredns-*/coredns/*.log")
	for _, log := range logs {
		if info, err := os.Stat(log); err != nil || info.Size() > 4096 {
			continue
		}
		if said, _ := os.ReadFile(log); bytes.Contains(said, []byte("no nameservers found")) {
			return fail("Pods cannot resolve Service names without CoreDNS. "+remedy, "CoreDNS cannot start because %s lists no nameserver", kubelet.File)
		}
	}
	return warn("CoreDNS cannot start on this node with kubeadm's Corefile. "+remedy, "%s lists no nameserver", kubelet.File)
}

// dns asks for the root, which no resolver on this server answers by itself.
func (s Server) dns(ctx context.Context) member.Check {
	servers := s.nameServers("/etc/resolv.conf")
	const remedy = "Registry hostnames cannot be resolved, and pods cannot resolve external names. Check /etc/resolv.conf and the DNS server."
	if servers == nil {
		return warn(remedy, "no DNS server is configured")
	}
	silent := failures(servers, func(server string) (string, bool) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(server, "53"))
		}}
		var said *net.DNSError
		_, err := resolver.LookupNS(ctx, ".")
		answered := err == nil || errors.As(err, &said) && said.IsNotFound
		return server, !answered
	})
	if len(silent) == len(servers) {
		return warn(remedy, "no DNS server is responding (%s)", strings.Join(silent, "; "))
	}
	return ok("a DNS server is responding")
}

func (s Server) routerRoutes(context.Context) member.Check {
	want := plan.ToRRoutes(s.Device)
	for _, r := range want {
		have, err := netlink.RouteGet(r.Dst.Addr().AsSlice())
		if err != nil || !have[0].Src.Equal(r.Src.AsSlice()) || !have[0].Gw.Equal(r.Via.AsSlice()) {
			return warn("The agent adds this route automatically. Run bootstrap net status to find conflicting routes.", "no route to router %s from %s via %s", r.Dst.Addr(), r.Src, r.Via)
		}
	}
	if len(want) == 0 {
		return notChecked("the metadata lists no routers behind the gateway")
	}
	return ok("routes to all %d routers use the correct source address", len(want))
}

func (s Server) routerSessions(ctx context.Context) member.Check {
	return s.told(ctx, func(own member.Status, _ Told) member.Check {
		if len(own.Network.Peers) == 0 {
			return notChecked("this server has no BGP sessions")
		}
		for _, p := range own.Network.Peers {
			if p.State != "established" {
				return fail(`See docs/runbook.md, "The Elastic IP is unreachable".`, "the BGP session to %s is down: %s", p.Address, p.Reason)
			}
		}
		return ok("%d of %[1]d BGP sessions are up", len(own.Network.Peers))
	})
}

func (s Server) mtu(ctx context.Context) member.Check {
	link, peers := s.privateLink(), s.peers(ctx)
	if link == nil || len(peers) == 0 {
		return notChecked("no other servers are known")
	}
	narrow := failures(peers, func(p peer) (string, bool) {
		return p.name, ping(ctx, p.address, 100) && !ping(ctx, p.address, link.MTU)
	})
	if len(narrow) > 0 {
		return fail("Set the same MTU on all interfaces and switches along the path, or lower the MTU of "+link.Name+".", "small packets reach %s, but %d-byte packets do not", strings.Join(narrow, "; "), link.MTU)
	}
	return ok("%d-byte packets reach all servers that respond to ping", link.MTU)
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

const openPorts = "Open these ports in every firewall between the servers, and check that both servers are powered on."

func (s Server) portsOut(ctx context.Context) member.Check {
	peers := s.peers(ctx)
	if len(peers) == 0 {
		return notChecked("no other servers are known")
	}
	silent := failures(peers, func(p peer) (string, bool) {
		ports := Unreached(ctx, p.address, Ports(s.Cluster.Spec.Ports, p.controlPlane))
		return fmt.Sprint(p.name, " ", ports), len(ports) > 0
	})
	if len(silent) > 0 {
		return fail(openPorts, "cannot reach TCP ports on %s", strings.Join(silent, "; "))
	}
	return ok("all required TCP ports are reachable on %d servers", len(peers))
}

func (s Server) portsIn(ctx context.Context) member.Check {
	return s.told(ctx, func(_ member.Status, t Told) member.Check {
		for _, name := range slices.Sorted(maps.Keys(t.Unreached)) {
			if ports := t.Unreached[name]; len(ports) > 0 {
				return fail(openPorts, "%s cannot reach TCP ports %v on this server", name, ports)
			}
		}
		if len(t.Unreached) == 0 {
			return notChecked("no other member is responding")
		}
		return ok("%d servers can reach all required TCP ports on this server", len(t.Unreached))
	})
}

func (s Server) portsFree(ctx context.Context) member.Check {
	if _, err := s.Agent(ctx); err == nil || s.Role != member.NoRole || !s.Node.Private.IsValid() {
		return notChecked("applies only before muster first runs on a server")
	}
	for _, port := range Ports(s.Cluster.Spec.Ports, true) {
		if dial(ctx, "tcp", netip.AddrPortFrom(s.Node.Private, port).String()) == nil {
			return fail("Find the process with ss -ltnp, and stop it.", "port %d is already in use", port)
		}
	}
	return ok("all muster and Kubernetes ports are free")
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
		return notChecked("this server is not a node yet, or the cluster has no endpoint")
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if dial(ctx, "tcp", at) != nil {
		return fail("Pods keep running, but cannot be updated. "+s.endpointRemedy(), "the endpoint %s is unreachable", at)
	}
	return ok("%s is reachable", at)
}
