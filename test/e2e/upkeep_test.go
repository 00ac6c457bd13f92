package e2e

import (
	"encoding/base64"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/released"
	"github.com/mustermetal/muster/test/rig"
)

// Years of a cluster that the first release formed: its agents are exchanged, it gets a patch and
// a minor version, and its certificates end again and again, while a client asks all the time.
func TestYears(t *testing.T) {
	long(t, "two upgrades of five servers, 45 minutes")
	versions := []string{images.NextPatch, images.NextMinor}
	programs, err := released.First.Programs(t.Context(), recipe(t).Cache, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	c := lives(t, shape{controlPlanes: 3, workers: 2, fetch: true, programs: programs})
	o := c.operator()
	c.kubectl("create", "secret", "generic", "from-the-first-day")
	program, err := os.ReadFile(binary(t, "bootstrap"))
	c.must(err)
	sum := c.pinAgent("bootstrap-next", program)
	o.file.Spec.Agent = cluster.AgentSource{URLs: []string{rig.MetadataURL + "/files/bootstrap-next"}, SHA256: map[string]string{"amd64": sum}}
	c.eventually(10*time.Minute, "all servers to run today's agent", func() error { return c.agentsAre(sum, "") })

	client := c.askOften()
	for _, s := range c.servers[:3] {
		c.renewByHand(s, 10*time.Minute)
	}
	for _, version := range versions {
		o.order(nextKubernetes(t, version))
		c.awaitVersion(version)
		testEtcd(t, c, 3)
		testNextHops(t, c, 3)
	}
	// Routers spread connections anew when a next hop goes or comes, which breaks one under way.
	client.atMost(t, 2*3*len(versions))
	c.contains(c.kubectl("get", "secrets,pods", "-A", "-o", "jsonpath={..name} {..image}"), "from-the-first-day", "etcd:3.7.0-0", "coredns:v1.14.6")
	for _, s := range c.servers[:3] {
		n := strings.Count(c.sh(s, "journalctl -o cat -u muster"), "done=renew")
		if t.Logf("%s renewed its certificates %d times", s.Name, n); n < 2 {
			t.Error("expected at least 2")
		}
	}
	t.Run("etcd loses its data", func(t *testing.T) { testEtcdLosesData(t, c, c.servers[2], false) })
}

// All of upkeep but upgrades.
func TestUpkeep(t *testing.T) {
	c := lives(t, shape{controlPlanes: 3, workers: 1})
	o := c.operator()
	t.Run("snapshots", func(t *testing.T) { testSnapshots(t, o) })
	t.Run("damaged snapshots", func(t *testing.T) { testDamagedSnapshots(t, c) })
	t.Run("S3", func(t *testing.T) { testS3(t, o) })
	t.Run("etcd loses its data", func(t *testing.T) { testEtcdLosesData(t, c, c.first(), true) })
	t.Run("a new Elastic IP, and new CAs", func(t *testing.T) { testNewCertificates(t, o) })
	t.Run("reboots", func(t *testing.T) { testReboots(t, o) })
}

// testEtcdLosesData: no client ever sees an empty cluster, and the member joins anew.
func testEtcdLosesData(t *testing.T, c *formation, s *rig.Server, off bool) {
	c.t = t
	var before, after struct{ Header map[string]string }
	askEtcd(t, c, s, &before, "maintenance/status", "{}")
	if off {
		c.sh(s, "systemctl stop muster kubelet; pkill -KILL -x etcd; rm -r /var/lib/etcd/member")
		c.must(s.Reboot(c.ctx))
	} else {
		c.sh(s, "pkill -STOP -x etcd; rm -r /var/lib/etcd/member; pkill -KILL -x etcd")
	}
	lost := false
	c.awaitUpkeep(5*time.Minute, "etcd to join anew", func(s member.Status) bool {
		lost = lost || s.Etcd != ""
		return lost && s.Etcd == "" && idle(s)
	})
	askEtcd(t, c, s, &after, "maintenance/status", "{}")
	if b, a := before.Header, after.Header; a["cluster_id"] != b["cluster_id"] || a["member_id"] == b["member_id"] {
		t.Errorf("expected another member of the same cluster: was %v, is %v", b, a)
	}
	testEtcd(t, c, 3)
	testNextHops(t, c, 3)
}

func testNewCertificates(t *testing.T, o *operator) {
	o.t = t
	worker, address := o.servers[3], rig.ElasticIP.Next()
	was := o.status(worker).Certificates.CAEnd
	client := o.askOften() // with the former certificate of the CA
	o.contains(o.sh(o.servers[1], "bootstrap rotate ca --yes"), "new certificates for the same keys")
	network := &o.file.Spec.Network
	network.ElasticIPs = append(network.ElasticIPs, cluster.ElasticIP{Address: netip.PrefixFrom(address, 32), On: "control-planes"})
	o.save()
	o.awaitUpkeep(12*time.Minute, "new CAs", func(s member.Status) bool { return idle(s) && s.Certificates.CAEnd.After(was) })
	client.atMost(t, 2*3)
	ca := o.sh(worker, "cat /etc/kubernetes/pki/ca.crt")
	o.contains(o.kubectl("get", "configmap", "kube-root-ca.crt", "-o", `jsonpath={.data.ca\.crt}`), ca)
	for _, conf := range []string{o.sh(worker, "cat "+layout.KubeletConf), o.kubectl("-n", "kube-public", "get", "configmap", "cluster-info", "-o", "yaml")} {
		o.contains(conf, base64.StdEncoding.EncodeToString([]byte(ca)))
	}
	for _, s := range o.servers[:3] {
		o.eventually(5*time.Minute, "the new address in the certificate of "+s.Name, func() error {
			cert, err := o.certificate(s, layout.KubernetesPKI+"/apiserver.crt")
			o.must(err)
			return cert.VerifyHostname(address.String())
		})
	}
}

// testReboots: all need one at once. They wait for the window, and for a pod that its budget keeps.
func testReboots(t *testing.T, o *operator) {
	o.t = t
	worker, upkeep := o.servers[3], &o.file.Spec.Upkeep
	o.kubectl("cordon", "cp2")
	o.kubectl("create", "deployment", "kept", "--image", "registry.k8s.io/pause:3.10.2")
	o.kubectl("create", "poddisruptionbudget", "kept", "--selector", "app=kept", "--min-available", "1")
	for _, s := range o.servers {
		o.sh(s, "touch /run/reboot-required")
	}
	at := func(d time.Duration) string { return time.Now().UTC().Add(d).Format("15:04") }
	open, closed := []cluster.Window{{From: at(-time.Hour), To: at(time.Hour)}}, []cluster.Window{{From: at(2 * time.Hour), To: at(3 * time.Hour)}}
	step := func(window []cluster.Window, says, cordoned string) {
		upkeep.Reboots, upkeep.Window = cluster.RebootsRequired, window
		o.save()
		o.awaitUpkeep(15*time.Minute, "w1 to say "+says, func(s member.Status) bool { return s.Name != worker.Name || strings.Contains(s.Upkeep.Detail, says) })
		o.awaitCordoned(cordoned)
	}
	step(closed, "the maintenance window opens at", "cp2")
	step(open, "default/kept-", "cp2 w1")
	step(closed, "the maintenance window opens at", "cp2")
	o.kubectl("delete", "poddisruptionbudget", "kept")
	step(open, "rebooted; waiting one minute", "cp2 w1")
	o.awaitUpkeep(3*time.Minute, "the last reboot", idle)
	o.awaitCordoned("cp2")
	for _, s := range o.servers {
		o.sh(s, "test ! -e /run/reboot-required")
	}
}

func (c *formation) awaitCordoned(want string) {
	c.t.Helper()
	c.eventually(10*time.Second, want+" to be cordoned", func() error {
		if got := c.kubectl("get", "nodes", "--field-selector", "spec.unschedulable=true", "-o", "jsonpath={.items[*].metadata.name}"); got != want {
			return fmt.Errorf("%q are", got)
		}
		return nil
	})
}
