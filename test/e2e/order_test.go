package e2e

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
)

// recipe says where tests build what is in no server's image.
func recipe(t *testing.T) images.Options {
	t.Helper()
	testImage(t)
	cache, err := images.DefaultCache(os.Getenv("MUSTER_CACHE"))
	if err != nil {
		t.Fatal(err)
	}
	return images.Options{Cache: cache, Log: os.Stderr}
}

func nextKubernetes(t *testing.T, version string) images.Next {
	t.Helper()
	next, err := images.EnsureNext(t.Context(), recipe(t), version)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

// operator changes the cluster file of a running cluster, and has a mirror for what it pins.
type operator struct {
	*formation
	file        cluster.Cluster
	mirror, dir string
}

func (c *formation) operator() *operator {
	c.t.Helper()
	data, err := os.ReadFile(filepath.Join(c.rig.Dir(), "cluster.yaml"))
	c.must(err)
	file, problems := cluster.Parse("cluster.yaml", data)
	c.must(cluster.Err(problems))
	o := &operator{formation: c, file: file, dir: c.t.TempDir()}
	o.mirror = new(site).serve(c, 8085, http.FileServer(http.Dir(o.dir)))
	return o
}

// save applies the file, and returns what the command says.
func (o *operator) save() (said string) {
	o.t.Helper()
	data, err := cluster.Marshal(o.file)
	o.must(err)
	o.must(o.servers[0].WriteFile(o.ctx, "/root/cluster.yaml", data, 0o600))
	o.eventually(time.Minute, "bootstrap apply", func() error { // the agent may be restarting
		said, err = o.servers[0].Exec(o.ctx, "bootstrap", "apply", "-f", "/root/cluster.yaml", "--yes")
		return err
	})
	return said
}

// order puts a version of Kubernetes on the mirror, pins it, and applies that.
func (o *operator) order(next images.Next) (said string) {
	o.t.Helper()
	spec, files := &o.file.Spec, maps.Clone(next.Programs)
	spec.Kubernetes.Version, spec.Artifacts = next.Version, cluster.Artifacts{Mirrors: []string{o.mirror}, Architectures: []string{"amd64"}}
	for _, archive := range next.Images {
		name, _, _ := strings.Cut(path.Base(archive), "_")
		files[cluster.ImageArtifact(name)] = archive
		spec.Artifacts.Images = append(spec.Artifacts.Images, cluster.ImageArchive{Name: name, URLs: []string{o.mirror + "/" + path.Base(archive)}})
	}
	var lock cluster.Lock
	for _, a := range spec.Wanted() {
		// The servers run these versions of containerd and the like, so their digests are not used.
		pin := cluster.Pin{Name: a.Name, Version: a.Version, URLs: a.URLs, AMD64: cluster.Digest{SHA256: cmp.Or(spec.Agent.SHA256["amd64"], strings.Repeat("1", 64)), Size: 1}}
		if file := files[a.Name]; file != "" {
			data, err := os.ReadFile(file)
			pin.AMD64 = cluster.Digest{SHA256: fmt.Sprintf("%x", sha256.Sum256(data)), Size: int64(len(data))}
			at := strings.NewReplacer(o.mirror, o.dir, "ARCH", "amd64").Replace(a.URLs[0])
			o.must(errors.Join(err, os.MkdirAll(filepath.Dir(at), 0o755), os.RemoveAll(at), os.Symlink(file, at)))
		}
		lock.Artifacts = append(lock.Artifacts, pin)
	}
	data, err := lock.Marshal()
	o.must(errors.Join(err, o.servers[0].WriteFile(o.ctx, "/root/cluster.lock.yaml", data, 0o600)))
	said = o.save()
	o.t.Log(said)
	return said
}

// awaitUpkeep waits until every server says what is expected, and logs what they say on the way.
// Never may two be at work, nor, unless that is what is waited for, one roll back.
func (c *formation) awaitUpkeep(limit time.Duration, what string, reached func(member.Status) bool) {
	c.t.Helper()
	began, said := time.Now(), map[string]string{}
	c.eventually(limit, what, func() error {
		c.pause(2 * time.Second)
		list, err := readStatus(c.ctx, c.servers[len(c.servers)-1])
		var busy []string
		for _, s := range list {
			u := s.Upkeep
			text := fmt.Sprint(s.Phase, " ", u.Kubelet, " ", u.Task, " ", u.State, " ", u.Detail, s.Etcd, s.Restore, s.Snapshots.Problem)
			if text != said[s.Name] {
				said[s.Name] = text
				c.t.Logf("%4.0f s %s: %s", time.Since(began).Seconds(), s.Name, text)
			}
			if u.State == member.UpkeepRunning {
				busy = append(busy, s.Name)
			}
			if len(busy) > 1 || u.State == member.UpkeepRolledBack && !reached(s) {
				c.t.Fatalf("at work: %v; %s: %s", busy, s.Name, text)
			}
			if s.Time.IsZero() || !reached(s) {
				err = fmt.Errorf("%s: %s", s.Name, text)
			}
		}
		if err == nil && len(list) != len(c.servers) {
			err = fmt.Errorf("status lists %d servers", len(list))
		}
		return err
	})
	c.t.Logf("%s: %s", what, time.Since(began).Round(time.Second))
}

func idle(s member.Status) bool {
	return s.Phase == member.Ready && s.Upkeep.Kubelet != "" && s.Upkeep.Task == ""
}

// awaitVersion waits until all run a version, with the settings that they had.
func (c *formation) awaitVersion(version string) {
	c.t.Helper()
	c.awaitUpkeep(time.Duration(3+8*len(c.servers))*time.Minute, "Kubernetes "+version, func(s member.Status) bool { return idle(s) && s.Upkeep.Kubelet == version })
	for _, line := range strings.Split(strings.TrimSpace(c.kubectl("get", "nodes", "--no-headers")), "\n") {
		c.contains(line, " Ready ", version)
	}
	c.contains(c.kubectl("-n", "kube-system", "get", "daemonset/kube-proxy", "configmap/kubeadm-config", "-o", "yaml"), "kube-proxy:"+version, "kubernetesVersion: "+version, "shutdown-delay-duration")
	for _, s := range c.servers {
		c.contains(c.sh(s, "cat /var/lib/kubelet/config.yaml; kubeadm version"), "address: "+s.Addr.String(), version)
	}
}

func (c *formation) sh(s *rig.Server, script string) string {
	c.t.Helper()
	out, err := s.Exec(c.ctx, "sh", "-ec", script)
	if err != nil {
		c.must(fmt.Errorf("%w\n%s", err, out))
	}
	return out
}

func (c *formation) contains(text string, wants ...string) {
	c.t.Helper()
	if missing := slices.DeleteFunc(wants, func(want string) bool { return strings.Contains(text, want) }); len(missing) > 0 {
		c.t.Errorf("expected %q in\n%s", missing, text)
	}
}

// awaitSays waits until bootstrap status on a server has all these texts.
func (c *formation) awaitSays(s *rig.Server, limit time.Duration, wants ...string) {
	c.t.Helper()
	began := time.Now()
	c.eventually(limit, fmt.Sprintf("%s to say %q", s.Name, wants), func() error {
		out, err := s.Exec(c.ctx, "bootstrap", "status")
		if err == nil && slices.ContainsFunc(wants, func(want string) bool { return !strings.Contains(out, want) }) {
			c.pause(time.Second)
			err = errors.New(out)
		}
		return err
	})
	c.t.Logf("%s said %q after %s", s.Name, wants, time.Since(began).Round(100*time.Millisecond))
}
