package doctor

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func writeFile(t *testing.T, s Server, path, text string) {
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

// isolated reports whether the test is running in its own network and mount namespaces. If not, it
// runs the test again in new ones, after the script.
func isolated(t *testing.T, script string) bool {
	t.Helper()
	if os.Getenv("MUSTER_DOCTOR_NETNS") != "" {
		return true
	}
	if os.Geteuid() != 0 {
		t.Skip("needs root for network namespaces")
	}
	script = "mount -t tmpfs none /run; ip link set lo up\n" + script + "\nMUSTER_DOCTOR_NETNS=1 exec \"$@\""
	args := []string{"--net", "--mount", "sh", "-ec", script, "sh", os.Args[0], "-test.run=^" + t.Name() + "$"}
	if dir := flag.Lookup("test.gocoverdir").Value.String(); dir != "" { // so that -cover counts the child
		args = append(args, "-test.gocoverdir="+dir)
	}
	if out, err := exec.Command("unshare", args...).CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
	return false
}

// A server before its first boot, whose way to another has a smaller MTU and a packet filter.
func TestInNamespace(t *testing.T) {
	if !isolated(t, `ip netns add far
ip link add near mtu 9000 type veth peer far netns far; ip address add 10.9.0.1/24 dev near; ip link set near up
ip -n far address add 10.9.0.2/24 dev far; ip -n far link set far mtu 1500 up
ip netns exec far nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c tcp dport 9762 drop'`) {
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
		"mtu": {"fail", "9000-byte packets do not"}, "ports-out": {"fail", "10.9.0.2 [9762]"}, "ports-free": {"fail", "port 6443"}, "metadata": {"fail", "away"},
		"default-route": {"warn", "10.96.0.0/16"}, "clock": {"warn", ""}, "agent": {"warn", ""}, "kubelet": {"ok", "not checked"}, "link": {"ok", "near"},
	} {
		want(t, all[slices.IndexFunc(all, func(c member.Check) bool { return c.Name == name })], c[0], c[1])
	}
	for _, step := range []struct {
		change, state, text string
		check               func(context.Context) member.Check
	}{{"ip link set near mtu 1500", "ok", "1500-byte packets", s.mtu}, {"ip link set near down", "fail", "administratively down", s.link}, {"ip address flush near", "fail", "not assigned to any interface", s.link}} {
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
		hangs := func(_ Server, ctx context.Context) member.Check { time.Sleep(requestTimeout); return fail("", "") }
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

func TestCheckTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		hangs := check{"disk", never, func(Server, context.Context) member.Check { <-release; return ok("") }}
		got := hangs.within(t.Context(), Server{})
		want(t, got, member.CheckWarn, "check disk timed out after 5s")
		if got.Code != "check-timeout" {
			t.Errorf("got code %q, want check-timeout", got.Code)
		}
	})
}
