package machines

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/firewall"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

const publicCluster = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: rented}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: static
  servers: {expect: 2, controlPlanes: 1}
  discovery: [{static: [203.0.113.1, 203.0.113.2]}]
  static:
    - {match: {mac: "52:54:00:00:71:01"}, id: node1, hostname: node1, addresses: [{address: 203.0.113.1/24, public: true}, {address: "2001:db8::1/64", public: true}]}
    - {match: {mac: "52:54:00:00:71:02"}, id: node2, hostname: node2, addresses: [{address: 203.0.113.2/24, public: true}, {address: "2001:db8::2/64", public: true}]}
  kubernetes:
    version: ` + images.KubernetesVersion + `
    podSubnets: [10.244.0.0/16, "fd01::/48"]
    serviceSubnets: [10.96.0.0/16, "fd98::/108"]
  network: {nodeAddress: public, podNetwork: flannel, podEncryption: wireguard}
`

const (
	providerRouter, providerCustomer = 254, 9 // the last bytes of their addresses
	wireMTU                          = 1500
	echoPort, kubeletPort            = 7, 10250
)

// plaintext fills the pods' packets.
var plaintext = []byte("pod traffic ")

func publicAddresses(n int) [2]netip.Addr {
	return [2]netip.Addr{netip.MustParseAddr(fmt.Sprint("203.0.113.", n)), netip.MustParseAddr(fmt.Sprint("2001:db8::", n))}
}

// podRanges returns the ranges that Kubernetes has allocated to a node.
func podRanges(n int) []string {
	return []string{fmt.Sprintf("10.244.%d.0/24", n), fmt.Sprintf("fd01:0:0:%d::/64", n)}
}

// TestLANWireGuard runs flannel's container as muster's manifest describes it, behind muster's
// firewall, on two dual-stack nodes that have only public addresses.
func TestLANWireGuard(t *testing.T) {
	c, problems := cluster.Parse("cluster.yaml", []byte(publicCluster))
	must(t, cluster.Err(problems))
	if !inGuest() {
		r, files := newRack(t, newEmptySite(t), "wireguard"), t.TempDir()
		prepareFlannel(t, r, c.Spec, files)
		runInGuest(t, r, files)
		return
	}
	t.Log(run(t, "sh", "-ec", fmt.Sprintf("uname -r; modprobe virtio_net; sysctl -q net.ipv4.ip_forward=1; ip link set eth0 up; "+
		"ip address add %s/24 dev eth0; ip route add %s via %s; ip link add provider up type bridge; "+
		"ip address add %s/24 dev provider; ip address add %s/64 dev provider nodad",
		stockAddress, apiService, router, publicAddresses(providerRouter)[0], publicAddresses(providerRouter)[1])))
	nodes := []*node{newNode(t, 1), newNode(t, 2)}
	wire := watchWire(t, nodes[0].namespace)
	followAdvice(t, c, nodes[0].namespace, "modules", `wireguard \(needed for network.podEncryption\): run (modprobe -a [^;]*)`)
	followAdvice(t, c, nodes[0].namespace, "module-br-netfilter", `run (modprobe -a [^;]*)`)
	for i, d := range plan.DescribedDevices(c.Spec) {
		n, f := nodes[i], plan.FirewallFor(c.Spec, d)
		followAdvice(t, c, n.namespace, "kernel-settings", `run (sysctl -w .*)`)
		f.Members = slices.Concat(nodes[0].addrs[:], nodes[1].addrs[:])
		must(t, n.do(func() error { return firewall.Install(t.Context(), f) }))
		n.startFlannel(t, c.Spec)
	}
	for _, n := range nodes {
		n.awaitFlannel(t, c.Spec)
		n.addPod(t)
	}
	checkPods(t, nodes, "after the start")
	checkPublicFirewall(t, nodes[0], nodes[1])

	// flannel deletes its devices when it stops. The node's default route must not take their place.
	first := nodes[0]
	must(t, first.flannel.Signal(syscall.SIGTERM))
	<-first.flannel.ended
	for _, to := range nodes[1].podAddrs {
		if err := first.echo(first.pod, to, time.Second); err == nil {
			t.Errorf("%s is reachable without flannel", to)
		}
	}
	first.startFlannel(t, c.Spec)
	first.awaitFlannel(t, c.Spec)
	checkPods(t, nodes, "after flannel has restarted")

	wire.Lock()
	defer wire.Unlock()
	t.Logf("the largest WireGuard packets by port: %v", wire.largest)
	// The MTU leaves room for an IPv6 header, which is 20 bytes longer.
	if wire.largest[51820] != wireMTU-20 || wire.largest[51821] != wireMTU {
		t.Error("want full-size WireGuard packets in both families")
	}
	for _, packet := range wire.others {
		t.Errorf("unexpected packet on the wire: %s", packet)
	}
}

// followAdvice expects a check of bootstrap doctor to fail, runs the command that it recommends, and
// expects it to pass.
func followAdvice(t *testing.T, c cluster.Cluster, n namespace, name, advice string) {
	t.Helper()
	look := func() (check member.Check) {
		must(t, n.do(func() error {
			all := (&host.Host{Cluster: c, Root: "/", Free: host.Free}).Look()
			check = all[slices.IndexFunc(all, func(c member.Check) bool { return c.Name == name })]
			return nil
		}))
		return check
	}
	check := look()
	command := regexp.MustCompile(advice).FindStringSubmatch(check.Text)
	if command == nil {
		t.Fatalf("check %s says %q, want %q", name, check.Text, advice)
	}
	n.sh(t, "%s", command[1])
	if check = look(); check.State != member.CheckOK {
		t.Fatalf("after %s, check %s says %q", command[1], name, check.Text)
	}
}

// node is a rented server with one pod.
type node struct {
	namespace
	addrs   [2]netip.Addr
	dir     string // has flannel's container and its host paths
	flannel process

	pod      namespace
	podAddrs [2]netip.Addr
	podMTU   int
}

func newNode(t *testing.T, number int) *node {
	n := &node{namespace: newNamespace(t, fmt.Sprint("node", number)), addrs: publicAddresses(number), dir: t.TempDir()}
	run(t, "ip", "link", "add", string(n.namespace), "up", "master", "provider", "type", "veth", "peer", "name", "eth0", "netns", string(n.namespace))
	n.configure(t, "eth0", n.addrs)
	n.ip(t, "route add default via %s\nroute add default via %s", publicAddresses(providerRouter)[0], publicAddresses(providerRouter)[1])
	return n
}

// addPod connects a pod with the ranges and the MTU from flannel, as the CNI plugins do. The pod
// returns each datagram, with the sender's address at its start.
func (n *node) addPod(t *testing.T) {
	data, err := os.ReadFile(n.dir + "/run/subnet.env")
	must(t, err)
	env := map[string]string{}
	for _, line := range strings.Fields(string(data)) {
		key, value, _ := strings.Cut(line, "=")
		env[key] = value
	}
	n.podMTU, err = strconv.Atoi(env["FLANNEL_MTU"])
	must(t, err)
	var gateways [2]netip.Addr
	for family, key := range []string{"FLANNEL_SUBNET", "FLANNEL_IPV6_SUBNET"} {
		subnet, err := netip.ParsePrefix(env[key])
		must(t, err)
		gateways[family] = subnet.Masked().Addr().Next()
		n.podAddrs[family] = gateways[family].Next()
	}
	n.pod = newNamespace(t, string(n.namespace)+"-pod")
	n.ip(t, "link add cni0 type bridge\nlink add veth0 up mtu %d master cni0 type veth peer name eth0 mtu %[1]d netns %s", n.podMTU, n.pod)
	n.configure(t, "cni0", gateways)
	n.pod.configure(t, "eth0", n.podAddrs)
	n.pod.ip(t, "route add default via %s\nroute add default via %s", gateways[0], gateways[1])

	var conn *net.UDPConn
	must(t, n.pod.do(func() (err error) {
		conn, err = net.ListenUDP("udp", &net.UDPAddr{Port: echoPort})
		return err
	}))
	t.Cleanup(func() { conn.Close() })
	go func() {
		datagram := make([]byte, wireMTU)
		for size, from, err := conn.ReadFromUDPAddrPort(datagram); err == nil; size, from, err = conn.ReadFromUDPAddrPort(datagram) {
			copy(datagram, from.Addr().Unmap().String()+" ")
			_, _ = conn.WriteToUDPAddrPort(datagram[:size], from) // the sender notices a loss
		}
	}()
}

// echo sends a datagram that fills the pods' MTU, and checks the reply. If the sender is the node's
// own pod, its address must arrive unchanged.
func (n *node) echo(from namespace, to netip.Addr, timeout time.Duration) error {
	family, headers := 0, 20+8
	if to.Is6() {
		family, headers = 1, ipv6Header+8
	}
	conn, err := from.dial("udp", netip.AddrPortFrom(to, echoPort).String())
	if err != nil {
		return err
	}
	defer conn.Close()
	sent, reply := bytes.Repeat(plaintext, wireMTU)[:n.podMTU-headers], make([]byte, wireMTU)
	if _, err := conn.Write(sent); err != nil {
		return err
	}
	_ = conn.SetDeadline(time.Now().Add(timeout))
	size, err := conn.Read(reply)
	source, _, _ := strings.Cut(string(reply), " ")
	if err == nil && (size != len(sent) || from == n.pod && source != n.podAddrs[family].String()) {
		err = fmt.Errorf("sent %d bytes from %s, but %d arrived from %s", len(sent), from, size, source)
	}
	return err
}

// checkPods starts with the last node, which has a stale WireGuard session after the first has
// restarted flannel, and must renew it unprompted.
func checkPods(t *testing.T, nodes []*node, when string) {
	t.Helper()
	for i, n := range slices.Backward(nodes) {
		eventually(t, fmt.Sprintf("%s, %s and its pod reach the other node's pod", when, n.namespace), func() (err error) {
			for _, to := range nodes[1-i].podAddrs {
				err = errors.Join(err, n.echo(n.pod, to, time.Second), n.echo(n.namespace, to, time.Second))
			}
			return err
		})
	}
}

// checkPublicFirewall checks that another customer on the same subnet reaches neither the kubelet nor
// a pod of the target, while a member and the pods reach the kubelet.
func checkPublicFirewall(t *testing.T, peer, target *node) {
	customer := newNode(t, providerCustomer)
	for _, port := range []int{22, kubeletPort} {
		serve(target.listen(t, fmt.Sprint(":", port)), func(net.Conn) {})
	}
	for family, addr := range target.addrs {
		for _, c := range []struct {
			from namespace
			port uint16
			open bool
		}{
			{customer.namespace, 22, true}, {customer.namespace, kubeletPort, false},
			{peer.namespace, kubeletPort, true}, {peer.pod, kubeletPort, true}, {target.pod, kubeletPort, true},
		} {
			conn, err := c.from.dial("tcp", netip.AddrPortFrom(addr, c.port).String())
			if err == nil {
				conn.Close()
			}
			if (err == nil) != c.open {
				t.Errorf("connecting from %s to port %d of %s: got error %v, want open=%t", c.from, c.port, addr, err, c.open)
			}
		}
		customer.ip(t, "route add %s via %s", target.podAddrs[family], addr)
		if err := target.echo(customer.namespace, target.podAddrs[family], time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("sending from another customer to the pod at %s: got error %v, want a timeout", target.podAddrs[family], err)
		}
	}
}

// wire is what a node's uplink has carried.
type wire struct {
	*tap
	largest map[uint16]int // the size of the largest WireGuard packet, by port
	others  []string       // packets that are not expected
}

// watchWire expects WireGuard, neighbour discovery, and the nodes' own connections to the API server
// and the kubelet. Fragments count as unexpected.
func watchWire(t *testing.T, n namespace) *wire {
	w := &wire{largest: map[uint16]int{}}
	pods := []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd01::/48")}
	w.tap = n.tap(t, "eth0", func(frame []byte) {
		var from, to netip.Addr
		var protocol byte
		var payload []byte
		packet := frame[ethernetHeader:]
		switch binary.BigEndian.Uint16(frame[12:]) {
		case unix.ETH_P_IP:
			from, to, protocol, payload = netip.AddrFrom4([4]byte(packet[12:])), netip.AddrFrom4([4]byte(packet[16:])), packet[9], packet[packet[0]&15*4:]
			if binary.BigEndian.Uint16(packet[6:])&0x3fff != 0 {
				protocol = unix.IPPROTO_FRAGMENT
			}
		case unix.ETH_P_IPV6:
			from, to, protocol, payload = netip.AddrFrom16([16]byte(packet[8:])), netip.AddrFrom16([16]byte(packet[24:])), packet[6], packet[ipv6Header:]
		default:
			return
		}
		source, port := binary.BigEndian.Uint16(payload), binary.BigEndian.Uint16(payload[2:])
		switch {
		case bytes.Contains(packet, plaintext) || slices.ContainsFunc(pods, func(p netip.Prefix) bool { return p.Contains(from) || p.Contains(to) }):
		case protocol == unix.IPPROTO_UDP && (port == 51820 || port == 51821) && binary.LittleEndian.Uint32(payload[8:])-1 < 4: // message types 1 to 4
			w.largest[port] = max(w.largest[port], len(packet))
			return
		case to.IsMulticast(), protocol == unix.IPPROTO_ICMP, protocol == unix.IPPROTO_ICMPV6:
			return
		case protocol == unix.IPPROTO_TCP && (from.String() == apiService || to.String() == apiService || source == kubeletPort || port == kubeletPort):
			return
		}
		w.others = append(w.others, fmt.Sprintf("protocol %d from %s to %s, %d bytes", protocol, from, to, len(packet)))
	})
	return w
}
