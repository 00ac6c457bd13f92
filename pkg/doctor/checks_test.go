package doctor

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// row is one result of one check.
type row struct {
	check  string
	result string // ok, skipped, or warn or fail followed by the code
	text   string // part of the text or the remedy
	given  []setup
}

// setup changes the server that newServer returns, or its surroundings.
type setup func(*testing.T, *Server)

func given(steps ...setup) []setup { return steps }

var (
	errBroken = errors.New("broken")
	ownIP     = netip.MustParseAddr("10.9.0.1")
)

// newServer returns a control plane with an empty disk, whose agent is in good health.
func newServer(root string) Server {
	s := Server{
		Root: root, Role: member.ControlPlane, Speaks: true,
		Device:       device.Device{Hostname: "cp1", Platform: "static", MACs: []string{"b8:59:9f:00:00:01"}},
		Hardware:     device.Hardware{MACs: []string{"b8:59:9f:00:00:01"}},
		Unit:         func(context.Context, string) (string, error) { return "dead", nil },
		Metadata:     func(context.Context) error { return nil },
		APIServer:    func(context.Context) error { return nil },
		Synchronised: func() (bool, error) { return true, nil },
		Images:       func(context.Context) ([]string, error) { return nil, nil },
	}
	s.Node.Name, s.Node.Private = "cp1", ownIP
	s.Cluster.Metadata.Name, s.Cluster.Spec.ID = "lab", "1"
	s.Cluster.Spec.Ports = cluster.Ports{Gossip: 9760, Agents: 9761, Enrolment: 9762, Directory: 9763}
	s.Cluster.Spec.Kubernetes.PodSubnets = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
	s.Cluster.Spec.Kubernetes.ServiceSubnets = []netip.Prefix{netip.MustParsePrefix("10.96.0.0/16")}
	reports(func(_, _ *member.Status, _ *Told) {})(nil, &s)
	return s
}

// reports changes what the agent reports about this server and about the worker w1.
func reports(change func(own, w1 *member.Status, t *Told)) setup {
	return func(_ *testing.T, s *Server) {
		now := time.Now()
		told := Told{Unreached: map[string][]uint16{"w1": nil}, Servers: []member.Status{
			{Member: member.Member{Inst: "1", HW: "1", Name: "cp1", Address: ownIP}, Time: now},
			{Member: member.Member{Inst: "2", HW: "2", Name: "w1", Address: netip.MustParseAddr("127.0.0.2")}, Time: now},
		}}
		own := &told.Servers[0]
		own.Health = &member.Health{Etcd: &member.EtcdStatus{Leader: true, Voters: make([]member.EtcdVoter, 3)}}
		own.Network = member.NetworkStatus{Peers: []member.PeerStatus{{State: "established"}}, Firewall: member.FirewallStatus{State: member.FirewallOn}}
		own.Snapshots.Newest = member.Snapshot{Time: now, Recipients: 1}
		change(own, &told.Servers[1], &told)
		s.Agent = func(context.Context) (Told, error) { return told, nil }
	}
}

func own(change func(*member.Status)) setup {
	return reports(func(s, _ *member.Status, _ *Told) { change(s) })
}

func worker(change func(*member.Status)) setup {
	return reports(func(_, s *member.Status, _ *Told) { change(s) })
}

func set(change func(*Server)) setup { return func(_ *testing.T, s *Server) { change(s) } }

func role(r member.Role) setup { return set(func(s *Server) { s.Role = r }) }

func agentDown(_ *testing.T, s *Server) {
	s.Agent = func(context.Context) (Told, error) { return Told{}, errBroken }
}

func unit(state string, err error) setup {
	return set(func(s *Server) { s.Unit = func(context.Context, string) (string, error) { return state, err } })
}

func file(path, text string) setup {
	return func(t *testing.T, s *Server) { writeFile(t, *s, path, text) }
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// listening answers every connection to a TCP address, or to a socket below the server's root.
func listening(network, address string) setup {
	return func(t *testing.T, s *Server) {
		at := address
		if network == "unix" {
			at = s.path(address)
			must(t, os.MkdirAll(filepath.Dir(at), 0o700))
		}
		l, err := net.Listen(network, at)
		must(t, err)
		t.Cleanup(func() { l.Close() })
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				c.Write([]byte("ok"))
				c.Close()
			}
		}()
	}
}

func certificate(name string, days int) setup {
	return func(t *testing.T, s *Server) {
		public, private, err := ed25519.GenerateKey(nil)
		must(t, err)
		template := &x509.Certificate{NotAfter: time.Now().AddDate(0, 0, days)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		must(t, err)
		writeFile(t, *s, layout.KubernetesPKI+"/"+name, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	}
}

// mountedWith lists the server's disk in mountinfo, with these file system options.
func mountedWith(options string) setup {
	return func(t *testing.T, s *Server) {
		writeFile(t, *s, layout.State+"/x", "")
		var st unix.Stat_t
		must(t, unix.Stat(s.Root, &st))
		writeFile(t, *s, "/proc/self/mountinfo", fmt.Sprintf("1 2 %d:%d / /var ro - ext4 /dev/sda1 %s", unix.Major(st.Dev), unix.Minor(st.Dev), options))
	}
}

// localRows need only files and sockets in a temporary directory.
func localRows() []row {
	const conntrack = "/proc/sys/net/netfilter/nf_conntrack_"
	noClusterFile := set(func(s *Server) { s.Cluster.Spec.ID = "" })
	noMetadata := set(func(s *Server) { s.Metadata = func(context.Context) error { return errBroken } })
	apiServer := func(err error) setup {
		return set(func(s *Server) { s.APIServer = func(context.Context) error { return err } })
	}
	missing := func(err error, images ...string) setup {
		return set(func(s *Server) { s.Images = func(context.Context) ([]string, error) { return images, err } })
	}
	resolvConf := file(layout.KubeletData+"/config.yaml", "kind: KubeletConfiguration\nresolvConf: /run/resolv.conf\n")
	coreDNSFailed := file("/var/log/pods/kube-system_coredns-5-a_1/coredns/3.log", "2026-12-26T05:09:52Z stderr F plugin/forward: no nameservers found\n")
	return []row{
		{"router-sessions", "skipped", "no BGP sessions", given(own(func(s *member.Status) { s.Network.Peers = nil }))},
		{"cluster-file", "ok", "lab", nil},
		{"cluster-file", "warn cluster-file", "not found", given(noClusterFile)},
		{"metadata", "ok", "static metadata is available", nil},
		{"metadata", "warn metadata", "cached copy", given(noMetadata)},
		{"metadata", "fail metadata", "cannot read metadata: broken", given(noMetadata, role(member.NoRole))},
		{"macs", "ok", "matches", nil},
		{"macs", "skipped", "no MAC addresses", given(set(func(s *Server) { s.Device.MACs = nil }))},
		{"macs", "fail macs", "b8:59:9f:00:00:02", given(set(func(s *Server) { s.Hardware.MACs = []string{"b8:59:9f:00:00:02"} }))},
		{"node-name", "ok", "cp1 at 10.9.0.1", nil},
		{"node-name", "skipped", "not found", given(noClusterFile)},
		{"node-name", "fail node-name", "address", given(set(func(s *Server) { s.Node.Name = "" }))}, // the metadata has none
		{"hardware-id", "ok", "", nil},
		{"hardware-id", "skipped", "not found", given(noClusterFile)},
		{"hardware-id", "fail hardware-id", "spec.identity.source", given(set(func(s *Server) { s.Hardware = device.Hardware{} }))},
		{"doubles", "ok", "no other server", nil},
		{"doubles", "skipped", "the agent is not responding", given(agentDown)},
		{"doubles", "fail doubles", "w1 at", given(worker(func(s *member.Status) { s.HW = "1" }))},
		{"doubles", "fail doubles", "cp1 at 127.0.0.2", given(worker(func(s *member.Status) { s.Name = "cp1" }))},
		{"doubles", "fail doubles", "w1 at", given(worker(func(s *member.Status) { s.Health = &member.Health{Addresses: []netip.Addr{ownIP}} }))},
		{"clock", "ok", "synchronised", nil},
		{"clock", "warn clock-not-synchronised", "NTP", given(set(func(s *Server) { s.Synchronised = func() (bool, error) { return false, nil } }))},
		{"clocks", "ok", "within 10 s", nil},
		{"clocks", "fail clock-skew", "w1 differs by 1h", given(worker(func(s *member.Status) { s.Time = s.Time.Add(time.Hour) }))},
		{"free-memory", "ok", "878 MiB", given(file("/proc/meminfo", "MemAvailable: 900000 kB"))},
		{"free-memory", "fail free-memory", "less than 100 MiB", given(file("/proc/meminfo", "MemFree: 1 kB\nMemAvailable:  90000 kB"))},
		{"writable", "ok", "writable", given(mountedWith("rw,errors=remount-ro"))},
		{"writable", "fail writable", layout.State + " is on a read-only", given(mountedWith("ro,errors=remount-ro"))},
		{"forwarding", "ok", "enabled", given(file("/proc/sys/net/ipv4/ip_forward", "1"))},
		{"forwarding", "fail forwarding", "net.ipv4.ip_forward=1", given(file("/proc/sys/net/ipv4/ip_forward", "0"))},
		{"connection-table", "ok", "999 of 2000", given(file(conntrack+"count", "999"), file(conntrack+"max", "2000"))},
		{"connection-table", "fail connection-table", "is full", given(file(conntrack+"count", "999"), file(conntrack+"max", "1000"))},
		{"router-sessions", "ok", "1 of 1", nil},
		{"router-sessions", "fail router-sessions", "MD5", given(own(func(s *member.Status) { s.Network.Peers[0] = member.PeerStatus{State: "active", Reason: "MD5"} }))},
		{"ports-in", "ok", "1 servers can reach", nil},
		{"ports-in", "skipped", "no other member", given(reports(func(_, _ *member.Status, t *Told) { t.Unreached = nil }))},
		{"ports-in", "fail ports-in", "w1 cannot reach TCP ports [9761]", given(reports(func(_, _ *member.Status, t *Told) { t.Unreached["w1"] = []uint16{9761} }))},
		{"firewall", "ok", "on", nil},
		{"firewall", "fail firewall", "no nft", given(own(func(s *member.Status) {
			s.Network.Firewall = member.FirewallStatus{State: member.FirewallFailed, Reason: "no nft"}
		}))},
		{"agent", "ok", "responding", nil},
		{"agent", "warn agent", "not been installed yet", given(agentDown, role(member.NoRole))},
		{"agent", "fail agent", "systemctl restart muster", given(agentDown)},
		{"directory", "ok", "running", given(listening("unix", layout.DirectorySock))},
		{"directory", "skipped", "not a control plane", given(role(member.Worker))},
		{"directory", "fail directory", "the directory is not running", nil},
		{"speaker", "ok", "running", given(listening("unix", layout.AnnounceSock))},
		{"speaker", "skipped", "BGP speaker", given(set(func(s *Server) { s.Speaks = false }))},
		{"speaker", "fail speaker", "systemctl restart muster-announce", nil},
		{"containerd", "ok", "running", given(listening("unix", layout.Containerd))},
		{"containerd", "ok", "running", given(unit("start", nil))},
		{"containerd", "warn containerd", "broken", given(unit("", errBroken))},
		{"containerd", "fail containerd", "containerd is crash-looping", given(unit("auto-restart", nil))},
		{"images", "ok", "present", nil},
		{"images", "ok", "present", given(role(member.Worker), missing(nil, "example.net/etcd:3"))},
		{"images", "skipped", "not installed", given(missing(errBroken))},
		{"images", "warn images", "example.net/pause:3", given(role(member.Worker), missing(nil, "example.net/pause:3"))},
		{"pod-network", "ok", "configured", given(file(layout.CNIConfDir+"/10-flannel.conflist", "{}"))},
		{"pod-network", "fail pod-network", "the pod network is not configured", nil},
		{"network-policy", "skipped", "is not set", nil},
		{"network-policy", "ok", "are enforced", given(enforcerHas(true, true, nil))},
		{"network-policy", "warn network-policy", "broken", given(enforcerHas(true, false, errBroken))},
		{"network-policy", "fail network-policy", "is not reading its queue", given(enforcerIsStuck)},
		{"network-policy", "fail network-policy", "is not running", given(enforcerHas(false, true, nil))},
		{"network-policy", "fail network-policy", "may lack the module nft_queue", given(enforcerHas(true, false, nil))},
		{"network-policy", "fail network-policy", "may have deleted it", given(enforcerHas(true, false, nil), file("/sys/module/nft_queue/refcnt", "0"))},
		{"pod-dns", "ok", "lists a nameserver", given(resolvConf, coreDNSFailed, file("/run/resolv.conf", "nameserver 10.0.0.1"))},
		{"pod-dns", "skipped", "resolvConf", nil},
		{"pod-dns", "warn pod-dns", "CoreDNS cannot start", given(resolvConf)},
		{"pod-dns", "fail pod-dns", "CoreDNS cannot start because", given(resolvConf, coreDNSFailed, file("/run/resolv.conf", "# No DNS servers known.\nsearch ."))},
		{"etcd", "ok", "3 voting members", nil},
		{"etcd", "skipped", "not a control plane", given(own(func(s *member.Status) { s.Health.Etcd = nil }))},
		{"etcd", "fail etcd", "no leader", given(own(func(s *member.Status) { s.Health.Etcd.Leader = false }))},
		{"etcd", "fail etcd", "out of space", given(own(func(s *member.Status) { s.Health.Etcd.Full = true }))},
		{"host-firewall", "skipped", "systemd", nil},
		{"host-firewall", "ok", "neither", given(hostFirewall(HostFirewall{}))},
		{"host-firewall", "ok", "ufw allows", given(hostFirewall(HostFirewall{Name: "ufw", Complete: true}))},
		{"host-firewall", "fail host-firewall", "Run COMMAND on this server.", given(hostFirewall(HostFirewall{Name: "ufw", Blocks: true}))},
		{"host-firewall", "warn host-firewall", "Your own rules", given(hostFirewall(HostFirewall{Name: "firewalld"}))},
		{"host-firewall", "warn host-firewall", "The agent adds the rules", given(hostFirewall(HostFirewall{Name: "ufw", Blocks: true}), func(_ *testing.T, s *Server) {
			s.Role, s.Cluster.Spec.Host.OpenPorts = member.NoRole, true
		})},
		{"api-server", "ok", "ready", nil},
		{"api-server", "fail api-server", "is not running " + layout.Manifests + "/kube-apiserver.yaml is missing", given(apiServer(syscall.ECONNREFUSED))},
		{"api-server", "fail api-server", "is not ready See crictl logs", given(apiServer(errBroken), file(layout.Manifests+"/kube-apiserver.yaml", ""))},
		{"certificates", "ok", "earliest expiry", given(certificate("etcd/peer.crt", 400))},
		{"certificates", "skipped", "not a node", nil},
		{"certificates", "warn certificates", "peer.crt expires on", given(certificate("apiserver.crt", 400), certificate("etcd/peer.crt", 2))},
		{"certificates", "fail certificates", "peer.crt expired on", given(certificate("etcd/peer.crt", -1))},
		{"certificates", "fail certificate-invalid", "apiserver.crt does not contain a certificate", given(file(layout.KubernetesPKI+"/apiserver.crt", ""))}, // as after a power loss
		{"certificates", "ok", "earliest expiry", given(serverTLSBootstrap, servingCertificate(400))},
		{"certificates", "skipped", "not a node", given(serverTLSBootstrap, role(member.NoRole))},
		{"certificates", "warn serving-certificate", "has no serving certificate", given(serverTLSBootstrap, certificate("apiserver.crt", 400))},
		{"certificates", "warn serving-certificate", "kubelet-server-current.pem expires on", given(serverTLSBootstrap, servingCertificate(2))},
		{"certificates", "warn serving-certificate", "kubectl describe csr", given(serverTLSBootstrap, servingCertificate(-1))},
		{"ca-certificates", "ok", "earliest expiry", given(certificate("ca.crt", 400))},
		{"ca-certificates", "fail ca-certificates", "bootstrap rotate ca", given(certificate("ca.crt", -1))},
		{"snapshot", "ok", "0s old", nil},
		{"snapshot", "warn snapshot-old", "bootstrap snapshot", given(own(func(s *member.Status) { s.Snapshots = member.SnapshotStatus{} }))},
		{"snapshot", "warn snapshot-upload-failing", "failing on w1", given(worker(func(s *member.Status) { s.Snapshots.UploadFailingSince = s.Time }))},
		{"snapshot", "warn snapshot-no-recipients", "age recipient", given(own(func(s *member.Status) { s.Snapshots.Newest.Recipients = 0 }))},
	}
}

func serverTLSBootstrap(_ *testing.T, s *Server) {
	s.Cluster.Spec.Kubernetes.Kubelet = map[string]any{"serverTLSBootstrap": true}
}

func servingCertificate(days int) setup {
	return func(t *testing.T, s *Server) {
		certificate("apiserver.crt", 400)(t, s)
		certificate("serving.crt", days)(t, s)
		writeFile(t, *s, layout.KubeletPKI+"/kubelet-server-current.pem", s.read(layout.KubernetesPKI+"/serving.crt"))
	}
}

func hostFirewall(f HostFirewall) setup {
	f.Command = "COMMAND"
	return func(_ *testing.T, s *Server) {
		s.HostFirewall = func(context.Context) (HostFirewall, error) { return f, nil }
	}
}

func runRows(t *testing.T, rows []row) {
	for _, r := range rows {
		s := newServer(t.TempDir()) // a subtest's directory would be too long for a socket path
		t.Run(r.check+" "+r.result, func(t *testing.T) {
			for _, step := range r.given {
				step(t, &s)
			}
			c := checks[slices.IndexFunc(checks, func(c check) bool { return c.name == r.check })].within(t.Context(), s)
			result, runbook := c.State, ""
			switch {
			case c.Skipped:
				result = "skipped"
			case c.Code != "":
				result, runbook = c.State+" "+string(c.Code), "docs/runbook.md#"+string(c.Code)
			}
			if c.Name != r.check || result != r.result || c.Runbook != runbook {
				t.Errorf("got %+v, want %s", c, r.result)
			}
			want(t, c, c.State, r.text)
		})
	}
}

func TestLocalChecks(t *testing.T) { runRows(t, localRows()) }

func TestEveryCheckHasRows(t *testing.T) {
	passes, fails := map[string]bool{"probes": true}, map[string]bool{"probes": true} // TestProbes has its rows
	for _, r := range slices.Concat(localRows(), isolatedRows(), linkRows(), localEndpointRows()) {
		if r.result == "ok" {
			passes[r.check] = true
		} else if r.result != "skipped" {
			fails[r.check] = true
		}
	}
	for _, c := range checks {
		if !passes[c.name] || !fails[c.name] {
			t.Errorf("check %s needs a passing and a failing row", c.name)
		}
	}
}
