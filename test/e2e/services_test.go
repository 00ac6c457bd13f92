package e2e

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// visitor is a client behind the routers, by whose address pods know him.
var visitor = netip.MustParseAddr("203.0.113.9")

// withdrawn bounds the time from when the last ready pod of a server is gone, with policy
// Local, until the routers know it: twice the budget, as these servers do other things
// besides.
const withdrawn = 6 * time.Second

// testServices looks at Services of type LoadBalancer from behind the routers. The
// servers are all that carry ordinary pods, and announce.
func testServices(t *testing.T, c *formation, carriers ...*rig.Server) {
	c.t = t
	c.must(visit.Web{}.Run(c.ctx, c.rig))
	web := c.expose(visit.Service{Name: "web"}, carriers...)
	t.Run("nothing else answers at its address", func(t *testing.T) { testOnlyItsPort(t, c, web) })
	local := c.expose(visit.Service{Name: "local", Local: true}, carriers...)
	t.Run("policy Local follows readiness", func(t *testing.T) { testFollowsReadiness(t, c, local, carriers) })
	c.t = t
	c.kubectl("delete", "service", "web", "local", "--ignore-not-found", "--wait=false")
	for _, at := range []netip.Prefix{web, local} {
		c.awaitRoute(at, withdrawn, "a deleted Service to be withdrawn")
	}
}

// expose makes a Service and waits until the routers send visitors to exactly these
// servers.
func (c *formation) expose(s visit.Service, carriers ...*rig.Server) netip.Prefix {
	c.t.Helper()
	e, err := s.Expose(c.ctx, c.rig)
	c.must(err)
	c.t.Logf("Service %s: EXTERNAL-IP %s after %s, first answer after %s, by %s", s.Name, e.Address,
		e.Assigned.Round(10*time.Millisecond), e.Answered.Round(10*time.Millisecond), e.First.Node)
	// Twice the budgets of make bench, as these servers do other things besides.
	if e.Assigned > 4*time.Second || e.Answered > 10*time.Second {
		c.t.Errorf("Service %s was served too late", s.Name)
	}
	at := netip.PrefixFrom(e.Address, e.Address.BitLen())
	c.awaitRoute(at, 10*time.Second, "all to announce Service "+s.Name, carriers...)
	return at
}

// awaitRoute waits until exactly these servers are the next hops of a prefix.
func (c *formation) awaitRoute(to netip.Prefix, limit time.Duration, what string, servers ...*rig.Server) time.Duration {
	c.t.Helper()
	began := time.Now()
	want := []netip.Addr{}
	for _, s := range servers {
		want = append(want, s.Addr)
	}
	slices.SortFunc(want, netip.Addr.Compare)
	c.eventually(limit, what, func() error {
		hops, err := c.rig.ToR().NextHops(c.ctx, to)
		if err == nil && !slices.Equal(hops, want) {
			err = fmt.Errorf("next hops of %s are %v, expected %v", to, hops, want)
		}
		return err
	})
	return time.Since(began)
}

// settle gives an address to the network behind the routers.
func (c *formation) settle(who netip.Addr) {
	c.t.Helper()
	_, err := c.rig.ToR().Exec(c.ctx, "ip", "addr", "replace", who.String()+"/32", "dev", "lo")
	c.must(err)
}

// visit has the visitor ask a Service until the returned one is stopped.
func (c *formation) visit(at netip.Prefix) *visit.Visitor {
	c.t.Helper()
	c.settle(visitor)
	return visit.Start(c.ctx, c.rig.RouterNamespace(), visitor, netip.AddrPortFrom(at.Addr(), visit.Port))
}

// awaitVisits waits until so many more requests were answered.
func (c *formation) awaitVisits(v *visit.Visitor, n int) {
	c.t.Helper()
	began := time.Now()
	c.eventually(time.Minute, "answers", func() error {
		if a := v.Answers().After(began); len(a)-len(a.Failed()) < n {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
}

// testFollowsReadiness: pods see the visitor's own address, and a server without a ready
// pod gets no visitors.
func testFollowsReadiness(t *testing.T, c *formation, at netip.Prefix, carriers []*rig.Server) {
	c.t = t
	v := c.visit(at)
	defer v.Stop()
	c.awaitVisits(v, 20)
	for _, a := range v.Answers() {
		if a.Err == nil && a.Client != visitor.String() {
			t.Fatalf("%s saw %s, not the visitor's address %s", a.Node, a.Client, visitor)
		}
	}
	s, others := carriers[len(carriers)-1], carriers[:len(carriers)-1]
	c.setReady(s, false)
	took := c.awaitRoute(at, 10*time.Second, s.Name+" without a ready pod to withdraw", others...)
	gone := time.Now()
	t.Logf("the pod of %s was unready: route gone after %s", s.Name, took.Round(10*time.Millisecond))
	if took > withdrawn {
		t.Errorf("the route went after %s, expected %s at most", took, withdrawn)
	}
	if len(others) > 0 {
		c.awaitVisits(v, 20)
	}
	c.setReady(s, true)
	c.awaitRoute(at, 30*time.Second, s.Name+" to announce again", carriers...)
	c.awaitVisits(v, 20)
	answers := v.Stop()
	t.Log(answers)
	if failed := answers.After(gone).Failed(); len(others) > 0 && len(failed) > 0 {
		t.Errorf("after the route had gone: %s", failed)
	}
}

// setReady switches the readiness of the pod on a server, and returns when Kubernetes
// knows.
func (c *formation) setReady(s *rig.Server, ready bool) {
	c.t.Helper()
	pod := strings.Fields(c.kubectl("get", "pods", "-l", "app=web", "--field-selector", "spec.nodeName="+s.Name, "-o", "jsonpath={.items[0].metadata.name} {.items[0].status.podIP}"))
	if len(pod) != 2 {
		c.t.Fatalf("the pod of %s is %q", s.Name, pod)
	}
	method := map[bool]string{true: "PUT", false: "DELETE"}[ready]
	_, err := s.Exec(c.ctx, "curl", "-sS", "--fail", "-X", method, "http://"+net.JoinHostPort(pod[1], "8081")+"/ready")
	c.must(err)
	_, err = c.rig.Kubectl(c.ctx, "wait", "--for=condition=Ready="+strconv.FormatBool(ready), "pod/"+pod[0], "--timeout=20s", "--request-timeout=0")
	c.must(err)
}

// TestServices has what goes on while servers, agents, speakers and API servers fail: on
// three control planes that carry pods, and a worker.
func TestServices(t *testing.T) {
	long(t, "testServices has the main things")
	c := form(t, shape{controlPlanes: 3, workers: 1, services: true, workloads: "all"})
	c.bootAll()
	c.awaitReady(6 * time.Minute)
	planes, worker, all := c.servers[:3], c.servers[3], c.servers
	t.Run("control planes carry pods", func(t *testing.T) { testCarry(t, c, planes) })
	t.Run("as visitors see them", func(t *testing.T) { testServices(t, c, all...) })

	c.t = t
	c.kubectl("label", "node", planes[2].Name, worker.Name, "web=here")
	c.must(visit.Web{On: "web=here", End: 5 * time.Second}.Run(c.ctx, c.rig))
	web := c.expose(visit.Service{Name: "web"}, all...)
	local := c.expose(visit.Service{Name: "local", Local: true}, planes[2], worker)
	t.Run("a pod is deleted", func(t *testing.T) { testPodDeleted(t, c, local, planes[2], worker) })
	t.Run("a kubelet cannot take an address", func(t *testing.T) { testKubeletMayNotAssign(t, c, worker) })
	t.Run("source ranges", func(t *testing.T) { testSourceRanges(t, c, web) })
	t.Run("agents and kube-proxy start again", func(t *testing.T) { testNoUpdates(t, c) })
	t.Run("a speaker is killed", func(t *testing.T) { testSpeakerKilled(t, c, web, worker) })
	t.Run("an API server is killed", func(t *testing.T) { testServicesWithoutAPI(t, c, web, planes[:1], 5*time.Second) })
	t.Run("all API servers are off", func(t *testing.T) { testServicesWithoutAPI(t, c, web, planes, time.Minute) })
	t.Run("a server falls silent", func(t *testing.T) { testSilentServer(t, c, local, planes[2], worker) })
	t.Run("a worker reboots", func(t *testing.T) { testWorkerReboots(t, c, local, planes[2], worker) })
	t.Run("a label takes a server out", func(t *testing.T) { testExcluded(t, c, web, worker) })
	t.Run("a rolling update", func(t *testing.T) { testRollingUpdate(t, c, local, planes[2], worker) })
	t.Run("the routers filter an address", func(t *testing.T) { testFiltered(t, c, web, local, planes[2], worker) })
	t.Run("a worker leaves", func(t *testing.T) { testWorkerLeaves(t, c, local, planes[2], worker) })
}

// testCarry: ordinary pods run on these control planes, and load balancers count them.
func testCarry(t *testing.T, c *formation, planes []*rig.Server) {
	c.t = t
	for _, s := range planes {
		c.eventually(30*time.Second, s.Name+" to have neither taint nor label", func() error {
			marks, err := c.rig.Kubectl(c.ctx, "get", "node", s.Name, "-o", "jsonpath={.spec.taints} {.metadata.labels}")
			if err == nil && (strings.Contains(marks, "NoSchedule") || strings.Contains(marks, "exclude-from-external-load-balancers")) {
				err = fmt.Errorf("its taints and labels are %s", marks)
			}
			return err
		})
	}
}

// testPodDeleted: a pod ends while it goes on answering, and its server gets no new
// visitors meanwhile. The next pod brings them back.
func testPodDeleted(t *testing.T, c *formation, at netip.Prefix, stays, loses *rig.Server) {
	c.t = t
	v := c.visit(at)
	defer v.Stop()
	c.awaitVisits(v, 10)
	c.kubectl("delete", "pod", "-l", "app=web", "--field-selector", "spec.nodeName="+loses.Name, "--wait=false")
	took := c.awaitRoute(at, 10*time.Second, loses.Name+" to withdraw", stays)
	if took > withdrawn {
		t.Errorf("the route went after %s, expected %s at most", took, withdrawn)
	}
	c.awaitRoute(at, time.Minute, "the next pod to be announced", stays, loses)
	c.awaitVisits(v, 10)
	answers := v.Stop()
	t.Logf("pod deleted: route gone after %s; %s", took.Round(10*time.Millisecond), answers)
	if failed := answers.Failed(); len(failed) > 0 {
		t.Errorf("%d requests failed, though the pod answered until the route had gone", len(failed))
	}
}

// testNoUpdates: no route moves when agents and kube-proxies start anew.
func testNoUpdates(t *testing.T, c *formation) {
	c.t = t
	before, err := c.rig.ToR().Sessions(c.ctx)
	c.must(err)
	if len(before) != 2*len(c.servers) {
		t.Errorf("%d servers have the sessions %q", len(c.servers), before)
	}
	c.each(func(ctx context.Context, s *rig.Server) error {
		_, err := s.Exec(ctx, "systemctl", "kill", "--kill-whom=main", "-s", "KILL", "muster.service")
		return err
	})
	c.kubectl("-n", "kube-system", "rollout", "restart", "daemonset/kube-proxy")
	_, err = c.rig.Kubectl(c.ctx, "-n", "kube-system", "rollout", "status", "daemonset/kube-proxy", "--timeout=2m", "--request-timeout=0")
	c.must(err)
	c.awaitReady(time.Minute)
	after, err := c.rig.ToR().Sessions(c.ctx)
	c.must(err)
	if !slices.Equal(before, after) {
		t.Errorf("the routers were told something: sessions were\n%s\nand are\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
}

// testSpeakerKilled: all routes of its server go at once, and are back within 3 s.
func testSpeakerKilled(t *testing.T, c *formation, at netip.Prefix, s *rig.Server) {
	c.t = t
	v := c.visit(at)
	defer v.Stop()
	c.awaitVisits(v, 10)
	sessions := func() []string {
		all, err := c.rig.ToR().Sessions(c.ctx)
		c.must(err)
		return slices.DeleteFunc(all, func(one string) bool { return !strings.Contains(one, " "+s.Addr.String()+" ") })
	}
	before := sessions()
	_, err := s.Exec(c.ctx, "systemctl", "kill", "--kill-whom=main", "-s", "KILL", "muster-announce.service")
	c.must(err)
	killed := time.Now()
	c.eventually(20*time.Second, "new sessions of "+s.Name, func() error {
		now := sessions()
		if len(now) != len(before) || slices.ContainsFunc(now, func(one string) bool { return slices.Contains(before, one) }) {
			return fmt.Errorf("they are %q and were %q", now, before)
		}
		return nil
	})
	c.awaitRoute(at, 5*time.Second, s.Name+" to announce again", c.servers...)
	took := time.Since(killed)
	c.awaitVisits(v, 10)
	answers := v.Stop()
	t.Logf("speaker killed: routes back after %s; %s", took.Round(10*time.Millisecond), answers)
	if took > 3*time.Second {
		t.Errorf("the routes were back after %s, expected 3 s at most", took)
	}
	if gap := answers.Gap(); gap > time.Second {
		t.Errorf("no answer for %s", gap)
	}
}

// testServicesWithoutAPI: the API servers of some control planes are off for a while. They
// lose the Elastic IP, and go on serving Services.
func testServicesWithoutAPI(t *testing.T, c *formation, at netip.Prefix, off []*rig.Server, while time.Duration) {
	c.t = t
	v := c.visit(at)
	defer v.Stop()
	c.awaitVisits(v, 10)
	const manifest, aside = "/etc/kubernetes/manifests/kube-apiserver.yaml", "/etc/kubernetes/kube-apiserver.yaml"
	for _, s := range off {
		_, err := s.Exec(c.ctx, "sh", "-c", "mv "+manifest+" "+aside+" && pkill -KILL -x kube-apiserver")
		c.must(err)
	}
	planes := c.servers[:3]
	c.awaitHops(15*time.Second, "the Elastic IP to be withdrawn", planes[len(off):]...)
	for end := time.Now().Add(while); time.Now().Before(end); c.pause(200 * time.Millisecond) {
		hops, err := c.rig.ToR().NextHops(c.ctx, at)
		c.must(err)
		if len(hops) != len(c.servers) {
			t.Fatalf("next hops of the Service are %v, without the API of %d servers", hops, len(off))
		}
	}
	for _, s := range off {
		_, err := s.Exec(c.ctx, "mv", aside, manifest)
		c.must(err)
	}
	c.awaitHops(3*time.Minute, "the Elastic IP to come back", planes...)
	answers := v.Stop()
	t.Logf("%d API servers off: %s", len(off), answers)
	if failed := answers.Failed(); len(failed) > 0 {
		t.Errorf("%d requests to a Service failed", len(failed))
	}
	c.awaitReady(2 * time.Minute)
}

// testWorkerReboots: it withdraws before its pods end, and announces once they are ready.
func testWorkerReboots(t *testing.T, c *formation, at netip.Prefix, stays, reboots *rig.Server) {
	c.t = t
	v := c.visit(at)
	defer v.Stop()
	c.awaitVisits(v, 10)
	c.must(reboots.Reboot(c.ctx))
	c.awaitReady(4 * time.Minute)
	c.awaitRoute(at, time.Minute, reboots.Name+" to announce again", stays, reboots)
	c.awaitVisits(v, 20)
	answers := v.Stop()
	t.Logf("%s rebooted: %s", reboots.Name, answers)
	if failed := answers.Failed(); len(failed) > 0 {
		t.Errorf("%d requests failed", len(failed))
	}
}

// testExcluded: whether the label counts is a matter of its value.
func testExcluded(t *testing.T, c *formation, at netip.Prefix, s *rig.Server) {
	c.t = t
	others := c.others(s)
	const label = "node.kubernetes.io/exclude-from-external-load-balancers"
	for _, step := range []struct {
		set  string
		want []*rig.Server
	}{{label + "=", others}, {label + "=false", c.servers}, {label + "=true", others}, {label + "-", c.servers}} {
		c.kubectl("label", "--overwrite", "node", s.Name, step.set)
		c.awaitRoute(at, time.Minute, "what "+step.set+" on "+s.Name+" asks for", step.want...)
	}
}

// testWorkerLeaves: a cordoned and drained worker goes on taking visitors, until it leaves.
// With policy Cluster others would send some to its pod of a DaemonSet, which ends with it.
func testWorkerLeaves(t *testing.T, c *formation, at netip.Prefix, stays, s *rig.Server) {
	c.t = t
	v := c.visit(at)
	defer v.Stop()
	_, err := c.rig.Kubectl(c.ctx, "drain", s.Name, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=2m", "--request-timeout=0")
	c.must(err)
	c.awaitVisits(v, 20)
	c.awaitRoute(at, time.Second, "a drained server to stay", stays, s)
	out, err := s.Exec(c.ctx, "bootstrap", "leave", "--yes")
	if err != nil {
		t.Fatalf("bootstrap leave: %v\n%s", err, out)
	}
	c.gone(s)
	c.awaitRoute(at, withdrawn, "a server that left to be withdrawn", stays)
	c.awaitVisits(v, 20)
	answers := v.Stop()
	t.Logf("%s left: %s", s.Name, answers)
	if failed := answers.Failed(); len(failed) > 0 {
		t.Errorf("%d requests failed", len(failed))
	}
}
