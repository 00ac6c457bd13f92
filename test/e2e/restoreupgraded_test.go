package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// removedGate is accepted by Kubernetes 1.36 and unknown to 1.37, whose API server does not start with it.
const removedGate = "SidecarContainers"

// TestRestoreAfterMinorUpgrade restores a snapshot whose kubeadm-config has the former version and
// a flag that the current version rejects. Replacement control planes get both from that ConfigMap.
func TestRestoreAfterMinorUpgrade(t *testing.T) {
	long(t, "a minor upgrade, a restore and two joins, 20 minutes")
	// A subtest of its own, so that -run can fill the cache ahead of time.
	if t.Run("build", func(t *testing.T) { nextKubernetes(t, images.NextMinor) }) {
		t.Run("cluster", testRestoreAfterMinorUpgrade)
	}
}

func testRestoreAfterMinorUpgrade(t *testing.T) {
	next := nextKubernetes(t, images.NextMinor)
	o := lives(t, shape{controlPlanes: 3, kubernetes: []string{`apiServer: {extraArgs: [{name: feature-gates, value: "` + removedGate + `=true"}]}`}}).operator()
	cp1, cp2, survivor := o.servers[0], o.servers[1], o.servers[2]
	founding, err := os.ReadFile(filepath.Join(o.rig.Dir(), "cluster.yaml"))
	o.must(err)
	o.dryRun() // waits until the directory has the first revision
	o.contains(o.kubectl(getKubeadmConfig...), removedGate, "kubernetesVersion: "+images.KubernetesVersion)

	// A survivor that has taken the snapshot itself can derive the later flags from its own manifests.
	t.Logf("saving a snapshot on %s", cp1.Name)
	o.kubectl("create", "configmap", "before-snapshot")
	var path string
	o.eventually(time.Minute, "a snapshot", func() error {
		path, err = cp1.Exec(o.ctx, "bootstrap", "snapshot")
		return err
	})
	snapshot, err := cp1.ReadFile(o.ctx, strings.TrimSpace(path))
	o.must(err)
	o.must(survivor.WriteFile(o.ctx, "/root/before.age", snapshot, 0o600))
	o.kubectl("create", "configmap", "after-snapshot")

	t.Logf("upgrading to %s, and replacing --feature-gates with --event-ttl", next.Version)
	o.file.Spec.Kubernetes.APIServer.ExtraArgs = extraArg("event-ttl", "2h")
	output := o.order(next)
	o.awaitVersion(next.Version)
	o.awaitReconfigured(output)
	o.expectUpgradedControlPlanes(next.Version)

	t.Logf("powering off %s and %s, and restoring the snapshot on %s", cp1.Name, cp2.Name, survivor.Name)
	o.lose(cp1, cp2)
	o.gone(cp1)
	o.gone(cp2)
	// One of three servers is too few to vote for bootstrap restore.
	o.restore(survivor, "bootstrap recover --confirm-dead cp1,cp2 --from /root/before.age")
	o.eventually(time.Minute, "an object from before the snapshot", func() error { return o.has("configmap/before-snapshot", true) })
	o.eventually(time.Minute, "no object from after the snapshot", func() error { return o.has("configmap/after-snapshot", false) })
	for _, name := range []string{cp1.Name, cp2.Name} {
		o.eventually(2*time.Minute, "bootstrap replace "+name, func() error {
			output, err = survivor.Exec(o.ctx, "bootstrap", "replace", "--yes", name)
			return err
		})
		t.Logf("$ bootstrap replace --yes %s\n%s", name, output)
	}
	if err := o.within(2*time.Minute, func() error { return o.checkKubeadmConfig(next.Version) }); err != nil {
		t.Errorf("kubeadm-config was not repaired before the replacements booted: %v", err)
	}

	t.Log("booting two replacements, whose user-data has the former version and flag")
	o.join(string(founding), "cp4", "cp5")
	o.awaitUpkeep(10*time.Minute, "the replacements", func(s member.Status) bool { return idle(s) && s.Upkeep.Kubelet == next.Version })
	o.awaitThree()
	testEtcd(t, o.formation, 3)
	testNodes(t, o.formation)
	o.expectUpgradedControlPlanes(next.Version)
}

var getKubeadmConfig = []string{"-n", "kube-system", "get", "configmap", "kubeadm-config", "-o", "jsonpath={.data.ClusterConfiguration}"}

func (c *formation) checkKubeadmConfig(version string) error {
	config, err := c.rig.Kubectl(c.ctx, getKubeadmConfig...)
	if err == nil && (!strings.Contains(config, "kubernetesVersion: "+version) || !strings.Contains(config, "event-ttl") || strings.Contains(config, removedGate)) {
		err = fmt.Errorf("want %s with event-ttl and without %s, got:\n%s", version, removedGate, config)
	}
	return err
}

func (c *formation) expectUpgradedControlPlanes(version string) {
	c.t.Helper()
	for _, s := range c.servers {
		manifest := c.sh(s, "cat "+layout.APIServer)
		c.contains(manifest, "kube-apiserver:"+version, "--event-ttl=2h")
		if strings.Contains(manifest, removedGate) {
			c.t.Errorf("the API server on %s still has %s:\n%s", s.Name, removedGate, manifest)
		}
	}
	c.eventually(time.Minute, "kubeadm-config to be current", func() error { return c.checkKubeadmConfig(version) })
}
