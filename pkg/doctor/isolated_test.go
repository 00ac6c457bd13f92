package doctor

import (
	"net"
	"net/netip"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/restore"
)

func sh(script string) setup {
	return func(t *testing.T, _ *Server) {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
}

var formerIP = netip.MustParseAddr("10.9.0.7")

// listed stores the member list as the agent does.
func listed(members ...member.Record) setup {
	return func(t *testing.T, s *Server) {
		writeFile(t, *s, layout.Members, "")
		if err := (restore.Files{Root: s.Root, Write: os.WriteFile}).KeepMembers(members); err != nil {
			t.Fatal(err)
		}
	}
}

// cabled creates the interface "near" with the private address, and its other end "far".
func cabled(t *testing.T, s *Server) {
	sh("ip link add near type veth peer far; ip address add 10.9.0.1/24 dev near; ip link set far up; ip link set near up")(t, s)
	t.Cleanup(func() { sh("ip link delete near")(t, s) })
}

// tmpfs mounts a file system with these limits as etcd's data directory.
func tmpfs(options string) setup {
	return func(t *testing.T, s *Server) {
		dir := s.path(layout.EtcdData)
		must(t, os.MkdirAll(dir, 0o700))
		must(t, unix.Mount("none", dir, "tmpfs", 0, options))
		t.Cleanup(func() { must(t, unix.Unmount(dir, 0)) })
	}
}

// nameServer answers every query with NXDOMAIN.
func nameServer(t *testing.T, _ *Server) {
	c, err := net.ListenPacket("udp", "127.0.0.1:53")
	must(t, err)
	t.Cleanup(func() { c.Close() })
	go func() {
		for message := make([]byte, 1500); ; {
			n, from, err := c.ReadFrom(message)
			if err != nil {
				return
			}
			message[2], message[3] = 0x81, 0x83
			c.WriteTo(message[:n], from)
		}
	}()
}

// isolatedRows use interfaces, routes, mounts or fixed ports, so they run in their own namespaces.
func isolatedRows() []row {
	swap := file("/proc/swaps", "Filename Type Size\n/swapfile file 1024\n")
	kubelet := listening("tcp", "127.0.0.1:10248")
	endpoint := set(func(s *Server) { s.Cluster.Spec.Kubernetes.Endpoint.Address = "127.0.0.1:6443" })
	router := set(func(s *Server) {
		s.Device.Addresses = []device.Address{{Prefix: netip.PrefixFrom(ownIP, 24), Gateway: netip.MustParseAddr("10.9.0.254")}}
		s.Device.BGPNeighbors = []device.Neighbor{{Family: 4, PeerIPs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}}
	})
	return []row{
		{"swap-on", "ok", "not blocking", nil},
		{"swap-on", "ok", "not blocking", given(swap, kubelet)},
		{"swap-on", "fail swap-on", "swapoff -a", given(swap)},
		{"inodes", "ok", "more than 5 %", given(tmpfs("nr_inodes=100"))},
		{"inodes", "fail inodes", "has only 1 free inodes", given(tmpfs("nr_inodes=100"), func(t *testing.T, s *Server) {
			sh("cd "+s.path(layout.EtcdData)+"; touch $(seq 98)")(t, s)
		})},
		{"fsync", "ok", "99th percentile", given(tmpfs("size=1m"), role(member.Worker))}, // a worker passes however slow the machine is
		{"fsync", "warn fsync", "cannot measure", given(tmpfs("nr_inodes=1"))},
		{"fsync", "fail fsync", "no space left", given(tmpfs("size=4k"))},
		{"link", "ok", "lo is up", given(set(func(s *Server) { s.Node.Private = netip.MustParseAddr("127.0.0.1") }))},
		{"link", "skipped", "no node address", given(set(func(s *Server) { s.Node.Private = netip.Addr{} }))},
		{"link", "fail address-missing", "reserve 10.9.0.1", nil},
		{"link", "fail address-changed", "changed from 10.9.0.7 to 10.9.0.1", given(cabled, listed(member.Record{Name: "cp1", Address: formerIP}))},
		{"link", "ok", "near is up", given(cabled, listed(
			member.Record{Name: "cp1", Address: formerIP, Removed: true}, member.Record{Name: "cp2", Address: formerIP}, member.Record{Name: "cp1", Address: ownIP}))},
		{"link", "ok", "near is up", given(cabled, role(member.NoRole), listed(member.Record{Name: "cp1", Address: formerIP}))}, // it replaces that member
		{"link", "fail link-down", "ip link set near up", given(cabled, sh("ip link set near down"))},
		{"link", "fail link-no-carrier", "near has no carrier", given(cabled, sh("ip link set near down; ip link set far down; ip link set near up"))},
		{"default-route", "ok", "routable", given(cabled, sh("ip route add default via 10.9.0.254"))},
		{"default-route", "warn default-route", "no route to 10.96.0.0/16", nil},
		{"default-route", "fail default-route", "external clients", given(set(func(s *Server) { s.Cluster.Spec.Network.BGP.Services = cluster.ServicesBuiltin }))},
		{"dns", "ok", "is responding", given(nameServer, file("/etc/resolv.conf", "nameserver 127.0.0.3\nnameserver 127.0.0.1"))},
		{"dns", "warn dns", "no DNS server is configured", nil},
		{"dns", "warn dns", "no DNS server is responding (127.0.0.3; 127.0.0.1)", given(file("/etc/resolv.conf", "nameserver 127.0.0.3\nnameserver 127.0.0.1"))},
		{"router-routes", "ok", "all 1 routers", given(cabled, router, sh("ip route add 192.0.2.1 via 10.9.0.254"))},
		{"router-routes", "skipped", "no routers", nil},
		{"router-routes", "warn router-routes", "no route to router 192.0.2.1", given(cabled, router, sh("ip route add 192.0.2.1 via 10.9.0.253"))},
		{"mtu", "ok", "1500-byte packets reach", given(cabled)},
		{"mtu", "skipped", "no other servers", given(cabled, agentDown)},
		{"mtu", "fail mtu", "reach w1, but 9000-byte packets do not", given(cabled, sh("ip link set near mtu 9000"))}, // w1 is behind lo
		{"ports-free", "ok", "are free", given(cabled, agentDown, role(member.NoRole))},
		{"ports-free", "skipped", "before muster first runs", nil},
		{"ports-free", "fail ports-free", "port 2379", given(cabled, agentDown, role(member.NoRole), listening("tcp", "10.9.0.1:2379"))},
		{"ports-out", "ok", "reachable on 1 servers", nil},
		{"ports-out", "fail ports-out", "w1 [9760 9761 9762 10250]", given(worker(func(s *member.Status) { s.Address = netip.MustParseAddr("192.0.2.2") }))},
		{"endpoint", "ok", "is reachable", given(endpoint, listening("tcp", "127.0.0.1:6443"))},
		{"endpoint", "skipped", "no endpoint", nil},
		{"endpoint", "fail endpoint", "127.0.0.1:6443 is unreachable", given(endpoint)},
		{"kubelet", "ok", "running", given(kubelet)},
		{"kubelet", "skipped", "not a node", given(role(member.NoRole))},
		{"kubelet", "fail kubelet", "kubelet is not running", nil},
		{"controller-manager", "ok", "running", given(listening("tcp", "127.0.0.1:10257"))},
		{"controller-manager", "fail controller-manager", "another control plane will take over", nil},
		{"scheduler", "ok", "running", given(listening("tcp", "127.0.0.1:10259"))},
		{"scheduler", "skipped", "secure-port", given(set(func(s *Server) {
			s.Cluster.Spec.Kubernetes.Scheduler.ExtraArgs = []cluster.ExtraArg{{Name: "secure-port"}}
		}))},
		{"scheduler", "fail scheduler", "no other control plane", given(set(func(s *Server) { s.Cluster.Spec.Servers.ControlPlanes = 1 }))},
	}
}

func TestIsolatedChecks(t *testing.T) {
	if isolated(t, "ip link set lo mtu 1500") {
		runRows(t, isolatedRows())
	}
}
