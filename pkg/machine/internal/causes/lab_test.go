package causes

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/netns"
)

func TestMain(m *testing.M) { netns.Main(m, nil) }

// namespace is a thread in a network namespace of its own.
type namespace struct {
	work chan func()
	tid  int
}

func newNamespace(t *testing.T) *namespace {
	n := &namespace{work: make(chan func())}
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		for f := range n.work {
			f()
		}
	}()
	t.Cleanup(func() { close(n.work) })
	var err error
	n.do(func() { n.tid, err = unix.Gettid(), unix.Unshare(unix.CLONE_NEWNET) })
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func (n *namespace) do(f func()) {
	done := make(chan struct{})
	n.work <- func() { defer close(done); f() }
	<-done
}

func (n *namespace) sh(t *testing.T, script string) {
	t.Helper()
	var out []byte
	var err error
	n.do(func() {
		cmd := exec.Command("sh", "-e")
		cmd.Stdin = strings.NewReader(script)
		out, err = cmd.CombinedOutput()
	})
	if err != nil {
		t.Fatalf("%.500s: %v\n%s", script, err, out)
	}
}

// serve answers UDP and TCP at addresses.
func (n *namespace) serve(t *testing.T, addresses ...string) {
	n.do(func() {
		for _, a := range addresses {
			udp, err := net.ListenPacket("udp", a)
			if err != nil {
				t.Error(err)
				return
			}
			tcp, _ := net.Listen("tcp", a)
			t.Cleanup(func() { udp.Close(); tcp.Close() })
			go func() {
				for b := make([]byte, 2000); ; {
					size, from, err := udp.ReadFrom(b)
					if err != nil {
						return
					}
					udp.WriteTo(b[:size], from)
				}
			}()
		}
	})
}

// reaches sends a real probe. size 0 selects TCP.
func (n *namespace) reaches(to string, size int, wait time.Duration) (ok bool) {
	n.do(func() {
		c, err := net.DialTimeout(map[bool]string{true: "tcp", false: "udp"}[size == 0], to, wait)
		if err != nil {
			return
		}
		defer c.Close()
		if size > 0 {
			c.SetDeadline(time.Now().Add(wait))
			c.Write(make([]byte, size))
			_, err = c.Read(make([]byte, size))
		}
		ok = err == nil
	})
	return ok
}

// lab is the server w1 with a pod, and its peer w2, connected as by flannel and kube-proxy.
type lab struct {
	server, pod, peer *namespace
	inspector         *Inspector
	traffic           probe.Traffic
}

const startFlannel = `
ip link show flannel.1 >/dev/null 2>&1 || ip link add flannel.1 address 02:00:00:00:00:01 mtu 1450 type vxlan id 1 local 10.0.0.1 dev eth0 dstport 8472 nolearning
ip address replace 172.16.1.0/32 dev flannel.1
ip link set flannel.1 up
ip neighbour replace 172.16.2.0 lladdr 02:00:00:00:00:02 dev flannel.1
bridge fdb replace 02:00:00:00:00:02 dev flannel.1 dst 10.0.0.2
ip route replace 172.16.2.0/24 via 172.16.2.0 dev flannel.1 onlink
nft 'add table ip flannel-ipv4; add chain ip flannel-ipv4 postrtg { type nat hook postrouting priority srcnat; }; add rule ip flannel-ipv4 postrtg ip saddr 172.16.0.0/12 ip daddr != 172.16.0.0/12 masquerade'
`

const startKubeProxy = `nft -f - <<EOF
table ip kube-proxy
delete table ip kube-proxy
table ip kube-proxy {
	set cluster-ips { type ipv4_addr; elements = { 192.168.0.1, 192.168.0.10 }; }
	chain reject-chain { reject; }
	map no-endpoint-services { type ipv4_addr . inet_proto . inet_service : verdict; }
	chain dns { meta l4proto udp dnat ip addr . port to numgen random mod 1 map { 0 : 172.16.2.5 . 53 }; }
	chain endpoint { meta l4proto tcp dnat to 10.0.0.2:6443; }
	chain api { numgen random mod 2 vmap { 0 : goto endpoint, 1 : goto endpoint }; }
	map service-ips { type ipv4_addr . inet_proto . inet_service : verdict; elements = { 192.168.0.10 . udp . 53 : goto dns, 192.168.0.1 . tcp . 443 : goto api }; }
	chain nat-prerouting { type nat hook prerouting priority dstnat; ip daddr . meta l4proto . th dport vmap @service-ips; }
	chain filter-forward { type filter hook forward priority -110
		ct state new ip daddr . meta l4proto . th dport vmap @no-endpoint-services
		ct state new ip daddr @cluster-ips reject
		ct state new ip daddr 192.168.0.0/16 drop
	}
}
EOF
`

func testSpec() cluster.Spec {
	var spec cluster.Spec
	spec.Network.PodNetwork = cluster.PodNetworkFlannel
	spec.Kubernetes.PodSubnets = []netip.Prefix{netip.MustParsePrefix("172.16.0.0/12")}
	spec.Kubernetes.ServiceSubnets = []netip.Prefix{netip.MustParsePrefix("192.168.0.0/16")}
	return spec
}

func newLab(t *testing.T) *lab {
	netns.Need(t)
	for _, program := range []string{"nft", "iptables-nft", "iptables-legacy", "tc", "bridge", "sysctl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program + " is not installed")
		}
	}
	l := &lab{server: newNamespace(t), pod: newNamespace(t), peer: newNamespace(t), inspector: New(testSpec(), "w1")}
	l.inspector.limit = time.Minute
	l.server.sh(t, fmt.Sprintf(`sysctl -w net.ipv4.ip_forward=1
ip -batch - <<EOF
link set lo up
link add eth0 type veth peer name eth0 netns %d
address add 10.0.0.1/24 dev eth0
link set eth0 up
route add default via 10.0.0.254
link add cni0 address 02:00:00:00:01:01 mtu 1450 up type bridge
address add 172.16.1.1/24 dev cni0
link add veth0123abcd mtu 1450 master cni0 up type veth peer name eth0 mtu 1450 netns %d
EOF`, l.peer.tid, l.pod.tid)+startFlannel+startKubeProxy)
	l.pod.sh(t, `ip -batch - <<EOF
address add 172.16.1.5/24 dev eth0
link set eth0 up
route add default via 172.16.1.1
EOF`)
	l.peer.sh(t, `ip -batch - <<EOF
link set lo up
address add 10.0.0.2/24 dev eth0
link set eth0 up
link add flannel.1 address 02:00:00:00:00:02 mtu 1450 up type vxlan id 1 local 10.0.0.2 dev eth0 dstport 8472 nolearning
address add 172.16.2.5/32 dev lo
neighbour add 172.16.1.0 lladdr 02:00:00:00:00:01 dev flannel.1
route add 172.16.1.0/24 via 172.16.1.0 dev flannel.1 onlink src 172.16.2.5
EOF
bridge fdb add 02:00:00:00:00:01 dev flannel.1 dst 10.0.0.1`)
	l.server.serve(t, "10.0.0.1:10250")
	l.pod.serve(t, "172.16.1.5:9766")
	l.peer.serve(t, "172.16.2.5:9766", "172.16.2.5:53", "10.0.0.2:6443")
	l.traffic = probe.Traffic{
		Pod: []netip.Addr{netip.MustParseAddr("172.16.1.5")}, MTU: 1450,
		Peers:    []probe.Peer{{Name: "w2", Node: netip.MustParseAddr("10.0.0.2"), Pod: netip.MustParseAddr("172.16.2.5")}},
		Services: []netip.AddrPort{netip.MustParseAddrPort("192.168.0.10:53"), netip.MustParseAddrPort("192.168.0.1:443")},
	}
	l.wantTraffic(t)
	return l
}

// failing returns the first real probe that gets no answer.
func (l *lab) failing(wait time.Duration) string {
	for _, p := range []struct {
		from *namespace
		to   string
		size int
	}{
		{l.pod, "172.16.2.5:9766", 20}, {l.pod, "172.16.2.5:9766", 1422}, {l.pod, "172.16.2.5:9766", 0}, {l.peer, "172.16.1.5:9766", 20},
		{l.pod, "192.168.0.10:53", 20}, {l.pod, "192.168.0.1:443", 0}, {l.peer, "10.0.0.1:10250", 0},
	} {
		if !p.from.reaches(p.to, p.size, wait) {
			return fmt.Sprintf("%s, size %d", p.to, p.size)
		}
	}
	return ""
}

// wantTraffic retries, because the kernel activates links asynchronously.
func (l *lab) wantTraffic(t *testing.T) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; {
		failing := l.failing(time.Second)
		if failing == "" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("no answer from %s", failing)
		}
	}
}

// inspect has only the agent's capability. It omits the suspicion that every VXLAN device raises.
func (l *lab) inspect(t *testing.T) (findings []member.Finding) {
	l.server.do(func() {
		header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
		var all [2]unix.CapUserData
		unix.Capget(&header, &all[0])
		few := all
		few[0].Effective, few[1].Effective = 1<<unix.CAP_NET_ADMIN, 0
		if err := unix.Capset(&header, &few[0]); err != nil {
			t.Error(err)
		}
		defer unix.Capset(&header, &all[0])
		findings = l.inspector.Inspect(t.Context(), l.traffic)
	})
	if n := len(findings) - 1; n >= 0 && findings[n].Code == codeOffload && findings[n].Only == member.OnlyUDP {
		return findings[:n]
	}
	return findings
}
