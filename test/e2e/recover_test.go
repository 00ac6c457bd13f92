package e2e

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// No majority of the founding servers is left: first the control planes go, then all servers.
// The door is closed, and stays so.
func TestRecover(t *testing.T) {
	c := lives(t, shape{controlPlanes: 3, workers: 1, discovery: 4, closed: true, services: true, kubernetes: []string{"encryptSecrets: true"}})
	o, cp1, w1 := c.operator(), c.servers[0], c.servers[3]
	key, err := age.GenerateX25519Identity()
	c.must(err)
	o.file.Spec.Upkeep.Snapshots.Recipients = []string{key.Recipient().String()}
	c.must(visit.Web{}.Run(c.ctx, c.rig))
	web := c.expose(visit.Service{Name: "web"}, w1)
	o.save()
	c.awaitUpkeep(2*time.Minute, "the recipient", func(s member.Status) bool { return idle(s) && s.Spec.Revision == 1 })
	c.kubectl("create", "secret", "generic", "older")
	c.sh(cp1, "bootstrap snapshot")
	c.addWorker("w2")
	c.kubectl("run", "younger", "--image", images.WebImage, "--image-pull-policy", "Never", "--overrides", `{"spec": {"nodeName": "w1"}}`)
	c.kubectl("wait", "--for=condition=Ready", "pod/younger", "--timeout=4s")
	fresh := addWorker(c, "cp4")

	v := c.visit(web)
	defer v.Stop()
	c.lose(c.servers[:3]...)
	c.awaitSays(w1, 15*time.Second, "No control plane is reachable", "cp1 is unreachable (first seen")
	c.contains(c.refused(w1, "bootstrap restore"), ".tar.gz.age, on w1", "on a new server")
	c.bootWithKey(fresh, key)
	c.awaitSays(fresh, time.Minute, "w1")
	c.awaitRefusal(fresh, "bootstrap recover", "--key FILE")
	c.awaitRefusal(fresh, "bootstrap restore --key /root/key.txt", "1 of 4 founding servers", "bootstrap recover")
	c.contains(c.restore(fresh, "bootstrap recover --key /root/key.txt --confirm-dead cp1,cp2,cp3"), "will replace control plane cp1")
	// Once the API answers, w2 and its pod are younger than what it knows, and that pod ends.
	back, err := strconv.ParseInt(strings.TrimSpace(c.sh(fresh, "journalctl -u muster -o short-unix | grep -m1 'address added to lo' | cut -d. -f1")), 10, 64)
	c.must(err)
	answers := v.Stop()
	later := answers.After(time.Unix(back, 0))
	if t.Logf("the Service: %s; since the API answers: %s", answers, later); len(answers.Failed()) > len(later.Failed()) {
		t.Errorf("requests failed before %s: %+v", time.Unix(back, 0), answers.Failed()[0])
	}
	c.servers = []*rig.Server{fresh, w1, c.servers[4]}
	c.sh(fresh, "kubectl get secret older; bootstrap replace --yes cp2; bootstrap replace --yes cp3")
	c.awaitUpkeep(4*time.Minute, "the workers", idle)
	testNodes(t, c)
	// The kubelets' informers ran all the time.
	c.eventually(3*time.Minute, "younger pods to end, and none to run twice", func() error {
		for _, s := range c.servers[1:] {
			if pods := c.sh(s, "crictl pods --state ready"); strings.Contains(pods, "younger") || strings.Count(pods, "kube-proxy") != 1 || strings.Count(pods, " web-") != 1 {
				return fmt.Errorf("%s runs\n%s", s.Name, pods)
			}
		}
		return nil
	})
	t.Run("all servers are lost", func(t *testing.T) { testTotalLoss(t, c, cp1, key) })
}

func (c *formation) bootWithKey(s *rig.Server, key *age.X25519Identity) {
	c.t.Helper()
	c.must(s.Boot(c.ctx))
	c.awaitSays(s, 2*time.Minute, s.Name)
	c.must(s.WriteFile(c.ctx, "/root/key.txt", []byte(key.String()+"\n"), 0o600))
}

// testTotalLoss has a file, as from S3, and one server with the user-data of the first day.
func testTotalLoss(t *testing.T, c *formation, s *rig.Server, key *age.X25519Identity) {
	c.t = t
	last := c.servers[0]
	c.eventually(time.Minute, "the list of members to be stored", func() error {
		_, err := last.Exec(c.ctx, "grep", `"name":"cp3"[^}]*"removed":true`, layout.Members)
		return err
	})
	file, err := last.ReadFile(c.ctx, strings.TrimSpace(c.sh(last, "bootstrap snapshot")))
	c.must(err)
	c.lose(c.servers...)
	c.must(s.Reinstall())
	c.bootWithKey(s, key)
	c.must(s.WriteFile(c.ctx, "/root/from-s3", file, 0o600))
	c.contains(c.restore(s, "bootstrap recover --key /root/key.txt --from /root/from-s3 --confirm-dead cp4,w1"), "(restore #2)")
	c.kubectl("get", "secret", "older")
	c.awaitSays(s, time.Minute, "Join policy is closed")
	if keys := c.status(s).Door.Keys; !keys.Shut() {
		t.Errorf("the member key did not come with the snapshot: %+v", keys)
	}
	c.sh(s, "test -z \"$(ls "+layout.RestoreWork+")\"")
	if strings.Contains(c.sh(s, "journalctl -o cat"), key.String()) {
		t.Error("the journal has the operator's key")
	}
}

// What goes wrong with the etcd of three control planes and no worker.
func TestEtcdFaults(t *testing.T) {
	c := lives(t, shape{controlPlanes: 3})
	c.kubectl("create", "configmap", "marker", "--from-literal", "a=as-it-was-written")
	const db = "/var/lib/etcd/member/snap/db"
	for i, fault := range []struct{ script, says string }{
		{inEtcdImage + `run --rm "etcdutl snapshot restore ` + db + ` --skip-hash-check --data-dir /root/other --initial-cluster-token other"; rm -r /var/lib/etcd/member; mv /root/other/member /var/lib/etcd`, "the local etcd member belongs to cluster"},
		{"LC_ALL=C sed -i s/as-it-was-written/as-it-was-flipped/g " + db, "data inconsistency with peers"},
		{"dd if=/dev/urandom of=" + db + " bs=8k count=1 conv=notrunc", "cannot start from its data directory"},
	} {
		t.Run(fault.says, func(t *testing.T) { testOtherData(t, c, c.servers[i], fault.script, fault.says) })
	}
	t.Run("keys change under a running etcd", func(t *testing.T) {
		c.t = t
		s := c.servers[2]
		c.eventually(time.Minute, "etcd to serve the changed value", func() error { // a new one is not in its file at once
			c.sh(s, "for at in $(grep -abo as-it-was-written "+db+" | cut -d: -f1); do printf X | dd of="+db+" bs=1 seek=$at conv=notrunc; done")
			_, err := s.Exec(c.ctx, "sh", "-c", "kubectl get configmap marker -o yaml | grep Xs-it-was-written")
			return err
		})
		// Two compactions, without the ten minutes that the API servers take.
		revision := c.etcdHeader(s)["revision"]
		askEtcd(t, c, s, &struct{}{}, "kv/put", fmt.Sprintf(`{"key": %q, "value": %q}`,
			base64.StdEncoding.EncodeToString([]byte("compact_rev_key")), base64.StdEncoding.EncodeToString([]byte(revision))))
		for _, to := range []string{revision, c.etcdHeader(s)["revision"]} {
			askEtcd(t, c, s, &struct{}{}, "kv/compaction", `{"physical": true, "revision": "`+to+`"}`)
		}
		c.sh(s, "systemctl restart muster")
		c.eventually(time.Minute, "the agent to compare", func() error {
			_, err := s.Exec(c.ctx, "sh", "-c", "journalctl -u muster | grep 'data differs from that of the other members'")
			return err
		})
		c.awaitThree()
		c.sh(s, "! grep -q Xs-it-was-written "+db)
	})
	c.t = t
	cp1, cp2 := c.servers[0], c.servers[1]
	for _, action := range []string{"ACTIVATE", "DEACTIVATE"} {
		askEtcd(t, c, cp2, &struct{}{}, "maintenance/alarm", `{"action": "`+action+`", "alarm": "NOSPACE", "memberID": "`+c.etcdHeader(cp2)["member_id"]+`"}`)
		if action == "ACTIVATE" {
			c.awaitSays(cp1, 15*time.Second, "PROBLEM: etcd is out of space")
		}
	}
	c.sh(cp2, "fallocate -l $(($(df --output=avail /var/lib/etcd | tail -1) - 20000))K /var/lib/etcd/filler")
	c.awaitSays(cp1, 15*time.Second, "PROBLEM: cp2: the disk is full")

	c.lose(c.servers...) // the survivor's etcd answers nobody when it is back
	c.must(cp1.Boot(c.ctx))
	c.awaitSays(cp1, 2*time.Minute, "etcd has 1 of 3 members")
	c.awaitRefusal(cp1, "bootstrap restore --from survivor", "1 of 3 founding servers", "bootstrap recover")
	c.restore(cp1, "bootstrap recover --from survivor --confirm-dead cp2,cp3")
	c.contains(c.kubectl("get", "configmap", "marker", "-o", "yaml"), "as-it-was-written")
}

// testOtherData: a member that boots with such data is not announced until it has joined anew.
func testOtherData(t *testing.T, c *formation, s *rig.Server, script, says string) {
	c.t = t
	before := c.etcdHeader(s)
	c.sh(s, "systemctl stop muster kubelet; crictl stop $(crictl ps -q --name etcd)\n"+script)
	c.must(s.Reboot(c.ctx))
	since := fmt.Sprint("journalctl -o cat -u muster --since @", time.Now().Unix())
	c.eventually(4*time.Minute, "the data to be moved aside", func() error {
		c.pause(time.Second)
		_, err := s.Exec(c.ctx, "sh", "-c", "test -s /var/lib/etcd/discarded-*/snap/db")
		return err
	})
	if log, _, found := strings.Cut(c.sh(s, since), says); !found || strings.Contains(log, "address added to lo") {
		t.Errorf("expected %q, and no Elastic IP before:\n%s", says, log)
	}
	c.awaitThree()
	if after := c.etcdHeader(s); after["cluster_id"] != before["cluster_id"] || after["member_id"] == before["member_id"] {
		t.Errorf("expected another member of the same cluster: was %v, is %v", before, after)
	}
}
