// Package e2e forms real clusters: servers with systemd, cloud-init, containerd
// and kubeadm boot with rendered user-data, and the tests look at them from
// outside. make e2e runs it (MUSTER_E2E=1, root).
package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/metadata"
)

// TestThreeControlPlanesTwoWorkers is the main job, and what must hold after it. The
// servers have public addresses, so that the firewall is on, and the door is closed.
func TestThreeControlPlanesTwoWorkers(t *testing.T) {
	c := form(t, shape{controlPlanes: 3, workers: 2, discovery: 5, public: true, closed: true, metrics: metricsAt, services: true, kubernetes: []string{"encryptSecrets: true", markWorkers}})
	if !t.Run("two of five come late", func(t *testing.T) { testLate(t, c) }) {
		return
	}
	t.Run("a dead API server is withdrawn, and a control plane joins beside it", func(t *testing.T) { testBesideDead(t, c) })
	t.Run("nodes through the Elastic IP", func(t *testing.T) { testNodes(t, c) })
	t.Run("etcd has three members", func(t *testing.T) { testEtcd(t, c, 3) })
	t.Run("Secrets are encrypted", func(t *testing.T) { testEncryption(t, c, c.servers[:3]) })
	t.Run("workers have their labels and taints", func(t *testing.T) { testMarks(t, c, c.servers[3:]) })
	t.Run("three next hops at both routers", func(t *testing.T) { testNextHops(t, c, 3) })
	t.Run("connections go to all control planes", func(t *testing.T) { testSpread(t, c) })
	t.Run("lo and routes as planned", func(t *testing.T) { testNetwork(t, c) })
	t.Run("one server ran kubeadm init", func(t *testing.T) { testOneInit(t, c) })
	t.Run("kubeadm-init by hand is refused", func(t *testing.T) { testInitRefused(t, c) })
	t.Run("no secret is shown", func(t *testing.T) { testSecrets(t, c) })
	t.Run("status from a worker", func(t *testing.T) { testStatus(t, c) })
	t.Run("firewall", func(t *testing.T) { testFirewall(t, c) })
	t.Run("Services answer from the workers", func(t *testing.T) { testServices(t, c, c.servers[3:]...) })
	t.Run("doctor, timeline, report, support and metrics", func(t *testing.T) { testLooks(t, c) })
	t.Run("an agent's restart moves no route", func(t *testing.T) { testAgentRestart(t, c) })
	t.Run("deleted nodes come back", func(t *testing.T) { testDeletedNodes(t, c) })
	t.Run("net reset and back", func(t *testing.T) { testNetReset(t, c) })
	t.Run("control planes off one after the other", func(t *testing.T) { testOneAfterTheOther(t, c) })
	t.Run("all off and on again", func(t *testing.T) { testAllOffAndOn(t, c) })
	t.Run("the firewall off", func(t *testing.T) { testFirewallOff(t, c) })
	t.Run("two control planes are lost, and etcd is restored", func(t *testing.T) { testSurvivor(t, c) })
}

// TestOneServer is the smallest cluster, with all that needs one server and no more: its
// metadata come late, it fetches its agent, applies add-ons, carries the pods of a Service,
// is upgraded, and another server joins it with the former version.
func TestOneServer(t *testing.T) {
	next := nextKubernetes(t, images.NextPatch)
	s := shape{controlPlanes: 1, fetch: true, addons: addOns(false), services: true, workloads: "all"}
	c := form(t, s)
	o := c.operator()
	if !t.Run("its metadata come late", func(t *testing.T) { testMetadataComesLate(t, c) }) {
		return
	}
	t.Run("it is a cluster", func(t *testing.T) { testFormed(t, c, s) })
	t.Run("it carries pods", func(t *testing.T) { testCarry(t, c, c.servers) })
	t.Run("Services answer", func(t *testing.T) { testServices(t, c, c.servers...) })
	t.Run("Kubernetes is upgraded", func(t *testing.T) { testPatchUpgrade(t, o, next) })
	t.Run("a server is added later", func(t *testing.T) {
		testServerAddedLater(t, c)
		c.contains(c.sh(c.servers[1], "test ! -e "+layout.KubernetesUpgrade+"; kubelet --version"), next.Version)
	})
}

func TestOtherShapes(t *testing.T) {
	for _, s := range []shape{{controlPlanes: 1, workers: 1, stack: rig.DualStack, podNetwork: cluster.PodNetworkFlannel, services: true}, {controlPlanes: 3, addons: addOns(false)}} {
		t.Run(s.String(), func(t *testing.T) {
			if s.controlPlanes > 1 {
				long(t, "the others have its parts, 160 s")
			}
			c := form(t, s)
			c.bootAll()
			testFormed(t, c, s)
		})
	}
}

// testFormed looks at a cluster of that shape once it stands.
func testFormed(t *testing.T, c *formation, s shape) {
	c.t = t
	c.awaitReady(6 * time.Minute)
	if s.addons != "" {
		testAddons(t, c)
	}
	testNodes(t, c)
	if len(c.servers) > 1 { // the first one needs no token
		testTokens(t, c)
	}
	testEtcd(t, c, s.controlPlanes)
	testNextHops(t, c, s.controlPlanes)
	testOneInit(t, c)
	testListeners(t, c)
	if s.stack != rig.IPv4 {
		testFamilies(t, c, s)
	}
	if s.podNetwork != "" {
		testPodNetwork(t, c)
	}
	if s.services && s.stack != rig.IPv4 {
		c.servesEachFamily()
	}
}

// long skips what make e2e leaves out, and says why it can.
func long(t *testing.T, why string) {
	t.Helper()
	if os.Getenv("MUSTER_E2E") != "all" {
		t.Skip(why + ": make e2e ALL=1 runs this")
	}
}

// testMetadataComesLate: a metadata document without bgp_neighbors is not taken. The server
// says what is missing, asks again, and goes on when it is there.
func testMetadataComesLate(t *testing.T, c *formation) {
	c.t = t
	s := c.servers[0]
	c.must(s.FailMetadata(metadata.Fault{Kind: metadata.NoBGP}))
	c.bootAll()
	c.eventually(time.Minute, "status to say what the metadata lacks", func() error {
		list, err := readStatus(c.ctx, s)
		if err != nil {
			return err
		}
		if got := list[0]; got.Phase != "metadata" || !strings.Contains(got.Problem, "bgp_neighbors") {
			return fmt.Errorf("phase %s, problem %q", got.Phase, got.Problem)
		}
		return nil
	})
	c.must(s.FailMetadata(metadata.Fault{}))
}

// A leader that is powered off during kubeadm init, while the others wait for it, and
// on again, ends in the same cluster: it goes on when enough of them confirm its GO.
// TestCrash has the points on the way in, where one server forms alone, and HolderOff of
// test/faults the others that wait.
func TestPowerLossWhileForming(t *testing.T) {
	long(t, "TestCrash and the light servers' HolderOff have its parts")
	c := form(t, shape{controlPlanes: 3})
	c.bootAll()
	s := c.awaitPhase("initialising", "control-plane", 3*time.Minute)
	t.Logf("power loss at %s, which leads", s.Name)
	c.must(s.PowerLoss(c.ctx))
	c.must(s.Boot(c.ctx))
	c.awaitReady(8 * time.Minute)
	testNodes(t, c)
	testEtcd(t, c, 3)
	testOneInit(t, c)
}

func testNodes(t *testing.T, c *formation) {
	c.t = t
	var want []string
	for _, s := range c.servers {
		want = append(want, fmt.Sprintf("%s control-plane=%v ready=true %s", s.Name, strings.HasPrefix(s.Name, "cp"), addressesOf(s)))
	}
	slices.Sort(want)
	// Ready is what the agents saw; a node that just joined may lack its label for
	// a moment.
	c.eventually(time.Minute, "all nodes through the Elastic IP", func() error {
		nodes, err := c.rig.Nodes(c.ctx)
		if err != nil {
			return err
		}
		var got []string
		for _, n := range nodes {
			got = append(got, fmt.Sprintf("%s control-plane=%v ready=%v %s", n.Name, n.ControlPlane, n.Ready, strings.Join(n.InternalIPs, ",")))
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %q, expected %q", got, want)
		}
		return nil
	})
}

func testEtcd(t *testing.T, c *formation, want int) {
	var list struct {
		Members []struct {
			Name      string
			IsLearner bool
		}
	}
	askEtcd(t, c, c.servers[0], &list, "cluster/member/list", "{}")
	for _, m := range list.Members {
		if m.IsLearner {
			t.Errorf("etcd member %s is a learner", m.Name)
		}
	}
	if len(list.Members) != want {
		t.Errorf("etcd has %d members, expected %d: %v", len(list.Members), want, list.Members)
	}
}

// testOneInit counts by the journals of kubeadm itself, over all boots.
func testOneInit(t *testing.T, c *formation) {
	var ran []string
	for _, s := range c.servers {
		journal, err := s.Journal(c.ctx, "kubeadm-init.service")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(journal, "Using Kubernetes version") {
			ran = append(ran, s.Name)
		}
	}
	if len(ran) != 1 {
		t.Errorf("kubeadm init ran on %v, expected exactly one server", ran)
	}
}

func testInitRefused(t *testing.T, c *formation) {
	c.t = t
	for _, s := range c.servers {
		if c.status(s).Decree.Leader != c.status(s).Inst {
			c.refusesInit(s, "running kubeadm init again would create a second cluster")
		}
	}
}

// refusesInit starts kubeadm init by hand, which fails with a sentence.
func (c *formation) refusesInit(s *rig.Server, sentence string) {
	c.t.Helper()
	c.gains(s, layout.UnitKubeadmInit, []string{"status=78", sentence}, func() {
		if _, err := s.Exec(c.ctx, "systemctl", "start", layout.UnitKubeadmInit); err == nil {
			c.t.Errorf("%s: systemctl start %s succeeded", s.Name, layout.UnitKubeadmInit)
		}
	})
	_, err := s.Exec(c.ctx, "systemctl", "reset-failed", layout.UnitKubeadmInit)
	c.must(err)
}

// gains does something and waits until the journal of a unit has each text once
// more. What a unit says and what systemd says of it come there on two ways, in
// any order.
func (c *formation) gains(s *rig.Server, unit string, texts []string, do func()) {
	c.t.Helper()
	before, err := s.Journal(c.ctx, unit)
	c.must(err)
	do()
	c.eventually(10*time.Second, "the journal of "+unit+" on "+s.Name, func() error {
		journal, err := s.Journal(c.ctx, unit)
		if err != nil {
			return err
		}
		for _, text := range texts {
			if strings.Count(journal, text) <= strings.Count(before, text) {
				return fmt.Errorf("expected another %q:\n%s", text, journal)
			}
		}
		return nil
	})
}

// testSecrets looks for the cluster's secret, the routers' password and keys where
// they must not be: journals, command lines, environments, status.
func testSecrets(t *testing.T, c *formation) {
	c.t = t
	secret, err := os.ReadFile(filepath.Join(c.rig.Dir(), "cluster.secret"))
	c.must(err)
	secrets := map[string]string{"the cluster's secret": strings.TrimSpace(string(secret)), "a private key": "PRIVATE KEY"}
	for _, s := range c.servers {
		for where, script := range map[string]string{
			"journal": "journalctl --no-pager -o cat", "command lines": "cat /proc/[0-9]*/cmdline | tr '\\0' ' '",
			"environments": "cat /proc/[0-9]*/environ | tr '\\0' ' '", "status": "bootstrap status -o json",
		} {
			out, err := s.Exec(c.ctx, "sh", "-c", script+" 2>/dev/null || true")
			c.must(err)
			if len(out) == 0 {
				t.Errorf("%s: %s is empty: nothing was looked at", s.Name, where)
			}
			for what, value := range secrets {
				if strings.Contains(out, value) {
					t.Errorf("%s: %s is in %s", s.Name, what, where)
				}
			}
			if token := bootstrapToken.FindString(out); token != "" {
				t.Errorf("%s: a bootstrap token is in %s", s.Name, where)
			}
		}
	}
}

// bootstrapToken has the form of kubeadm's tokens.
var bootstrapToken = regexp.MustCompile(`\b[a-z0-9]{6}\.[a-z0-9]{16}\b`)

func testStatus(t *testing.T, c *formation) {
	worker := c.servers[len(c.servers)-1]
	table, err := worker.Exec(c.ctx, "bootstrap", "status")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("\n%s", table)
	if network, err := worker.Exec(c.ctx, "bootstrap", "net", "status"); err != nil || strings.Contains(network, "API server") {
		t.Errorf("net status of a worker speaks of an API server (%v):\n%s", err, network)
	}
	list := c.statusList(worker)
	if len(list) != len(c.servers) {
		t.Errorf("status on %s lists %d servers, expected %d", worker.Name, len(list), len(c.servers))
	}
	for _, s := range list {
		if s.Phase != "ready" || s.Problem != "" || s.Decree.State != "sealed" {
			t.Errorf("status of %s: phase %s, problem %q, decree %q", s.Name, s.Phase, s.Problem, s.Decree.State)
		}
		if s.Role == "control-plane" {
			if len(s.Network.ElasticIPs) != 1 || len(s.Network.Peers) != len(rig.Routers) {
				t.Errorf("status of %s: Elastic IPs %v, BGP peers %v", s.Name, s.Network.ElasticIPs, s.Network.Peers)
			}
			for _, p := range s.Network.Peers {
				if p.State != "established" {
					t.Errorf("status of %s: session to %s is %s: %s", s.Name, p.Address, p.State, p.Reason)
				}
			}
		}
	}
	for _, name := range []string{"cp1", "w1"} {
		if !strings.Contains(table, name) {
			t.Errorf("the table lacks %s:\n%s", name, table)
		}
	}
}

// testAgentRestart watches the routers' table while an agent is killed.
func testAgentRestart(t *testing.T, c *formation) {
	s := c.servers[0]
	eip := netip.PrefixFrom(rig.ElasticIP, 32)
	before, err := c.rig.ToR().NextHops(c.ctx, eip)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Exec(c.ctx, "systemctl", "kill", "--kill-whom=main", "-s", "KILL", "muster.service"); err != nil {
		t.Fatal(err)
	}
	c.t = t
	const still, patience = 10 * time.Second, 15 * time.Second
	killed := time.Now()
	back := false
	for time.Since(killed) < still || time.Since(killed) < patience && !back {
		hops, err := c.rig.ToR().NextHops(c.ctx, eip)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(hops, before) {
			t.Fatalf("the agent of %s was killed: next hops were %v and are %v", s.Name, before, hops)
		}
		_, err = s.Exec(c.ctx, "bootstrap", "status", "-o", "json")
		back = err == nil
		c.pause(200 * time.Millisecond)
	}
	if !back {
		t.Errorf("the agent of %s did not come back", s.Name)
	}
	c.awaitReady(time.Minute)
}

func testAllOffAndOn(t *testing.T, c *formation) {
	c.t = t
	c.each(func(ctx context.Context, s *rig.Server) error { return s.PowerLoss(ctx) })
	c.each(func(_ context.Context, s *rig.Server) error {
		return s.FailMetadata(metadata.Fault{Kind: metadata.Broken})
	})
	c.bootAll()
	c.awaitReady(5 * time.Minute)
	c.each(func(_ context.Context, s *rig.Server) error { return s.FailMetadata(metadata.Fault{}) })
	testRoutesFirst(t, c)
	testNodes(t, c)
	testEtcd(t, c, 3)
	testNextHops(t, c, 3)
	testOneInit(t, c)
}
