package probepod

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/netns"
)

func TestMain(m *testing.M) { netns.Main(m, nil) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

func shell(script string) error {
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return nil
}

type fakeNode struct {
	full  bool
	err   error
	asked int
}

func (*fakeNode) Name() (string, error) { return "w1", nil }

func (n *fakeNode) Full(context.Context) (bool, error) {
	n.asked++
	return n.full, n.err
}

// server is a Pod with its own files and clock.
type server struct {
	Pod
	node fakeNode
	now  time.Time
}

func newServer(t *testing.T) *server {
	// The path of a Unix socket is too short for t.TempDir.
	root, err := os.MkdirTemp("", "probe") //nolint:usetesting // see above
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(root) })
	s := &server{now: time.Unix(1e9, 0)}
	s.Root, s.Node, s.Now = root, &s.node, func() time.Time { return s.now }
	s.RunUnit = func(context.Context) error { t.Error("the unit was started"); return nil }
	must(t, os.MkdirAll(s.path(layout.Run), 0o700))
	s.setImage(t, "registry.k8s.io/pause:3.10.2")
	return s
}

func (s *server) setImage(t *testing.T, image string) {
	write(t, s.path(containerdConfig), fmt.Sprintf("version = 3\n[plugins.\"io.containerd.cri.v1.images\".pinned_images]\nsandbox = %q\n", image))
}

// start writes a bundle as containerd does.
func (s *server) start(t *testing.T, id, kind, namespace, pod, netns string) {
	write(t, s.path(bundles+"/"+id+"/config.json"), fmt.Sprintf(`{"annotations": {"io.kubernetes.cri.container-type": %q,
		"io.kubernetes.cri.sandbox-namespace": %q, "io.kubernetes.cri.sandbox-name": %q},
		"linux": {"namespaces": [{"type": "pid"}, {"type": "network", "path": %q}]}}`, kind, namespace, pod, netns))
	write(t, s.path(bundles+"/"+id+"/init.pid"), "4711")
}

// testPod is a network namespace behind the test's namespace, which is the router.
type testPod struct {
	*server
	probe.Sockets
	v4, v6 netip.Addr
	work   chan func()
}

// in runs a function in the pod's namespace.
func (p *testPod) in(do func() error) error {
	result := make(chan error)
	p.work <- func() { result <- do() }
	return <-result
}

func (p *testPod) shell(script string) error { return p.in(func() error { return shell(script) }) }

// newPod returns a pod with the addresses 10.0.N.2 and fd00:N::2. The router's interface is podN.
func newPod(t *testing.T, n int) *testPod {
	netns.Need(t)
	for _, program := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	p := &testPod{
		server: newServer(t), work: make(chan func()),
		v4: netip.MustParseAddr(fmt.Sprintf("10.0.%d.2", n)), v6: netip.MustParseAddr(fmt.Sprintf("fd00:%d::2", n)),
	}
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		for do := range p.work {
			do()
		}
	}()
	t.Cleanup(func() { close(p.work) })
	var thread int
	must(t, p.in(func() error { thread = unix.Gettid(); return unix.Unshare(unix.CLONE_NEWNET) }))
	const settings = `cd /proc/sys/net; echo 0 > ipv6/conf/default/accept_dad; echo 0 > ipv4/icmp_ratemask; echo 0 > ipv6/icmp/ratelimit
		`
	must(t, p.shell(settings))
	must(t, shell(settings+fmt.Sprintf(`echo 1 > ipv4/ip_forward; echo 1 > ipv6/conf/all/forwarding
		ip link add pod%[1]d up type veth peer name eth0 netns %[2]d
		ip address add 10.0.%[1]d.1/24 dev pod%[1]d; ip address add fd00:%[1]d::1/64 dev pod%[1]d nodad`, n, thread)))
	t.Cleanup(func() { shell(fmt.Sprintf("ip link delete pod%d", n)) })
	must(t, p.shell(fmt.Sprintf(`ip link set lo up; ip link set eth0 up
		ip address add 10.0.%[1]d.2/24 dev eth0; ip address add fd00:%[1]d::2/64 dev eth0 nodad
		ip route add default via 10.0.%[1]d.1; ip route add default via fd00:%[1]d::1`, n)))
	p.start(t, "a", "sandbox", "kube-system", "muster-probe-w1", fmt.Sprintf("/proc/self/task/%d/ns/net", thread))
	p.RunUnit = func(context.Context) error {
		return p.in(func() error {
			// Like the unit, this thread has only CAP_NET_RAW.
			header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
			var all [2]unix.CapUserData
			if err := unix.Capget(&header, &all[0]); err != nil {
				return err
			}
			few := all
			few[0].Effective, few[1].Effective = 1<<unix.CAP_NET_RAW, 0
			return errors.Join(unix.Capset(&header, &few[0]), PassSockets(p.path(layout.ProbeRequest)), unix.Capset(&header, &all[0]))
		})
	}
	p.open(t)
	return p
}

func (p *testPod) open(t *testing.T) {
	t.Helper()
	s, err := p.Open(t.Context())
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	p.Sockets = s
}

// expect sends packets, and checks that each has this reply.
func (p *testPod) expect(t *testing.T, outcome probe.Outcome, detail string, packets ...probe.Packet) {
	t.Helper()
	limit := time.Minute
	if outcome == probe.Silence {
		limit = 50 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	for i, r := range p.Probe(ctx, packets) {
		if r.Outcome != outcome || r.Detail != detail || outcome == probe.Answered && r.Took <= 0 {
			t.Errorf("%+v: got %+v, want outcome %d and detail %q", packets[i], r, outcome, detail)
		}
	}
}

// filter adds rules to a base chain of the router until the test ends.
func filter(t *testing.T, chain, rules string) {
	t.Helper()
	must(t, shell(fmt.Sprintf("nft 'table inet test { chain c { type %s priority 0; %s; }; }'", chain, rules)))
	t.Cleanup(func() { must(t, shell("nft delete table inet test")) })
}

// eachFamily runs a test with the address of a pod in each family.
func eachFamily(t *testing.T, p *testPod, test func(t *testing.T, to netip.Addr)) {
	t.Run("IPv4", func(t *testing.T) { test(t, p.v4) })
	t.Run("IPv6", func(t *testing.T) { test(t, p.v6) })
}

func echo(to netip.Addr, id uint64, size int) probe.Packet {
	return probe.Packet{Kind: probe.Echo, To: netip.AddrPortFrom(to, probe.Port), ID: id, Size: size}
}

func syn(to netip.Addr, port uint16) probe.Packet {
	return probe.Packet{Kind: probe.SYN, To: netip.AddrPortFrom(to, port)}
}

func query(to netip.Addr, name string) probe.Packet {
	return probe.Packet{Kind: probe.DNS, To: netip.AddrPortFrom(to, 53), Name: name}
}
