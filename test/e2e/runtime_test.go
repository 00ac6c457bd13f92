package e2e

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/mirror"
	"github.com/mustermetal/muster/test/rig/machine"
)

// lockNextContainerd publishes the image's programs and images.NextContainerd on the operator's mirror, and
// runs userdata lock --update. It writes o.file to dir/cluster.yaml, and the lock file next to it.
func (o *operator) lockNextContainerd(dir string) {
	o.t.Helper()
	bin, err := images.EnsureNextContainerd(o.ctx, recipe(o.t))
	o.must(errors.Join(err, mirror.Lay(o.dir, testImage(o.t).Lower)))
	spec := &o.file.Spec
	spec.Artifacts = cluster.Artifacts{Mirrors: []string{o.mirror}, Architectures: []string{"amd64"}}
	if len(spec.Agent.SHA256) == 0 {
		spec.Agent.From = cluster.AgentFromImage
	}
	o.publishRelease("containerd", images.NextContainerd, o.packBin(filepath.Dir(bin)))

	from, file := o.t.TempDir(), filepath.Join(dir, "cluster.yaml") // the mirror is in the router's namespace
	data, err := cluster.Marshal(o.file)
	o.must(errors.Join(err, os.WriteFile(file, data, 0o600), os.Symlink(o.dir, filepath.Join(from, strings.TrimPrefix(o.mirror, "http://")))))
	o.t.Log(o.run("env", "XDG_CACHE_HOME="+o.t.TempDir(), binary(o.t, "userdata"), "lock", "--update", "-f", file, "--from", from))
}

// packBin returns dir/bin as an archive, in the layout of containerd's releases.
func (o *operator) packBin(dir string) []byte {
	o.t.Helper()
	archive, err := machine.Output(o.ctx, "tar", "-C", dir, "-I", "gzip -1", "-cf", "-", "bin")
	o.must(err)
	return []byte(archive)
}

// publishRelease puts a patch release of an artifact on the mirror, and returns its pin.
func (o *operator) publishRelease(name, version string, data []byte) cluster.Pin {
	o.t.Helper()
	pin := cluster.Pin{Name: name, Version: version, AMD64: cluster.Digest{SHA256: fmt.Sprintf("%x", sha256.Sum256(data)), Size: int64(len(data))}}
	for _, a := range o.file.Spec.WantedWith(cluster.Lock{Artifacts: []cluster.Pin{pin}}) {
		if a.Name == name {
			file := strings.Replace(a.At("amd64")[0], o.mirror, o.dir, 1)
			o.must(mirror.Put(file, data, strings.ReplaceAll(a.Sums[0], "FILE", filepath.Base(file))))
			pin.URLs = a.URLs
		}
	}
	return pin
}

// runtimeOperator applies variations of a lock file to one control plane and one worker.
type runtimeOperator struct {
	*operator
	pinned   cluster.Lock
	revision uint64
}

func newRuntimeOperator(t *testing.T) *runtimeOperator {
	o := &runtimeOperator{operator: lives(t, shape{controlPlanes: 1, workers: 1, podNetwork: cluster.PodNetworkFlannel}).operator()}
	dir := t.TempDir()
	o.lockNextContainerd(dir)
	data, err := os.ReadFile(filepath.Join(dir, "cluster.lock.yaml"))
	lock, problems := cluster.ParseLock("cluster.lock.yaml", data)
	o.must(errors.Join(err, cluster.Err(problems)))
	o.pinned = lock
	return o
}

func (o *runtimeOperator) applyWith(changes ...cluster.Pin) (said string) {
	o.t.Helper()
	lock := cluster.Lock{Artifacts: changes}
	for _, p := range o.pinned.Artifacts {
		if _, changed := lock.Find(p.Name); !changed {
			lock.Artifacts = append(lock.Artifacts, p)
		}
	}
	data, err := lock.Marshal()
	o.must(errors.Join(err, o.servers[0].WriteFile(o.ctx, "/root/cluster.lock.yaml", data, 0o600)))
	o.revision++
	said = o.save()
	o.t.Log(said)
	o.eventually(time.Minute, "the agents to restart with the revision", func() error {
		list, err := readStatus(o.ctx, o.servers[1])
		if slices.ContainsFunc(list, func(s member.Status) bool { return s.Spec.Revision != o.revision }) {
			err = errors.New("a server has another revision")
		}
		return err
	})
	return said
}

func runsComponent(s member.Status, name, version string) bool {
	return slices.ContainsFunc(s.Runtime, func(c member.Component) bool { return c.Name == name && c.Version == version })
}

func (o *runtimeOperator) awaitComponent(name, version string) {
	o.t.Helper()
	o.awaitUpkeep(6*time.Minute, name+" "+version, func(s member.Status) bool { return idle(s) && runsComponent(s, name, version) })
}

// awaitRollback waits until cp1 has rolled back for a reason, and both servers run the previous version.
func (o *runtimeOperator) awaitRollback(name, version, reason string) {
	o.t.Helper()
	o.awaitUpkeep(4*time.Minute, "the rollback of "+name, func(s member.Status) bool {
		return runsComponent(s, name, version) && (s.Upkeep.State == member.UpkeepRolledBack) == (s.Role == member.ControlPlane)
	})
	o.awaitSays(o.servers[1], time.Minute, "cp1 rolled back a runtime upgrade", reason)
}

func TestRuntimeIsUpgraded(t *testing.T) {
	o := newRuntimeOperator(t)
	cp, worker, runc := o.servers[0], o.servers[1], cluster.DefaultVersions().Runc
	o.kubectl("create", "deployment", "kept", "--image", "registry.k8s.io/pause:3.10.2")
	o.kubectl("rollout", "status", "deployment/kept", "--timeout=2m")
	containers := func() string {
		return o.sh(cp, "pgrep -x etcd; pgrep -x kube-apiserver") + o.sh(worker, "pgrep -x flanneld") +
			o.kubectl("get", "pods", "-o", "jsonpath={..containerID} {..restartCount} {..ready}")
	}
	before, client := containers(), o.askOften()
	o.contains(o.applyWith(), "This changes containerd from "+cluster.DefaultVersions().Containerd+" to "+images.NextContainerd+" on cp1")
	o.awaitComponent("containerd", images.NextContainerd)
	o.contains(o.sh(worker, "crictl version; bootstrap status"), "RuntimeVersion:  "+images.NextContainerd, "runtime: containerd "+images.NextContainerd)
	o.contains(o.save(), "No changes")

	// With this runc the node stays Ready.
	o.applyWith(o.publishRelease("runc", "v1.5.99", []byte("#!/bin/sh\n[ \"$1\" = --version ] && echo runc version 1.5.99\n")))
	o.awaitRollback("runc", runc, "new pods fail to start")
	o.awaitSays(worker, time.Minute, "upkeep is halted on all other servers")
	client.atMost(t, 0)
	if after := containers(); after != before {
		t.Errorf("the containers were\n%s\nand are\n%s", before, after)
	}

	// The only control plane loses its power with a containerd in place that cannot start etcd.
	broken := t.TempDir()
	o.must(os.Mkdir(broken+"/bin", 0o755))
	for _, name := range []string{"containerd", "containerd-shim-runc-v2", "ctr"} {
		const script = "#!/bin/sh\n[ \"$1\" = --version ] && exit\nsleep 5\necho this build is broken >&2\nexit 1\n"
		o.must(os.WriteFile(broken+"/bin/"+name, []byte(script), 0o755))
	}
	o.applyWith(o.publishRelease("containerd", "v2.3.99", o.packBin(broken)))
	o.sh(cp, "timeout 3m sh -c 'until systemctl is-active containerd | grep -qx activating; do sleep 0.2; done'; grep -q undo "+layout.RuntimeUpgrade)
	o.must(cp.PowerLoss(o.ctx))
	o.must(cp.Boot(o.ctx))
	o.awaitRollback("containerd", images.NextContainerd, "containerd v2.3.99 was rolled back")

	o.applyWith()
	o.awaitComponent("containerd", images.NextContainerd)
	for _, s := range o.servers {
		if left := o.sh(s, "find /usr/local /opt/cni /etc/kubernetes -name '.muster-*' -o -name 'muster-trial*'"); left != "" {
			t.Errorf("left on %s: %s", s.Name, left)
		}
	}
}

func TestFlannelIsUpgraded(t *testing.T) {
	o := newRuntimeOperator(t)
	daemon, plugin := cluster.FlannelImages()
	// The servers have no registry, so a release is an image that they have, under flannel's name.
	release := func(version string, content cluster.Image) cluster.Pin {
		o.file.Spec.Artifacts.Versions.Flannel = version
		digest := strings.Fields(o.sh(o.servers[0], "ctr -n k8s.io images list name=="+content.String()+" | tail -1"))[2]
		for _, s := range o.servers {
			o.sh(s, fmt.Sprintf("ctr -n k8s.io images tag --force --local %s %s/%s@%s", content, daemon.Registry, daemon.Repository, digest))
		}
		url := fmt.Sprintf("%s/%s/v2/%s/manifests/%s", o.mirror, daemon.Registry, daemon.Repository, version)
		return cluster.Pin{Name: daemon.Pin, Version: version, URLs: []string{url}, AMD64: cluster.Digest{SHA256: strings.TrimPrefix(digest, "sha256:"), Size: 1}}
	}
	const next = "v0.28.98"
	o.awaitComponent("flannel", daemon.Tag)
	o.contains(o.applyWith(release(next, daemon)), "This changes flannel from "+daemon.Tag+" to "+next)
	o.awaitComponent("flannel", next)

	pods := func() []string { return strings.Fields(o.kubectl("-n", "kube-flannel", "get", "pods", "-o", "name")) }
	before := pods()
	o.applyWith(release("v0.28.99", plugin)) // it has no flanneld
	o.awaitRollback("flannel", next, "keeps exiting")
	if after := pods(); slices.Contains(after, before[0]) == slices.Contains(after, before[1]) {
		t.Errorf("the broken image should have replaced exactly one pod: %v became %v", before, after)
	}
	o.applyWith(release(next, daemon))
	o.awaitComponent("flannel", next)
	o.kubectl("-n", "kube-flannel", "rollout", "status", "daemonset/kube-flannel-ds", "--timeout=10s")
}
