package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/images/oci"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
)

// testPatchUpgrade upgrades a cluster of one, whose API is away meanwhile. A change by hand is
// named before, and etcd is saved first.
func testPatchUpgrade(t *testing.T, o *operator, next images.Next) {
	o.t = t
	s := o.servers[0]
	o.sh(s, `sed 's/^    - kube-scheduler$/&\n    - --v=1/' `+layout.Manifests+"/kube-scheduler.yaml > /etc/kubernetes/edit; mv /etc/kubernetes/edit "+layout.Manifests+"/kube-scheduler.yaml")
	o.file.Spec.Upkeep.Snapshots.Every = 5 * time.Minute
	o.contains(o.order(next), "from v1.36.3 to "+next.Version, "unless you add them as patches: kube-scheduler.yaml --v.")
	o.awaitVersion(next.Version)
	o.awaitUpkeep(3*time.Minute, "a test restore", func(s member.Status) bool { return !s.Snapshots.Newest.Restored.IsZero() })
	o.contains(o.sh(s, "bootstrap snapshot --list; bootstrap status"), " v1.36.3 ", "last test restore", "only the control planes can decrypt")
	o.contains(o.sh(s, `bootstrap snapshot --unpack "$(bootstrap snapshot)" --to /root/restore; cd /root/restore; find`), "./etcd.db", "pki/ca.key", "spec.json")
	for _, where := range [][]string{{"-n", "kube-system", "get", "configmap", "muster-upkeep", "-o", "yaml"}, {"describe", "node", s.Name}} {
		o.contains(o.kubectl(where...), "upgraded from v1.36.3 to "+next.Version)
	}
}

// A version that does not work is tried by one server, which goes back, and by no other.
func TestKubernetesIsRolledBack(t *testing.T) {
	long(t, "it waits for two time-outs, 15 minutes")
	good := nextKubernetes(t, images.NextPatch)
	c := lives(t, shape{controlPlanes: 3})
	o, first, dir := c.operator(), c.servers[0], t.TempDir()
	held := func(why, apiServer string) {
		c.awaitUpkeep(12*time.Minute, "cp1 to roll back", func(s member.Status) bool {
			if u := s.Upkeep; s.Name != first.Name {
				return strings.Contains(u.Detail, "cp1 rolled back an upgrade") && u.APIServer == images.KubernetesVersion
			}
			return s.Upkeep.State == member.UpkeepRolledBack
		})
		u := c.status(first).Upkeep
		c.contains(u.Kubelet+" "+u.APIServer+" "+u.Detail, images.KubernetesVersion+" "+apiServer, why)
		testNodes(t, c)
		testNextHops(t, c, 3)
	}

	crashes := good
	archive, err := os.Create(filepath.Join(dir, "kube-apiserver_bad.tar"))
	c.must(err)
	c.must(errors.Join(oci.Write(archive, oci.Image{Name: "registry.k8s.io/kube-apiserver:" + good.Version, Arch: "amd64",
		Files: []oci.File{{Path: "usr/local/bin/kube-apiserver", Source: binary(t, "userdata"), Mode: 0o755}}}), archive.Close()))
	crashes.Images = append([]string{archive.Name()}, good.Images[1:]...)
	client := c.askOften()
	o.order(crashes)
	held("kube-apiserver", images.KubernetesVersion)
	client.atMost(t, 2)

	for _, s := range c.servers {
		c.sh(s, "crictl rmi registry.k8s.io/kube-apiserver:"+good.Version)
	}
	good.Programs["kubelet"] = filepath.Join(dir, "kubelet")
	c.must(os.WriteFile(good.Programs["kubelet"], []byte("#!/bin/sh\n[ \"$1\" = --version ] && echo Kubernetes "+good.Version+"\n"), 0o755))
	o.order(good)
	c.awaitUpkeep(2*time.Minute, "the other pins", func(s member.Status) bool { return s.Spec.Revision == 2 || s.Name == first.Name })
	c.eventually(time.Minute, "cp1 to have them", func() error {
		_, err := first.Exec(c.ctx, "grep", `"revision":2`, layout.Spec)
		return err
	})
	const pod = "pgrep -x kube-proxy"
	before := c.sh(first, pod)
	c.sh(first, "rm "+layout.KubernetesUpgrade+"; systemctl restart muster") // as the runbook says
	held("kubelet", good.Version)                                            // systemd sees it exit while it starts, or the node never reports
	c.contains(c.sh(first, pod), before)
}

// Each control plane loses its power at four points of its upgrade, page cache included.
func TestUpgradeLosesPower(t *testing.T) {
	long(t, "twelve boots, 20 minutes")
	next := nextKubernetes(t, images.NextPatch)
	c := lives(t, shape{controlPlanes: 3})
	c.operator().order(next)
	manifest := func(name string) string {
		return "grep -q " + next.Version + " " + layout.Manifests + "/" + name + ".yaml"
	}
	for i, p := range []struct{ point, reached string }{
		{"the way back is written", "test -e " + layout.KubernetesUpgrade},
		{"the API server's manifest", manifest("kube-apiserver")},
		{"the scheduler's manifest", manifest("kube-scheduler")},
		{"the kubelet is being exchanged", "test -e /usr/local/bin/kubelet.former"},

		{"kubeadm has begun", "ls /etc/kubernetes/tmp/*"},
		{"the controller manager's manifest", manifest("kube-controller-manager")},
		{"the kubelet's configuration", "test /var/lib/kubelet/config.yaml -nt " + layout.Turn},
		{"done, with the turn still held", "grep -q '\"done\"' " + layout.KubernetesUpgrade},

		{"the turn is claimed", "grep -q upgrade " + layout.Turn},
		{"no API server runs", manifest("kube-apiserver") + " && ! pgrep -x kube-apiserver"},
		{"kubeadm is exchanged", "test /usr/local/bin/kubeadm -nt " + layout.Turn},
		{"etcd's manifest", "test " + layout.Manifests + "/etcd.yaml -nt " + layout.Turn},
	} {
		s := c.servers[i/4]
		_, err := s.Exec(c.ctx, "timeout", "10m", "sh", "-c", "until "+p.reached+"; do ! grep -q returned "+layout.KubernetesUpgrade+" || exit 1; sleep 0.2; done 2>/dev/null")
		c.must(err)
		c.must(s.PowerLoss(c.ctx))
		t.Logf("%s %s lost its power: %s", time.Now().Format(time.TimeOnly), s.Name, p.point)
		c.must(s.Boot(c.ctx))
	}
	c.awaitVersion(next.Version)
	testEtcd(t, c, 3)
	testNextHops(t, c, 3)
}

// An upgrade waits for a control plane that is off, from the start or in the middle, and for the
// end of a pause. A server that joins meanwhile has its turn later.
func TestUpgradeIsInterrupted(t *testing.T) {
	long(t, "an upgrade of four servers, 15 minutes")
	next := nextKubernetes(t, images.NextPatch)
	c := lives(t, shape{controlPlanes: 3})
	o, cp1, cp2, cp3 := c.operator(), c.servers[0], c.servers[1], c.servers[2]
	says := func(s *rig.Server, want string) {
		c.eventually(8*time.Minute, s.Name+" to say "+want, func() error {
			c.pause(2 * time.Second)
			list, err := readStatus(c.ctx, s)
			for _, one := range list {
				if u := one.Upkeep; one.Name == s.Name {
					if err = fmt.Errorf("%s %s: %s", u.Kubelet, u.State, u.Detail); strings.Contains(err.Error(), want) {
						t.Log(s.Name, err)
						return nil
					}
				}
			}
			return cmp.Or(err, errors.New("it has no name yet"))
		})
	}
	const waits = images.KubernetesVersion + " waiting: "
	c.must(cp3.PowerOff(c.ctx))
	o.order(next)
	says(cp1, waits+"cp3 is unreachable")
	c.must(cp3.Boot(c.ctx))
	says(cp1, " running: ")

	o.file.Spec.Upkeep.Paused = true
	o.save()
	says(cp1, next.Version+" : ")
	says(cp2, waits+"upkeep is paused")
	c.addWorker("w1")
	says(c.servers[3], waits+"upkeep is paused")

	c.must(cp3.PowerLoss(c.ctx))
	o.file.Spec.Upkeep.Paused = false
	o.save()
	says(cp2, waits+"cp3 is unreachable")
	c.must(cp3.Boot(c.ctx))
	c.awaitVersion(next.Version)
	testEtcd(t, c, 3)
}
