package e2e

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// testOnlyItsPort: at the address of a Service nothing of the server answers, not even its
// NodePort, and whoever tries is told so at once. Without that, server and router would send
// the packet to each other until it has been through 64 hands.
func testOnlyItsPort(t *testing.T, c *formation, at netip.Prefix) {
	c.t = t
	const table = "returned"
	counter := fmt.Sprintf("add table ip %[1]s; add chain ip %[1]s f { type filter hook forward priority 0; }; add rule ip %[1]s f ip daddr %[2]s counter", table, at.Addr())
	_, err := c.rig.ToR().Exec(c.ctx, "nft", counter)
	c.must(err)
	nodePort, err := strconv.Atoi(c.kubectl("get", "service", "web", "-o", "jsonpath={.spec.ports[0].nodePort}"))
	c.must(err)
	who := visitor
	for _, port := range []int{22, visit.Port + 1, 10250, nodePort} {
		who = who.Next() // the kernel answers one client a few times only, and then once in two seconds
		c.settle(who)
		dialer := net.Dialer{Timeout: 5 * time.Second, LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(who, 0))}
		began := time.Now()
		err := fabric.In(c.rig.RouterNamespace(), func() error {
			conn, err := dialer.DialContext(c.ctx, "tcp", netip.AddrPortFrom(at.Addr(), uint16(port)).String())
			if err == nil {
				err = errors.Join(errors.New("connected"), conn.Close())
			}
			return err
		})
		// An answer that comes while the call still has the socket counts with the next packet
		// only, a second later.
		if took := time.Since(began); !errors.Is(err, syscall.EHOSTUNREACH) && !errors.Is(err, syscall.ENETUNREACH) || took > 2*time.Second {
			t.Errorf("port %d of %s: %v after %s; expected unreachable within 2 s", port, at.Addr(), err, took.Round(10*time.Millisecond))
		}
	}
	out, err := c.rig.ToR().Exec(c.ctx, "nft", "list", "table", "ip", table)
	c.must(err)
	if !strings.Contains(out, "counter packets 0 ") {
		t.Errorf("servers send such packets back to the routers:\n%s", out)
	}
	_, err = c.rig.ToR().Exec(c.ctx, "nft", "delete", "table", "ip", table)
	c.must(err)
}

// testSilentServer: one that nobody hears any more, though its cable is in, is withdrawn
// when the routers' patience ends.
func testSilentServer(t *testing.T, c *formation, at netip.Prefix, stays, s *rig.Server) {
	c.t = t
	const table = "silence"
	var script strings.Builder
	fmt.Fprintf(&script, "add table ip %s;", table)
	for _, hook := range []string{"input", "forward", "output"} {
		fmt.Fprintf(&script, "add chain ip %[1]s %[2]s { type filter hook %[2]s priority 0; };", table, hook)
		if hook != "output" {
			fmt.Fprintf(&script, "add rule ip %s %s iifname v-%s drop;", table, hook, s.Name)
		}
		if hook != "input" {
			fmt.Fprintf(&script, "add rule ip %s %s oifname v-%s drop;", table, hook, s.Name)
		}
	}
	v := c.visit(at)
	defer v.Stop()
	c.awaitVisits(v, 10)
	_, err := c.rig.ToR().Exec(c.ctx, "nft", script.String())
	c.must(err)
	hear := sync.OnceValue(func() error {
		_, err := c.rig.ToR().Exec(c.ctx, "nft", "delete", "table", "ip", table)
		return err
	})
	defer hear() //nolint:errcheck // what comes next says whether the server is heard
	took := c.awaitRoute(at, 15*time.Second, s.Name+" to be withdrawn", stays)
	gone := time.Now()
	c.awaitVisits(v, 20)
	c.must(hear())
	answers := v.Stop()
	t.Logf("%s silent: route gone after %s; %s", s.Name, took.Round(10*time.Millisecond), answers)
	if took > 10*time.Second {
		t.Errorf("the route went after %s, expected the hold time of 9 s", took)
	}
	if failed := answers.After(gone).Failed(); len(failed) > 0 {
		t.Errorf("after the route had gone: %s", failed)
	}
	c.awaitRoute(at, time.Minute, s.Name+" to announce again", stays, s)
	c.awaitReady(2 * time.Minute)
}

// testKubeletMayNotAssign: the certificate by which agents follow Services gives no address.
func testKubeletMayNotAssign(t *testing.T, c *formation, s *rig.Server) {
	c.t = t
	const kubectl = "! kubectl --kubeconfig " + layout.KubeletConf + " 2>&1 "
	c.contains(c.sh(s, kubectl+`patch service web --subresource=status -p '{"status": {"loadBalancer": {"ingress": []}}}'`), "Forbidden")
	c.contains(c.sh(s, kubectl+"create --raw /apis/networking.k8s.io/v1/ipaddresses -f /dev/null"), "Forbidden")
}

// testSourceRanges: a visitor is served once loadBalancerSourceRanges has the address.
func testSourceRanges(t *testing.T, c *formation, at netip.Prefix) {
	c.t = t
	v := c.visit(at)
	defer v.Stop()
	for _, step := range []struct {
		allowed netip.Addr
		failed  int // of the last 20
	}{{visitor.Next(), 20}, {visitor, 0}} {
		c.kubectl("patch", "service", "web", "-p", fmt.Sprintf(`{"spec": {"loadBalancerSourceRanges": ["%s/32"]}}`, step.allowed))
		c.eventually(30*time.Second, fmt.Sprint("only ", step.allowed, " to be served"), func() error {
			if a := v.Answers(); len(a) < 20 || len(a[len(a)-20:].Failed()) != step.failed {
				return fmt.Errorf("%s", a)
			}
			return nil
		})
	}
}

// testRollingUpdate replaces pods that take 30 s to end, with policy Local.
func testRollingUpdate(t *testing.T, c *formation, at netip.Prefix, carriers ...*rig.Server) {
	c.t = t
	roll := func(end time.Duration) {
		c.must(visit.Web{On: "web=here", End: end}.Run(c.ctx, c.rig))
		c.awaitRoute(at, 2*time.Minute, "the new pods to be announced", carriers...)
	}
	roll(30 * time.Second)
	v := c.visit(at)
	defer v.Stop()
	c.awaitVisits(v, 10)
	roll(5 * time.Second)
	answers := v.Stop()
	if t.Log(answers); answers.Gap() > time.Second {
		t.Errorf("no answer for %s", answers.Gap())
	}
}

// testFiltered: an address that the routers do not take costs no other its route.
func testFiltered(t *testing.T, c *formation, refused, other netip.Prefix, carriers ...*rig.Server) {
	c.t = t
	c.must(c.rig.ToR().Refuse(c.ctx, refused))
	c.awaitHops(30*time.Second, "the Elastic IP", c.servers[:3]...)
	c.awaitRoute(other, 30*time.Second, "the other Service", carriers...)
	c.awaitRoute(refused, time.Second, "the filter to hold")
	v := c.visit(other)
	defer v.Stop()
	c.awaitVisits(v, 10)
	c.awaitSays(carriers[0], 30*time.Second, "announced from 4 servers") // which is all that they know
}
