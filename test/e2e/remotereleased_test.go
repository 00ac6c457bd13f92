package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/mustermetal/muster/test/released"
	"github.com/mustermetal/muster/test/rig"
)

// formReleased forms 3+1 with a release's programs, and adds a workstation with today's userdata.
func formReleased(t *testing.T, release released.Release) *formation {
	programs, err := release.Programs(t.Context(), recipe(t).Cache, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	c := form(t, shape{controlPlanes: 3, workers: 1, fetch: true, programs: programs})
	_, err = c.rig.AddWorkstation(c.ctx, binary(t, "userdata"))
	c.must(err)
	c.bootAll()
	key := c.operate("cat " + rig.PublicKey)
	for _, s := range c.servers { // 6396cf5 has no spec.ssh
		c.eventually(2*time.Minute, "cloud-init to create the user", func() error {
			_, err := s.Exec(c.ctx, "runuser", "-u", rig.Login, "--", "sh", "-ec", `cd; mkdir -p .ssh; echo "$0" >>.ssh/authorized_keys`, key)
			return err
		})
	}
	c.operate("userdata wait --timeout 6m; userdata status")
	return c
}

// TestRepairReleasedCluster breaks containerd in a cluster of 15ca649, whose agents then stop
// following the spec, and repairs it with the commands in the runbook.
func TestRepairReleasedCluster(t *testing.T) {
	long(t, "a broken cluster and its repair, 5 minutes")
	runbook, err := os.ReadFile("../../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	repair := regexp.MustCompile(`ssh SERVER .*spec\.json.*`).Find(runbook)
	r := remoteOperator{formReleased(t, released.All[2]).operator()}
	r.operate("cp cluster.yaml former.yaml")
	criSetting("containerd", map[string]any{"default_runtime_name": "no-such-runtime"})(&r.file.Spec)
	r.writeFile()
	r.operate("userdata apply --yes --no-wait")
	const isBroken = "grep -q no-such-runtime /etc/containerd/config.toml && ! crictl info"
	for _, s := range r.servers[:3] {
		r.eventually(2*time.Minute, "containerd to fail on "+s.Name, func() error {
			_, err := s.Exec(r.ctx, "sh", "-c", isBroken)
			return err
		})
	}

	r.operate("cp former.yaml cluster.yaml")
	r.awaitOperate(2*time.Minute, "userdata apply --yes --no-wait")
	for _, s := range r.servers {
		if _, err := s.Exec(r.ctx, "sh", "-c", isBroken); err == nil { // a worker may not have received the revision
			r.operate(strings.Replace(string(repair), "SERVER", s.Addr.String(), 1))
		}
	}
	r.operate("userdata wait --timeout 6m")
	for _, s := range r.servers {
		r.eventually(2*time.Minute, s.Name+" to run the corrected revision", func() error {
			_, err := s.Exec(r.ctx, "sh", "-ec", `crictl info; grep -E '"revision": ?2' /var/lib/muster/spec.json`)
			return err
		})
	}
	testNodes(t, r.formation)
	testEtcd(t, r.formation, 3)
}

// TestOperateReleasedCluster uses today's userdata on a cluster that 6396cf5 formed and runs.
func TestOperateReleasedCluster(t *testing.T) {
	long(t, "a secret rotation and a recovery")
	c := formReleased(t, released.All[1])
	c.contains(c.operate("userdata render --join --secret cluster.secret | grep 'ca: sha256'"), c.status(c.servers[0]).Decree.CAHash)

	identity, err := age.GenerateX25519Identity()
	c.must(err)
	c.must(os.WriteFile(filepath.Join(c.rig.Dir(), "key.txt"), []byte(identity.String()), 0o600))
	c.operate(`printf '\n  upkeep: {snapshots: {recipients: [` + identity.Recipient().String() + `]}}\n' >>cluster.yaml`)
	c.contains(c.operate("userdata apply --yes --timeout 3m"), "Revision 1 is rolled out to 4 servers")

	// The other agents ignore w1 between the two runs.
	c.sh(c.servers[3], "systemctl stop muster")
	c.operate("userdata rotate --rollout --secret cluster.secret --skip w1")
	c.sh(c.servers[3], "systemctl start muster")
	c.operate("userdata rotate --rollout --secret cluster.secret; test ! -e cluster.secret.old; userdata wait --timeout 2m")
	secret, err := os.ReadFile(filepath.Join(c.rig.Dir(), "cluster.secret"))
	c.must(err)
	for _, s := range c.servers {
		c.contains(c.sh(s, "! grep acceptSecret /etc/muster/cluster.yaml && grep ^secret: /etc/muster/cluster.yaml"), string(secret[:43]))
	}

	c.operate(`grep -q w1 "$(userdata report)"; tar tzf "$(userdata support --all)" | grep -c /w1/; userdata snapshot new.age`)
	c.lose(c.servers[1:3]...)
	c.operate("userdata snapshot --from latest etcd.age")
	const command = "userdata run --upload etcd.age --upload key.txt -- recover --from etcd.age --key key.txt --confirm-dead cp2,cp3"
	c.awaitOperate(2*time.Minute, command)
	c.operate("timeout 6m " + command + " --yes")
}
