package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/mustermetal/muster/test/released"
	"github.com/mustermetal/muster/test/rig"
)

// TestOperateReleasedCluster uses today's userdata on a cluster that 6396cf5 formed and runs.
func TestOperateReleasedCluster(t *testing.T) {
	long(t, "a secret rotation and a recovery")
	programs, err := released.All[1].Programs(t.Context(), recipe(t).Cache, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	c := form(t, shape{controlPlanes: 3, workers: 1, fetch: true, programs: programs})
	_, err = c.rig.AddWorkstation(c.ctx, binary(t, "userdata"))
	c.must(err)
	c.bootAll()
	key := c.operate("cat " + rig.PublicKey)
	for _, s := range c.servers { // that release has no spec.ssh
		c.eventually(2*time.Minute, "cloud-init to create the user", func() error {
			_, err := s.Exec(c.ctx, "runuser", "-u", rig.Login, "--", "sh", "-ec", `cd; mkdir -p .ssh; echo "$0" >>.ssh/authorized_keys`, key)
			return err
		})
	}
	c.operate("userdata wait --timeout 6m; userdata status")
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
