package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
)

func extraArg(name, value string) []cluster.ExtraArg {
	return []cluster.ExtraArg{{Name: name, Value: value}}
}

// savedRevision returns the revision in the output of bootstrap apply --yes.
func (o *operator) savedRevision(output string) (revision uint64) {
	o.t.Helper()
	_, rest, _ := strings.Cut(output, "Saved revision ")
	if _, err := fmt.Sscanf(rest, "%d.", &revision); err != nil {
		o.t.Fatalf("no revision was saved: %s", output)
	}
	return revision
}

func (o *operator) awaitReconfigured(output string) {
	o.t.Helper()
	revision := o.savedRevision(output)
	o.awaitUpkeep(12*time.Minute, "the reconfiguration", func(s member.Status) bool { return s.Spec.Revision == revision && s.Upkeep.Kubelet != "" && idle(s) })
}

// awaitConfigurationRollback waits until the first control plane has rolled back for the given reason.
func (o *operator) awaitConfigurationRollback(output, reason string) {
	o.t.Helper()
	revision, first := o.savedRevision(output), o.servers[0]
	o.awaitUpkeep(8*time.Minute, "the rollback", func(s member.Status) bool {
		return s.Name != first.Name || s.Spec.Revision == revision && s.Upkeep.State == member.UpkeepRolledBack
	})
	o.contains(o.status(first).Upkeep.Detail, reason)
}

// revert applies the file after a rollback, and waits until upkeep is no longer halted.
func (o *operator) revert() {
	o.t.Helper()
	output := o.save()
	o.eventually(time.Minute, "the first control plane to restart its agent", func() error {
		list, err := readStatus(o.ctx, o.servers[0])
		for _, s := range list {
			if s.Upkeep.State == member.UpkeepRolledBack {
				err = fmt.Errorf("%s: %s", s.Name, s.Upkeep.Detail)
			}
		}
		return err
	})
	o.awaitReconfigured(output)
}

func (o *operator) dryRun() string {
	o.t.Helper()
	data, err := cluster.Marshal(o.file)
	o.must(err)
	o.must(o.servers[0].WriteFile(o.ctx, "/root/cluster.yaml", data, 0o600))
	var output string
	o.eventually(time.Minute, "a dry run", func() error { // the directory gets its first spec after the node is Ready
		output, err = o.servers[0].Exec(o.ctx, "bootstrap", "apply", "-f", "/root/cluster.yaml")
		return err
	})
	return output
}

func (o *operator) expectNoDrift() {
	o.t.Helper()
	if output := o.dryRun(); strings.Contains(output, "differ from") || strings.Contains(output, "cannot check") {
		o.t.Errorf("expected no drift:\n%s", output)
	}
}

func (c *formation) kubeletSettings(s *rig.Server) string {
	return c.kubectl("get", "--raw", "/api/v1/nodes/"+s.Name+"/proxy/configz")
}

func TestReconfigure(t *testing.T) {
	long(t, "it restarts every component several times, 30 minutes")
	o := lives(t, shape{controlPlanes: 1, workers: 1}).operator()
	o.expectNoDrift()
	for _, phase := range []struct {
		name string
		run  func(*operator)
	}{{"components", testAllComponents}, {"drift", testDrift}, {"rollbacks", testComponentRollbacks}, {"repository", testImageRepository}, {"upgrade", testUpgradeWithConfiguration}} {
		if !t.Run(phase.name, func(t *testing.T) { o.t = t; phase.run(o); o.expectNoDrift() }) {
			return
		}
	}
}

func testAllComponents(o *operator) {
	k, cp := &o.file.Spec.Kubernetes, o.servers[0]
	k.Etcd.ExtraArgs, k.Scheduler.ExtraArgs = extraArg("quota-backend-bytes", "4294967296"), extraArg("v", "1")
	k.FeatureGates = map[string]bool{"ContainerCheckpoint": false}
	k.Audit.Policy.Rules = []cluster.AuditRule{{Level: "Metadata"}}
	k.Kubelet["maxPods"], k.KubeProxy["configSyncPeriod"] = 100, "17m0s"
	o.awaitReconfigured(o.save())
	o.contains(o.sh(cp, "pgrep -a etcd; pgrep -a kube-sched; test -s /var/log/kubernetes/audit.log"), "--quota-backend-bytes=4294967296", "--v=1", "ContainerCheckpoint=false")
	for _, s := range o.servers {
		o.contains(o.kubeletSettings(s), `"maxPods":100`)
		o.contains(o.sh(s, "curl -s http://127.0.0.1:10249/configz"), "17m0s")
	}
	o.contains(o.kubectl("-n", "kube-system", "get", "configmap", "kubeadm-config", "kubelet-config", "-o", "yaml"), "4294967296", "maxPods: 100")
	// kubeadm's diff does not know the timeouts from which the startup probes are derived.
	if diff := o.sh(cp, "kubeadm upgrade diff "+k.Version+" | grep '^[-+] ' | grep -v failureThreshold || true"); strings.TrimSpace(diff) != "" {
		o.t.Errorf("plain kubeadm would change the manifests:\n%s", diff)
	}
}

func testDrift(o *operator) {
	cp, worker := o.servers[0], o.servers[1]
	o.sh(cp, `sed 's/^    - kube-scheduler$/&\n    - --profiling=false/' `+layout.Manifests+"/kube-scheduler.yaml > /etc/kubernetes/edit; mv /etc/kubernetes/edit "+layout.Manifests+"/kube-scheduler.yaml")
	o.sh(cp, "export KUBECONFIG="+layout.AdminConf+"; kubectl -n kube-system get configmap kubelet-config -o yaml | sed 's/healthzPort: 10248/healthzPort: 10247/' | kubectl replace -f -")
	o.sh(worker, "echo 'registryPullQPS: 7' >> /var/lib/kubelet/config.yaml")
	output := o.dryRun()
	o.t.Log(output)
	o.contains(output, "No changes", "kube-scheduler.yaml on cp1\n    - --profiling=false", "config.yaml on w1\n    - registryPullQPS: 7", "kubelet-config\n    - healthzPort: 10247\n    + healthzPort: 10248")
	o.awaitReconfigured(o.sh(cp, "bootstrap apply -f /root/cluster.yaml --reconfigure --yes"))
}

func testComponentRollbacks(o *operator) {
	k := &o.file.Spec.Kubernetes
	const processes = "pgrep -x kubelet; pgrep -x kube-proxy"
	before := o.sh(o.servers[1], processes)
	for _, c := range []struct {
		settings           map[string]any
		key, value, reason string
	}{{k.Kubelet, "tlsMinVersion", "VersionTLS99", "VersionTLS99"}, {k.KubeProxy, "configSyncPeriod", "-1s", "ConfigSyncPeriod"}} {
		was, set := c.settings[c.key]
		c.settings[c.key] = c.value
		o.awaitConfigurationRollback(o.save(), c.reason)
		if c.settings[c.key] = was; !set {
			delete(c.settings, c.key)
		}
		o.revert()
	}
	o.contains(o.sh(o.servers[1], processes), before)
}

func testImageRepository(o *operator) {
	const mirror = "mirror.invalid/k8s"
	k := &o.file.Spec.Kubernetes
	k.ImageRepository = mirror + "-typo"
	o.awaitConfigurationRollback(o.save(), "cannot pull "+k.ImageRepository)
	for _, s := range o.servers {
		o.sh(s, "! grep "+mirror+" /etc/containerd/config.toml")
		o.sh(s, `for i in $(kubeadm config images list --kubernetes-version `+k.Version+`); do ctr -n k8s.io images tag $i `+mirror+`/${i##*/}; done`)
	}
	k.ImageRepository = mirror
	o.revert()
	o.kubectl("-n", "kube-system", "rollout", "status", "daemonset/kube-proxy", "deployment/coredns", "--timeout=3m")
	o.contains(o.kubectl("-n", "kube-system", "get", "pods", "-o", "jsonpath={..spec..image}"), mirror+"/etcd:", mirror+"/kube-apiserver:", mirror+"/kube-proxy:", mirror+"/coredns:")
	o.contains(o.sh(o.servers[1], "cat /etc/containerd/config.toml"), mirror+"/pause:")
}

// testUpgradeWithConfiguration also removes the feature gate and the repository of the earlier phases.
func testUpgradeWithConfiguration(o *operator) {
	next, k := nextKubernetes(o.t, images.NextPatch), &o.file.Spec.Kubernetes
	k.FeatureGates, k.ImageRepository, k.APIServer.ExtraArgs = nil, "", extraArg("event-ttl", "2h")
	k.Kubelet["maxPods"], k.KubeProxy["configSyncPeriod"] = 120, "19m0s"
	output := o.order(next)
	manifest := o.sh(o.servers[0], "timeout 5m sh -c 'until grep -qs "+next.Version+" "+layout.APIServer+"; do sleep 0.2; done'; cat "+layout.APIServer)
	if !strings.Contains(manifest, "--event-ttl=2h") || strings.Contains(manifest, "--feature-gates") {
		o.t.Errorf("the new version started with the old configuration:\n%s", manifest)
	}
	o.awaitReconfigured(output)
	o.awaitVersion(next.Version)
	for _, s := range o.servers {
		o.contains(o.kubeletSettings(s), `"maxPods":120`)
		o.contains(o.sh(s, "curl -s http://127.0.0.1:10249/configz"), "19m0s")
	}
}

// The configuration outlives the restore of an older snapshot, and reaches servers with older user-data.
func TestReconfigurationLasts(t *testing.T) {
	long(t, "a restore and three joins, 10 minutes")
	o := lives(t, shape{controlPlanes: 1}).operator()
	o.expectNoDrift()
	k, cp := &o.file.Spec.Kubernetes, o.servers[0]
	founding, err := os.ReadFile(filepath.Join(o.rig.Dir(), "cluster.yaml"))
	o.must(err)
	o.sh(cp, `cp "$(bootstrap snapshot)" /root/before.age`)
	k.Audit.Policy.Rules = []cluster.AuditRule{{Level: "None"}}
	k.Kubelet["cpuManagerPolicy"], k.Kubelet["kubeReserved"], k.KubeProxy["configSyncPeriod"] = "static", map[string]any{"cpu": "100m"}, "17m0s"
	o.awaitReconfigured(o.save())

	o.sh(cp, "systemctl stop kubelet; pkill -KILL -x etcd; bootstrap restore --from /root/before.age --yes")
	o.eventually(5*time.Minute, "kubeadm's ConfigMaps to be repaired", func() error {
		_, err := o.rig.Kubectl(o.ctx, "-n", "kube-system", "get", "configmap", "muster-configuration")
		return err
	})
	o.file.Spec.Servers.ControlPlanes = 3
	output := o.save()
	o.join(string(founding), "cp2", "cp3", "w1")
	o.awaitReady(6 * time.Minute)
	o.awaitReconfigured(output)
	o.expectNoDrift()
	for _, s := range o.servers {
		o.contains(o.sh(s, "cat /var/lib/kubelet/cpu_manager_state; curl -s --retry 7 --retry-connrefused http://127.0.0.1:10249/configz"), `"static"`, "17m0s")
	}
	o.contains(o.sh(o.servers[2], "pgrep -a kube-apiserver"), "--audit-policy-file")
	if turns := o.kubectl("-n", "kube-system", "get", "configmap", "muster-upkeep", "--ignore-not-found", "-o", "yaml"); strings.Contains(turns, "reconfiguration.") {
		t.Errorf("the restore or a server that joined took a turn:\n%s", turns)
	}
}

// Control planes lose their power, page cache included, at each stage of a rollout and of a rollback.
func TestReconfigurationLosesPower(t *testing.T) {
	long(t, "eleven boots, 20 minutes")
	o := lives(t, shape{controlPlanes: 3}).operator()
	o.expectNoDrift()
	k := &o.file.Spec.Kubernetes
	has := func(text, file string) string { return "grep -q '" + text + "' " + file }
	losePower := func(server int, point, reached string) {
		s := o.servers[server]
		_, err := s.Exec(o.ctx, "timeout", "8m", "sh", "-c", "until "+reached+"; do ! grep -o 'rolled-back.*applied' "+layout.Configuration+" >&2 || exit 1; sleep 0.1; done")
		o.must(err)
		o.must(s.PowerLoss(o.ctx))
		o.t.Logf("%s %s lost its power: %s", time.Now().Format(time.TimeOnly), s.Name, point)
		o.must(s.Boot(o.ctx))
	}
	t.Run("rollout", func(t *testing.T) {
		o.t = t
		k.Etcd.ExtraArgs, k.APIServer.ExtraArgs = extraArg("quota-backend-bytes", "4294967296"), extraArg("event-ttl", "2h")
		k.Kubelet["maxPods"], k.KubeProxy["configSyncPeriod"] = 120, "17m0s"
		output := o.save()
		losePower(0, "the plan is recorded", has("applying", layout.Configuration))
		losePower(0, "the API server's manifest", has("event-ttl", layout.APIServer))
		losePower(0, "kube-proxy is restarting", has(`"touched":."kube-proxy"`, layout.Configuration))
		losePower(0, "the ConfigMaps are being written", "! "+has(`"pending"`, layout.Configuration))
		losePower(1, "etcd's manifest", has("4294967296", layout.Manifests+"/etcd.yaml"))
		losePower(1, "the kubelet's configuration", has("maxPods", layout.KubeletData+"/config.yaml"))
		losePower(2, "the turn is claimed", has("reconfiguration", layout.Turn))
		losePower(2, "done, with the turn still held", has(`"done"`, layout.Configuration))
		o.awaitReconfigured(output)
		for _, s := range o.servers {
			o.contains(o.sh(s, "pgrep -a etcd; pgrep -a kube-apiserver; curl -s http://127.0.0.1:10249/configz")+o.kubeletSettings(s), "4294967296", "--event-ttl=2h", "17m0s", `"maxPods":120`)
		}
		testEtcd(t, o.formation, 3)
		o.expectNoDrift()
	})
	t.Run("rollback", func(t *testing.T) {
		o.t = t
		const apiServer = "pgrep -a kube-apiserver"
		manifest, other := o.sh(o.servers[0], "cat "+layout.APIServer), o.sh(o.servers[1], apiServer)
		k.APIServer.ExtraArgs = extraArg("no-such-flag", "1")
		output := o.save()
		losePower(0, "the broken manifest", has("no-such-flag", layout.APIServer))
		losePower(0, "the rollback is recorded", has("rolling-back", layout.Configuration))
		losePower(0, "the former manifest", "! "+has("no-such-flag", layout.APIServer))
		o.awaitConfigurationRollback(output, "unknown flag: --no-such-flag")
		o.contains(o.sh(o.servers[0], "cat "+layout.APIServer)+o.sh(o.servers[1], apiServer), manifest, other)
		testEtcd(t, o.formation, 3)
		testNextHops(t, o.formation, 3)
	})
}
