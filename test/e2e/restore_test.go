package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
)

// One cluster through three restores by vote.
func TestRestore(t *testing.T) {
	c := lives(t, shape{controlPlanes: 3, workers: 2, kubernetes: []string{"encryptSecrets: true"}})
	_ = t.Run("from the survivor", func(t *testing.T) { testSurvivor(t, c) }) &&
		t.Run("the dead come back", func(t *testing.T) { testDeadComeBack(t, c) }) &&
		t.Run("on both sides of a cut", func(t *testing.T) { testRestoreBehindCut(t, c) }) &&
		t.Run("from a snapshot, and two new ones join", func(t *testing.T) { testFromSnapshot(t, c) })
}

// lose takes the power from servers at once.
func (c *formation) lose(servers ...*rig.Server) {
	c.t.Helper()
	var all errgroup.Group
	for _, s := range servers {
		all.Go(func() error { return s.PowerLoss(c.ctx) })
	}
	c.must(all.Wait())
}

// refused is what a command says that must end with 77.
func (c *formation) refused(s *rig.Server, command string) string {
	c.t.Helper()
	return c.sh(s, "code=0; "+command+" 2>&1 || code=$?; test $code = 77")
}

// awaitRefusal waits for a reason that comes only once the gossip has given the dead up.
func (c *formation) awaitRefusal(s *rig.Server, command string, reason ...string) {
	c.t.Helper()
	var said string
	c.eventually(time.Minute, command, func() error {
		if said = c.refused(s, command); !strings.Contains(said, reason[0]) {
			return errors.New(said)
		}
		return nil
	})
	c.contains(said, reason...)
}

// restore gives an order, once its dry run passes, and measures until the endpoint answers.
func (c *formation) restore(s *rig.Server, command string) (said string) {
	c.t.Helper()
	c.eventually(2*time.Minute, command, func() error {
		_, err := s.Exec(c.ctx, "sh", "-c", command)
		return err
	})
	c.rig.AdminOf(s)
	began := time.Now()
	said = c.sh(s, "timeout 6m "+command+" --yes 2>&1")
	c.kubectl("get", "--raw", "/readyz")
	c.t.Logf("%s: the endpoint answered after %s\n%s", command, time.Since(began).Round(time.Second), said)
	return said
}

// etcdHeader has cluster_id, member_id and revision.
func (c *formation) etcdHeader(s *rig.Server) map[string]string {
	var status struct{ Header map[string]string }
	askEtcd(c.t, c, s, &status, "maintenance/status", "{}")
	return status.Header
}

// awaitThree waits until three control planes are one etcd again.
func (c *formation) awaitThree() {
	c.t.Helper()
	c.awaitUpkeep(8*time.Minute, "three members", func(s member.Status) bool {
		if s.Role != member.ControlPlane || s.Phase != member.Ready {
			return s.Phase == member.Ready
		}
		return s.Restore+s.Etcd == "" && s.Health != nil && s.Health.Etcd != nil && len(s.Health.Etcd.Voters) == 3
	})
	for _, s := range c.servers[1:3] {
		c.contains(c.etcdHeader(s)["cluster_id"], c.etcdHeader(c.servers[0])["cluster_id"])
	}
	c.awaitHops(time.Minute, "all three to announce", c.servers[:3]...)
}

// cut has the routers drop all between two groups of servers, until heal is called.
func (c *formation) cut(a, b string) (heal func()) {
	c.t.Helper()
	links := func(names string) string { return `{"v-` + strings.ReplaceAll(names, " ", `", "v-`) + `"}` }
	nft := func(script string) {
		_, err := c.rig.ToR().Exec(c.ctx, "nft", script)
		c.must(err)
	}
	nft(fmt.Sprintf("add table ip cut; add chain ip cut f { type filter hook forward priority 0; }; add rule ip cut f iifname %[1]s oifname %[2]s drop; add rule ip cut f iifname %[2]s oifname %[1]s drop", links(a), links(b)))
	return func() { nft("delete table ip cut") }
}

// testSurvivor: cp2 and cp3 lose their power. All say so, and cp1 has what was written last.
func testSurvivor(t *testing.T, c *formation) {
	c.t = t
	cp1, w1 := c.named("cp1"), c.named("w1")
	c.contains(c.refused(cp1, "bootstrap restore --yes"), "etcd has a leader")
	const pod = "pgrep -x kube-proxy"
	before, running := c.etcdHeader(cp1), c.sh(cp1, pod)
	c.sh(cp1, "kubectl create secret generic last-second --from-literal=a=b")
	c.lose(c.named("cp2"), c.named("cp3"))
	for _, s := range []*rig.Server{w1, cp1} {
		c.awaitSays(s, 25*time.Second, "PROBLEM: etcd has 1 of 3 members", "cp2 is unreachable (first seen", "cp3 is unreachable (first seen", "Power on at least 1", "bootstrap restore", "The directory has only 1 of 3")
	}
	t.Log(c.sh(cp1, "bootstrap status"))
	c.contains(c.restore(cp1, "bootstrap restore --confirm-dead cp2,cp3"), "survivor, on cp1: revision", "powered off: cp2,cp3", "3 of 5 founding servers")
	c.awaitSays(cp1, 15*time.Second, "PROBLEM: etcd is degraded: at most 1 of 3", "bootstrap replace cp2")
	c.kubectl("get", "secret", "last-second")
	if after := c.etcdHeader(cp1); after["cluster_id"] == before["cluster_id"] || after["member_id"] == before["member_id"] || len(after["revision"]) != 13 {
		t.Errorf("expected new ids and revisions: was %v, is %v", before, after)
	}
	c.contains(c.sh(cp1, "test -s /var/lib/etcd/before-restore-1/snap/db; "+pod), running)
}

// testDeadComeBack: they are a majority of the former etcd, and see one worker only.
func testDeadComeBack(t *testing.T, c *formation) {
	c.t = t
	heal, dead := c.cut("cp2 cp3", "cp1 w2"), c.servers[1:3]
	for _, s := range dead {
		c.must(s.Boot(c.ctx))
	}
	for _, s := range dead {
		c.awaitSays(s, 2*time.Minute, s.Name+": cp1 restored etcd without this server")
		// The kubelet's check needs neither the agent nor what that has learned.
		c.contains(c.sh(s, "systemctl stop muster; rm "+layout.RestoreVote+"; ! bootstrap fence check-kubelet 2>&1; systemctl start muster"), "cp1 has restored etcd")
		c.contains(c.sh(s, "pgrep -cx 'etcd|kubelet' || true"), "0")
	}
	heal()
	c.awaitThree()
	for _, s := range dead {
		c.sh(s, "test -s /var/lib/etcd/before-restore-1/snap/db")
	}
}

// testRestoreBehindCut: beside a living etcd no order passes. On the other side an operator who
// lies about the power gets one, and the former etcd ends when the cut does.
func testRestoreBehindCut(t *testing.T, c *formation) {
	c.t = t
	heal := c.cut("cp1 cp2", "cp3 w1 w2")
	c.awaitSays(c.named("cp1"), time.Minute, "w1: unreachable", "w2: unreachable", "cp3: unreachable")
	for _, command := range []string{"restore --confirm-dead cp3", "recover --confirm-dead cp3,w1,w2"} {
		c.contains(c.refused(c.named("cp1"), "bootstrap "+command+" --yes"), "etcd has a leader")
	}
	c.contains(c.restore(c.named("cp3"), "bootstrap restore --confirm-dead cp1,cp2"), "cp3 is restoring etcd (restore #2)")
	heal()
	c.awaitThree()
}

// testFromSnapshot goes back to before the key of Secrets was rotated.
func testFromSnapshot(t *testing.T, c *formation) {
	c.t = t
	cp1, dead := c.servers[0], c.servers[1:3]
	file := strings.TrimSpace(c.sh(cp1, "bootstrap snapshot"))
	c.sh(cp1, "bootstrap rotate encryption --yes")
	seen := c.kubectl("create", "configmap", "younger", "-o", "jsonpath={.metadata.resourceVersion}")
	c.lose(dead...)
	c.contains(c.restore(cp1, "bootstrap restore --confirm-dead cp2,cp3 --from "+filepath.Base(file)), "DATA LOSS: all changes since", "objects have been created or modified")
	c.kubectl("get", "secret", "last-second")
	if left := c.kubectl("get", "configmap", "younger", "--ignore-not-found"); left != "" {
		t.Errorf("the snapshot has %s", left)
	}
	c.contains(c.kubectl("get", "--raw", "/api/v1/configmaps?watch=1&timeoutSeconds=3&resourceVersion="+seen), `"code":410`) // an informer lists anew
	if heard := c.sh(cp1, "bootstrap snapshot --unpack "+file+" --to /root/plain; seen="+seen+withoutBump); heard != "OK\n" {
		t.Errorf("without the bump the same watch should miss a write in silence, and says %q", heard)
	}
	for _, s := range dead {
		c.sh(cp1, "bootstrap replace --yes "+s.Name)
		c.must(errors.Join(s.Reinstall(), s.Boot(c.ctx)))
	}
	c.awaitThree()
	testNodes(t, c)
}

// inEtcdImage defines run, for a program of that image with /root and etcd's data, and no network.
const inEtcdImage = `
export CONTAINERD_NAMESPACE=k8s.io CONTAINERD_SUPPRESS_DEPRECATION_WARNINGS=1
run() { ctr run $1 --mount type=bind,src=/root,dst=/root,options=rbind:rw --mount type=bind,src=/var/lib/etcd,dst=/var/lib/etcd,options=rbind:rw $(sed -n 's/ *image: //p' /etc/kubernetes/manifests/etcd.yaml) test $2; }
`

const withoutBump = inEtcdImage + `
run --rm "etcdutl snapshot restore /root/plain/etcd.db --data-dir /root/plain/data" >/dev/null
run "-d --null-io" "etcd --data-dir /root/plain/data --listen-peer-urls http://127.0.0.1:2380 --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379"
ctr tasks exec --exec-id put test etcdctl --dial-timeout 1m --command-timeout 1m put key value
timeout -s KILL 3 ctr tasks exec --exec-id watch test etcdctl watch --rev $seen key 2>&1 | cat
ctr tasks delete --force test`
