package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

func lay(t *testing.T, s Server, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(s.path(path)), 0o700), os.WriteFile(s.path(path), []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func want(t *testing.T, c member.Check, state, text string) {
	t.Helper()
	if c.State != state || !strings.Contains(c.Text+" "+c.Remedy, text) || (c.Remedy == "") != (state == member.CheckOK) {
		t.Errorf("%+v, expected %s with %q", c, state, text)
	}
}

func TestFiles(t *testing.T) {
	ctx, s := t.Context(), Server{Root: t.TempDir(), Role: member.ControlPlane}
	s.Cluster.Spec.Kubernetes.PodSubnets = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
	s.Cluster.Spec.Kubernetes.ServiceSubnets = s.Cluster.Spec.Kubernetes.PodSubnets
	s.Unit = func(context.Context, string) (string, error) { return "auto-restart", nil }
	s.APIServer = func(context.Context) error { return syscall.ECONNREFUSED }
	want(t, s.podNetwork(ctx), member.CheckFail, "there is no pod network")
	want(t, s.containerd(ctx), member.CheckFail, "containerd ends again and again")
	want(t, s.apiServer(ctx), member.CheckFail, "kube-apiserver.yaml is missing")
	want(t, s.dns(ctx), member.CheckWarn, "no DNS server is set")
	want(t, s.podDNS(ctx), member.CheckOK, "not checked")
	lay(t, s, layout.KubeletData+"/config.yaml", "kind: KubeletConfiguration\nresolvConf: /run/resolv.conf\n")
	want(t, s.podDNS(ctx), member.CheckWarn, "CoreDNS cannot start")
	lay(t, s, "/var/log/pods/kube-system_coredns-5-a_1/coredns/3.log", "2026-12-26T05:09:52Z stderr F plugin/forward: no nameservers found\n")
	lay(t, s, layout.State+"/x", "")
	var st syscall.Stat_t
	if err := syscall.Stat(s.Root, &st); err != nil {
		t.Fatal(err)
	}
	mount := fmt.Sprintf("1 2 %d:%d / /var ro - ext4 /dev/sda1 ", unix.Major(st.Dev), unix.Minor(st.Dev))
	for _, c := range []struct {
		check           func(context.Context) member.Check
		path, good, bad string
	}{
		{s.writable, "/proc/self/mountinfo", mount + "rw,errors=remount-ro", mount + "ro,errors=remount-ro"},
		{s.freeMemory, "/proc/meminfo", "MemAvailable: 900000 kB", "MemFree: 1 kB\nMemAvailable:  90000 kB"},
		{s.podDNS, "/run/resolv.conf", "nameserver 10.0.0.1", "# No DNS servers known.\nsearch ."},
		{s.forwarding, "/proc/sys/net/ipv4/ip_forward", "1", "0"},
		{s.connectionTable, "/proc/sys/net/netfilter/nf_conntrack_max", "2000", "1000"},
	} {
		lay(t, s, "/proc/sys/net/netfilter/nf_conntrack_count", "999")
		lay(t, s, c.path, c.good)
		want(t, c.check(ctx), member.CheckOK, "")
		lay(t, s, c.path, c.bad)
		want(t, c.check(ctx), member.CheckFail, "")
	}
	for days, state := range map[string]string{"400": member.CheckOK, "2": member.CheckWarn} {
		out, err := exec.Command("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", os.DevNull, "-subj", "/CN=x", "-days", days).Output()
		if err != nil {
			t.Fatal(err)
		}
		lay(t, s, layout.KubernetesPKI+"/etcd/peer.crt", string(out))
		want(t, s.certificates(ctx), state, "ends on")
	}
	lay(t, s, layout.KubernetesPKI+"/apiserver.crt", "") // as after a power loss
	want(t, s.certificates(ctx), member.CheckFail, "apiserver.crt holds no certificate")
}

func TestWhatTheAgentTells(t *testing.T) {
	own := member.Status{Member: member.Member{Inst: "1", HW: "1", Name: "cp1", Address: netip.MustParseAddr("10.0.0.1")}, Time: time.Now()}
	own.Network.Peers = []member.PeerStatus{{State: "active", Reason: "MD5"}}
	other := member.Status{Member: member.Member{Inst: "2", HW: "1", Name: "w1"}, Time: own.Time.Add(time.Hour)}
	ctx, s := t.Context(), Server{Role: member.ControlPlane, Agent: func(context.Context) (Told, error) {
		return Told{Servers: []member.Status{own, other}, Unreached: map[string][]uint16{"w1": {9761}}}, nil
	}}
	s.Node.Private = own.Address
	want(t, s.doubles(ctx), member.CheckFail, "w1")
	want(t, s.clocks(ctx), member.CheckFail, "w1 differs by 1h")
	want(t, s.routerSessions(ctx), member.CheckFail, "MD5")
	want(t, s.portsIn(ctx), member.CheckFail, "w1 gets no answer from this server's ports [9761]")
	want(t, s.snapshot(ctx), member.CheckWarn, "bootstrap snapshot")
}

// A server before its first boot, whose way to another has a smaller MTU and a packet filter.
func TestInNamespace(t *testing.T) {
	if os.Getenv("MUSTER_DOCTOR_NETNS") == "" {
		if os.Geteuid() != 0 {
			t.Skip("needs root for network namespaces")
		}
		const script = `mount -t tmpfs none /run; ip netns add far; ip link set lo up
ip link add near mtu 9000 type veth peer far netns far; ip address add 10.9.0.1/24 dev near; ip link set near up
ip -n far address add 10.9.0.2/24 dev far; ip -n far link set far mtu 1500 up
ip netns exec far nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c tcp dport 9762 drop'
MUSTER_DOCTOR_NETNS=1 exec "$@"`
		if out, err := exec.Command("unshare", "--net", "--mount", "sh", "-ec", script, "sh", os.Args[0], "-test.run=^TestInNamespace$").CombinedOutput(); err != nil {
			t.Errorf("%v:\n%s", err, out)
		}
		return
	}
	away := errors.New("away")
	s := Server{
		Root: t.TempDir(), Metadata: func(context.Context) error { return away }, Synchronised: func() (bool, error) { return false, nil },
		Images: func(context.Context) ([]string, error) { return nil, away }, Agent: func(context.Context) (Told, error) { return Told{}, away },
	}
	s.Node.Private, s.Cluster.Spec.Ports = netip.MustParseAddr("10.9.0.1"), cluster.Ports{Gossip: 9760, Agents: 9761, Enrolment: 9762, Directory: 9763}
	s.Cluster.Spec.Discovery = []cluster.Discovery{{Static: []netip.Addr{s.Node.Private, netip.MustParseAddr("10.9.0.2")}}}
	s.Cluster.Spec.Kubernetes.ServiceSubnets = []netip.Prefix{netip.MustParsePrefix("10.96.0.0/16")}
	l, err := net.Listen("tcp", "10.9.0.1:6443")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	all := Run(t.Context(), s)
	for name, c := range map[string][2]string{
		"mtu": {"fail", "those of 9000 bytes do not"}, "ports-out": {"fail", "10.9.0.2 [9762]"}, "ports-free": {"fail", "port 6443"}, "metadata": {"fail", "away"},
		"default-route": {"warn", "10.96.0.0/16"}, "clock": {"warn", ""}, "agent": {"warn", ""}, "kubelet": {"ok", "not checked"}, "link": {"ok", "near"},
	} {
		want(t, all[slices.IndexFunc(all, func(c member.Check) bool { return c.Name == name })], c[0], c[1])
	}
	for _, step := range []struct {
		change, state, text string
		check               func(context.Context) member.Check
	}{{"ip link set near mtu 1500", "ok", "1500 bytes", s.mtu}, {"ip link set near down", "fail", "switched off", s.link}, {"ip address flush near", "fail", "on no link", s.link}} {
		if out, err := exec.Command("sh", "-c", step.change).CombinedOutput(); err != nil {
			t.Fatal(err, string(out))
		}
		want(t, step.check(t.Context()), step.state, step.text)
	}
}

// A person is not kept waiting, and what is on its way up is no fault.
func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, broken := checks, true
		defer func() { checks = all }()
		run := func(Server, context.Context) member.Check {
			return map[bool]member.Check{true: fail("", ""), false: ok("")}[broken]
		}
		hangs := func(_ Server, ctx context.Context) member.Check { time.Sleep(patience); return fail("", "") }
		checks = []check{{"own", often, run}, {"far", outside, run}, {"slow", often, hangs}}
		var w Watch
		began := time.Now()
		for _, step := range []struct {
			broken, starting bool
			want             string
		}{{true, true, ""}, {true, false, "own 0s, slow 0s, "}, {false, true, ""}, {true, true, "own 30s, far 30s, "}} {
			broken = step.broken
			asked, got := time.Now(), ""
			for _, c := range w.Failed(t.Context(), Server{Role: member.Worker}, Ask{Hurry: true, Person: true, Starting: step.starting}) {
				got += fmt.Sprintf("%s %s, ", c.Name, c.Since.Sub(began))
			}
			if got != step.want || time.Since(asked) > 100*time.Millisecond {
				t.Errorf("%+v: %q after %s", step, got, time.Since(asked))
			}
			time.Sleep(10*time.Second - time.Since(asked)) // virtual
		}
	})
}
