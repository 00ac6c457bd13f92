package e2e

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/mirror"
	"github.com/mustermetal/muster/test/rig"
)

// A server with Debian, cloud-init and nothing of Kubernetes becomes a node of what
// the lock file pins, while one mirror is dead, one gives other files and one stands
// still; and it needs none of them after a reboot. When they are all gone another server
// comes, and has everything from the first.
func TestBareServer(t *testing.T) {
	image := testImage(t)
	layers := image.Lower
	c := begin(t, rig.Image{Lower: layers[len(layers)-1:]}) // Debian's; no store of images
	s := c.mirrors(layers)
	c.servers = []*rig.Server{s.server}
	c.bootAll()
	c.eventually(3*time.Minute, "status to name the three bad mirrors", func() error {
		list, err := readStatus(c.ctx, s.server)
		if err != nil {
			return err
		}
		said := strings.Join(list[0].Preparation.Artefacts.Faults, "\n")
		for _, want := range []string{s.dead + ": dial tcp ", s.corrupt + ": wrong file: sha256 is ", s.slow + ": too slow: "} {
			if !strings.Contains(said, want) {
				return fmt.Errorf("status does not say %q of the mirrors:\n%s", want, said)
			}
		}
		return nil
	})
	c.awaitReady(6 * time.Minute)
	s.isNode(c)
	p := c.status(s.server).Preparation
	t.Logf("%d artefacts, %d MB; the good mirror was asked %d times; faults: %q", p.Artefacts.Done, p.Artefacts.Bytes/1e6, s.asked.Load(), p.Artefacts.Faults)
	if p.Step != "" || p.Artefacts.Done != s.artefacts || p.Artefacts.Bytes != p.Artefacts.Size {
		t.Errorf("preparation ended as %+v, expected all of %d artefacts", p, s.artefacts)
	}
	before := s.asked.Load()
	c.must(s.server.Reboot(c.ctx))
	c.awaitReady(4 * time.Minute)
	if n := s.asked.Load() - before; n != 0 {
		t.Errorf("after a reboot the mirror was asked %d times, expected none", n)
	}
	testLateWithoutMirrors(t, c, s)
}

// A server comes later, when no mirror is left: it has everything from the server that
// is there, archives of images among it.
func testLateWithoutMirrors(t *testing.T, c *formation, s *site) {
	for _, stop := range s.stop {
		stop()
	}
	late := addWorker(c, "w1")
	c.servers = append(c.servers, late)
	c.must(late.Boot(c.ctx))
	c.awaitReady(6 * time.Minute)
	p := c.status(late).Preparation
	if p.Artefacts.Done != s.artefacts || p.Artefacts.Bytes != p.Artefacts.Size || len(p.Artefacts.Faults) > 0 {
		t.Errorf("preparation of the late server ended as %+v, expected all of %d artefacts without a fault", p, s.artefacts)
	}
	journal, err := late.Exec(c.ctx, "journalctl", "--no-pager", "-o", "cat", "-u", "muster")
	c.must(err)
	from := fmt.Sprintf("from=\"server %s\"", s.server.Addr)
	if got := strings.Count(journal, from); got != s.artefacts {
		t.Errorf("%d artefacts came %s, expected %d; the journal says\n%s", got, from, s.artefacts, journal)
	}
	out, err := s.server.Exec(c.ctx, "kubectl", "--kubeconfig", "/etc/kubernetes/admin.conf", "get", "nodes", "--no-headers")
	if err != nil || strings.Count(out, " Ready ") != 2 {
		t.Errorf("the nodes are (%v)\n%s", err, out)
	}
	t.Logf("the late server had %d MB from the one that was there", p.Artefacts.Bytes/1e6)
}

// All mirrors give other files: nothing is installed, and status says why.
func TestBareServerCorruptMirrors(t *testing.T) {
	long(t, "one of TestBareServer's mirrors gives other files, too")
	image := testImage(t)
	layers := image.Lower
	c := begin(t, rig.Image{Lower: layers[len(layers)-1:]})
	s := c.mirrors(layers)
	s.spoilt.Store(true)
	c.servers = []*rig.Server{s.server}
	c.bootAll()
	c.eventually(4*time.Minute, "status to say that nothing can be had", func() error {
		list, err := readStatus(c.ctx, s.server)
		if err != nil {
			return err
		}
		for _, want := range []string{"cannot download kubelet: ", s.good + "/dl.k8s.io/release/v1.36.3/bin/linux/amd64/kubelet: wrong file: sha256 is "} {
			if !strings.Contains(list[0].Problem, want) {
				return fmt.Errorf("the problem is %q, expected %q in it", list[0].Problem, want)
			}
		}
		return nil
	})
	if out, err := s.server.Exec(c.ctx, "sh", "-c", "ls /usr/local/bin /usr/local/sbin /opt/cni/bin /var/lib/muster/artifacts"); err != nil || strings.Contains(out, "kube") || strings.Contains(out, "containerd") || strings.Contains(out, "runc") {
		t.Errorf("something was installed (%v):\n%s", err, out)
	}
	// The mirror is repaired, and ten minutes later it would be asked again; a restart
	// of the agent does not wait for that.
	s.spoilt.Store(false)
	if _, err := s.server.Exec(c.ctx, "systemctl", "restart", "muster"); err != nil {
		t.Fatal(err)
	}
	c.awaitReady(6 * time.Minute)
	s.isNode(c)
}

// isNode asks Kubernetes on the server itself: this rig's image has no kubectl.
func (s *site) isNode(c *formation) {
	c.t.Helper()
	c.eventually(time.Minute, "Kubernetes to have the node as it was pinned", func() error {
		out, err := s.server.Exec(c.ctx, "kubectl", "--kubeconfig", "/etc/kubernetes/admin.conf", "get", "nodes", "--no-headers", "-o", "wide")
		if err != nil {
			return err
		}
		for _, want := range []string{s.server.Name, " Ready ", "v1.36.3", "containerd://2.3.8"} {
			if !strings.Contains(strings.ReplaceAll(out, "containerd://v", "containerd://"), want) {
				return fmt.Errorf("%q has no %q", out, want)
			}
		}
		return nil
	})
}

// site is where one bare server gets everything.
type site struct {
	server                    *rig.Server
	dead, corrupt, slow, good string // base URLs
	asked                     atomic.Int64
	spoilt                    atomic.Bool // the good mirror gives other files too
	artefacts                 int
	stop                      []func() // of the mirrors
}

// mirrors serves what the image holds in the ToR's namespace, pins it with userdata
// lock, and adds a server whose user-data has the pins.
func (c *formation) mirrors(layers []string) *site {
	c.t.Helper()
	s := &site{}
	from := c.t.TempDir() // for lock --from, which has the host in the path
	dir := filepath.Join(from, strings.TrimPrefix(c.base(8084), "http://"))
	s.dead = c.base(8081)
	files := http.FileServer(http.Dir(dir))
	s.good = s.serve(c, 8084, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.asked.Add(1)
		if s.spoilt.Load() {
			w = inverted{w}
		}
		files.ServeHTTP(w, r)
	}))
	s.corrupt = s.serve(c, 8082, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { files.ServeHTTP(inverted{w}, r) }))
	s.slow = s.serve(c, 8083, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "100000000")
		_, _ = w.Write([]byte("x"))
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))

	c.must(mirror.Lay(dir, layers))
	names := c.archives(dir)
	s.artefacts = 7 + len(names)
	var archives []string
	for _, n := range names {
		archives = append(archives, fmt.Sprintf(`{name: %s, urls: ["%s/%s.tar"]}`, n, s.good, n))
	}
	agent, err := os.ReadFile(binary(c.t, "bootstrap"))
	c.must(err)
	sum := sha256.Sum256(agent)
	c.must(os.WriteFile(filepath.Join(c.rig.Files(), "bootstrap"), agent, 0o755))
	spec := rig.Cluster{Servers: 1, ControlPlanes: 1, AgentSHA256: hex.EncodeToString(sum[:]), Artifacts: fmt.Sprintf(
		`{mirrors: ["%s"], architectures: [amd64], versions: %s, images: [%s]}`,
		strings.Join([]string{s.dead, s.corrupt, s.slow, s.good}, `", "`), mirror.Versions, strings.Join(archives, ", "))}
	c.must(mirror.Put(filepath.Join(from, rig.MetadataAddr.String(), "files", "bootstrap"), agent, "bootstrap.sha256"))
	c.t.Log(c.lock(from, spec))
	servers, err := c.rig.AddCluster(c.ctx, binary(c.t, "userdata"), spec)
	c.must(err)
	s.server = servers[0]
	return s
}

// lock runs userdata lock --from on a directory.
func (c *formation) lock(from string, spec rig.Cluster, flags ...string) string {
	c.t.Helper()
	file, err := rig.ClusterFile(spec)
	c.must(err)
	path := filepath.Join(from, "cluster.yaml")
	c.must(os.WriteFile(path, file, 0o644))
	return c.run(append([]string{binary(c.t, "userdata"), "lock", "-f", path, "--lock", c.rig.LockFile(), "--from", from}, flags...)...)
}

// archives lays those of Kubernetes that the image's store was filled from.
func (c *formation) archives(dir string) (names []string) {
	c.t.Helper()
	all, err := images.Archives(c.ctx, recipe(c.t))
	c.must(err)
	for _, file := range all {
		if name, _, _ := strings.Cut(filepath.Base(file), "_"); name != "web" && name != "kube-network-policies" && !strings.HasPrefix(name, "flannel") {
			c.must(os.Symlink(file, filepath.Join(dir, name+".tar")))
			names = append(names, name)
		}
	}
	return names
}

// base is the URL of a port at the metadata service's address.
func (c *formation) base(port uint16) string {
	return "http://" + netip.AddrPortFrom(rig.MetadataAddr, port).String()
}

// serve answers in the ToR's namespace: a socket belongs to the namespace in which it
// was made, whoever reads it.
func (s *site) serve(c *formation, port uint16, h http.Handler) string {
	c.t.Helper()
	var l net.Listener
	c.must(fabric.In(c.rig.RouterNamespace(), func() (err error) {
		l, err = net.Listen("tcp", netip.AddrPortFrom(rig.MetadataAddr, port).String())
		return err
	}))
	server := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = server.Serve(l) }() // ends with Close
	s.stop = append(s.stop, func() { _ = server.Close() })
	c.t.Cleanup(func() { _ = server.Close() })
	return c.base(port)
}

// inverted turns every bit of a body.
type inverted struct{ http.ResponseWriter }

func (i inverted) Write(b []byte) (int, error) {
	turned := make([]byte, len(b))
	for j := range b {
		turned[j] = ^b[j]
	}
	return i.ResponseWriter.Write(turned)
}
