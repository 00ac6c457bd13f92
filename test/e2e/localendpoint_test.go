package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/rig"
)

const localName = "api.rig.internal"

// localCluster is a cluster with a local endpoint and no Elastic IP.
type localCluster struct {
	*formation
	file   string
	worker *rig.Server
}

func formLocal(t *testing.T, spec rig.Cluster) *localCluster {
	long(t, "forms a cluster with a local endpoint")
	spec.NoEndpoint, spec.Kubernetes = true, []string{"endpoint: {local: true}"}
	c := &localCluster{formation: begin(t, testImage(t))}
	var err error
	c.servers, err = c.rig.AddCluster(c.ctx, binary(t, "userdata"), spec)
	c.must(err)
	file, err := os.ReadFile(filepath.Join(c.rig.Dir(), "cluster.yaml"))
	c.must(err)
	c.file, c.worker = string(file), c.named("w1")
	t.Cleanup(func() {
		for _, s := range c.rig.Servers() {
			if t.Failed() && s.Running() {
				out, err := s.Exec(context.WithoutCancel(c.ctx), "sh", "-c", "cat /etc/hosts; ss -tnp dport = :6443; journalctl -n 60 -u muster-hosts -u muster-balancer")
				t.Logf("%s (%v):\n%s", s.Name, err, out)
			}
		}
	})
	c.bootAll()
	c.awaitReady(8 * time.Minute)
	return c
}

// step runs a subtest, and reports whether it passed.
func (c *localCluster) step(t *testing.T, name string, test func(*testing.T, *localCluster)) bool {
	defer func() { c.t = t }()
	return t.Run(name, func(t *testing.T) {
		c.t = t
		test(t, c)
	})
}

func TestLocalEndpoint(t *testing.T) {
	spec := rig.Cluster{Servers: 3, ControlPlanes: 1, PodNetwork: "flannel"}
	for i := range 8 { // including the replacements
		spec.Discovery = append(spec.Discovery, rig.ServerAddr(i+1))
	}
	c := formLocal(t, spec)
	c.step(t, "the worker uses its balancer", testUsesBalancer)
	c.step(t, "a kubeconfig works outside the cluster", testOutsideKubeconfig)
	c.step(t, "an agent restart closes no connection", testKeepsConnections)
	c.step(t, "the entries are restored", testEntriesRestored)
	if !c.step(t, "grows to three control planes", testLocalGrows) {
		return
	}
	absent := c.named("w2")
	c.must(absent.PowerOff(c.ctx))
	c.gone(absent)
	c.step(t, "status names a stopped balancer and a blocked backend", testLocalStatus)
	if !c.step(t, "each control plane loses power", testLocalPowerLoss) || !c.step(t, "all control planes are replaced", testLocalReplaced) {
		return
	}
	c.step(t, "a worker that was off catches up and leaves", func(t *testing.T, c *localCluster) { testAbsentWorker(t, c, absent) })
	c.step(t, "the worker reboots without muster", testWithoutMuster)
}

// Three control planes and a worker boot together, with IPv6 only.
func TestLocalEndpointIPv6(t *testing.T) {
	c := formLocal(t, rig.Cluster{Servers: 4, ControlPlanes: 3, Stack: rig.IPv6})
	c.step(t, "the worker uses its balancer", testUsesBalancer)
	c.step(t, "a reset removes the entries", func(t *testing.T, c *localCluster) {
		c.contains(c.sh(c.worker, "bootstrap reset --force"), "remove the local endpoint from /etc/hosts")
		c.sh(c.worker, "bootstrap reset --force --yes")
		c.awaitRemoved(c.worker)
	})
}

func (c *localCluster) controlPlanes() []*rig.Server { return c.others(c.worker) }

func nodeAddress(s *rig.Server) string { return strings.Split(addressesOf(s), ",")[0] }

// awaitEntries waits until the hosts files on s list the loopback address and the control planes.
func (c *localCluster) awaitEntries(s *rig.Server) {
	c.t.Helper()
	want := []string{"127.0.0.1"}
	if netip.MustParseAddr(nodeAddress(s)).Is6() {
		want = []string{"::1"}
	}
	for _, cp := range c.controlPlanes() {
		want = append(want, nodeAddress(cp))
	}
	slices.Sort(want)
	c.eventually(2*time.Minute, "the entries on "+s.Name, func() error {
		files, err := s.Exec(c.ctx, "sh", "-c", "grep -l "+localName+" /etc/hosts /var/lib/kubelet/pods/*/etc-hosts")
		if err != nil || !strings.HasPrefix(files, "/etc/hosts\n/var") {
			return fmt.Errorf("the name is in %q (%s), expected /etc/hosts and the copies in pods", files, fmt.Sprint(err))
		}
		for _, file := range strings.Fields(files) {
			text, err := s.ReadFile(c.ctx, file)
			if err != nil {
				return err
			}
			var got []string
			for line := range strings.Lines(string(text)) {
				if fields := strings.Fields(line); len(fields) == 2 && fields[1] == localName {
					got = append(got, fields[0])
				}
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				return fmt.Errorf("%s has %q, expected %q", file, got, want)
			}
		}
		return nil
	})
}

func (c *localCluster) awaitRemoved(s *rig.Server) {
	c.t.Helper()
	c.eventually(time.Minute, "the entries and the balancer to be removed from "+s.Name, func() error {
		if out := c.sh(s, "cat /etc/hosts; ss -Hltn sport = :6443"); strings.Contains(out, localName) || strings.Contains(out, ":6443") || !strings.Contains(out, "localhost") {
			return fmt.Errorf("found:\n%s", out)
		}
		return nil
	})
}

// awaitHeartbeat waits until the kubelet on s has renewed its Lease after this call, and the node is
// Ready. Unlike the node's condition, the Lease proves that the kubelet reaches an API server now.
func (c *localCluster) awaitHeartbeat(s, via *rig.Server, limit time.Duration) {
	c.t.Helper()
	began := time.Now()
	c.eventually(limit, "a heartbeat from "+s.Name, func() error {
		out, err := via.Exec(c.ctx, "kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "--request-timeout=3s", "get", "-n", "kube-node-lease", "lease/"+s.Name, "node/"+s.Name,
			"-o", `jsonpath={.items[0].spec.renewTime} {.items[1].status.conditions[?(@.type=="Ready")].status}`)
		if err != nil {
			return err
		}
		stamp, ready, _ := strings.Cut(strings.TrimSpace(out), " ")
		if renewed, err := time.Parse(time.RFC3339Nano, stamp); err != nil || renewed.Before(began) || ready != "True" {
			return fmt.Errorf("the last renewal and the Ready condition are %q", out)
		}
		return nil
	})
	c.t.Logf("heartbeat from %s after %s", s.Name, time.Since(began).Round(100*time.Millisecond))
}

// connections returns the local and remote addresses of a process's connections to port 6443.
func (c *localCluster) connections(s *rig.Server, process string) (out []string) {
	for line := range strings.Lines(c.sh(s, "ss -Htnp state established dport = :6443")) {
		if fields := strings.Fields(line); strings.Contains(line, `"`+process+`"`) {
			out = append(out, fields[2]+" "+fields[3])
		}
	}
	return out
}

// awaitPeer waits until a process has connections to port 6443, all to the loopback address or none.
func (c *localCluster) awaitPeer(s *rig.Server, process string, loopback bool) {
	c.t.Helper()
	c.eventually(2*time.Minute, fmt.Sprintf("%s on %s to connect (loopback: %t)", process, s.Name, loopback), func() error {
		all := c.connections(s, process)
		if len(all) == 0 || slices.ContainsFunc(all, func(c string) bool {
			return netip.MustParseAddrPort(strings.Fields(c)[1]).Addr().IsLoopback() != loopback
		}) {
			return fmt.Errorf("its connections are %q", all)
		}
		return nil
	})
}

func testUsesBalancer(t *testing.T, c *localCluster) {
	for _, s := range c.servers {
		c.awaitEntries(s)
		c.awaitPeer(s, "kube-proxy", true)
	}
	c.awaitPeer(c.worker, "kubelet", true)
	c.eventually(time.Minute, "doctor to pass the endpoint's checks", func() error {
		out, _ := c.worker.Exec(c.ctx, "sh", "-c", "bootstrap doctor --all | grep endpoint")
		if !strings.Contains(out, localName+" resolves to") || !strings.Contains(out, fmt.Sprintf("all API servers are ready (%d)", len(c.controlPlanes()))) {
			return fmt.Errorf("it says:\n%s", out)
		}
		return nil
	})
	t.Log(c.sh(c.worker, "grep RssAnon /proc/$(systemctl show -P MainPID muster-balancer)/status"))
}

// testOutsideKubeconfig follows docs/local-endpoint.md.
func testOutsideKubeconfig(t *testing.T, c *localCluster) {
	cp := c.controlPlanes()[0]
	data, err := cp.ReadFile(c.ctx, "/etc/kubernetes/admin.conf")
	c.must(err)
	conf := filepath.Join(t.TempDir(), "admin.conf")
	c.must(os.WriteFile(conf, data, 0o600))
	for _, flags := range [][]string{nil, {"--tls-server-name", localName}} {
		c.kubectl(append([]string{"--kubeconfig", conf, "config", "set-cluster", "rig", "--server", "https://" + nodeAddress(cp) + ":6443"}, flags...)...)
		c.contains(c.kubectl("--kubeconfig", conf, "get", "nodes"), c.worker.Name)
	}
}

func testKeepsConnections(t *testing.T, c *localCluster) {
	before := c.connections(c.worker, "kube-proxy")
	c.sh(c.worker, "systemctl restart muster")
	c.awaitReady(time.Minute)
	c.awaitHeartbeat(c.worker, c.servers[0], time.Minute)
	if after := c.connections(c.worker, "kube-proxy"); len(before) == 0 || !slices.Equal(before, after) {
		t.Errorf("kube-proxy's connections changed from %q to %q", before, after)
	}
}

func testEntriesRestored(_ *testing.T, c *localCluster) {
	c.sh(c.worker, "printf '127.0.0.1 localhost\\n192.0.2.7 printer\\n' > /etc/hosts")
	c.awaitEntries(c.worker)
	c.contains(c.sh(c.worker, "cat /etc/hosts"), "127.0.0.1 localhost\n192.0.2.7 printer\n")
}

// joinControlPlanes boots new servers, and waits until every server knows them.
func (c *localCluster) joinControlPlanes(names ...string) {
	c.t.Helper()
	data, err := c.rig.Render(c.ctx, binary(c.t, "userdata"), []byte(c.file), "--join", "--ca", c.status(c.worker).Decree.CAHash)
	c.must(err)
	for _, name := range names {
		s, err := c.rig.Add(rig.ServerOptions{Name: name, Tags: []string{"muster-role=control-plane"}, UserData: data, NoPods: true})
		c.must(err)
		c.must(s.Boot(c.ctx))
		c.servers = append(c.servers, s)
	}
	c.awaitReady(8 * time.Minute)
	for _, s := range c.servers {
		c.awaitEntries(s)
	}
}

func testLocalGrows(t *testing.T, c *localCluster) {
	c.file = replaced(t, c.file, "controlPlanes: 1", "controlPlanes: 3")
	c.eventually(time.Minute, "the change to be applied", func() error {
		_, err := c.tryApply(c.servers[0], []byte(c.file), "--yes")
		return err
	})
	c.awaitRevision(2*time.Minute, 1)
	c.joinControlPlanes("cp2", "cp3")
	testEtcd(t, c.formation, 3)
}

func testLocalStatus(_ *testing.T, c *localCluster) {
	cp := c.controlPlanes()[0]
	c.sh(c.worker, "systemctl stop muster-balancer")
	c.awaitSays(cp, 3*time.Minute, "w1: the API server balancer is not running")
	c.awaitHeartbeat(c.worker, cp, time.Minute)

	rule := "to " + nodeAddress(cp) + " ipproto tcp dport 6443 prohibit"
	c.sh(c.worker, "ip rule add "+rule+" && systemctl start muster-balancer && systemctl restart kubelet")
	defer c.sh(c.worker, "ip rule del "+rule)
	c.awaitSays(cp, 3*time.Minute, "w1: the balancer finds 1 of 3 API servers unreachable or not ready ("+nodeAddress(cp))
	c.awaitPeer(c.worker, "kubelet", true)
}

func testLocalPowerLoss(_ *testing.T, c *localCluster) {
	for _, s := range c.controlPlanes() {
		c.must(s.PowerLoss(c.ctx))
		// Kubernetes marks a node NotReady after 50 s.
		c.awaitHeartbeat(c.worker, c.others(s)[0], 45*time.Second)
		c.must(s.Boot(c.ctx))
		c.awaitReady(5 * time.Minute)
	}
}

// testLocalReplaced replaces each control plane with a server at a new address.
func testLocalReplaced(t *testing.T, c *localCluster) {
	for i, s := range c.controlPlanes() {
		operator := c.others(s)[0]
		c.must(s.PowerLoss(c.ctx))
		c.gone(s)
		c.eventually(3*time.Minute, "bootstrap replace "+s.Name, func() error {
			_, err := operator.Exec(c.ctx, "bootstrap", "replace", s.Name, "--yes")
			return err
		})
		c.awaitEntries(c.worker)
		c.joinControlPlanes(fmt.Sprintf("cp%d", i+4))
		c.awaitHeartbeat(c.worker, operator, time.Minute)
	}
}

func testAbsentWorker(_ *testing.T, c *localCluster, s *rig.Server) {
	c.must(s.Boot(c.ctx))
	c.awaitEntries(s)
	c.awaitHeartbeat(s, c.controlPlanes()[0], 3*time.Minute)
	c.eventually(3*time.Minute, s.Name+" to leave", func() error {
		_, err := s.Exec(c.ctx, "bootstrap", "leave", "--yes", "--drain-timeout", "2m")
		return err
	})
	c.awaitRemoved(s)
	c.must(s.PowerOff(c.ctx))
}

func testWithoutMuster(_ *testing.T, c *localCluster) {
	reboot := func(script string, balanced bool) {
		c.sh(c.worker, script)
		c.must(c.worker.Reboot(c.ctx))
		c.awaitHeartbeat(c.worker, c.controlPlanes()[0], 3*time.Minute)
		c.awaitPeer(c.worker, "kubelet", balanced)
		c.awaitPeer(c.worker, "kube-proxy", balanced)
		c.sh(c.worker, "! systemctl is-active muster")
	}
	// Without the agent, muster-hosts.service restores the entries at boot.
	reboot("systemctl disable --now muster muster-fetch && echo '127.0.0.1 localhost' > /etc/hosts", true)
	reboot("systemctl disable muster-balancer muster-hosts muster-routes", false)
}
