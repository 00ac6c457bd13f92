package main

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

// newCorporateSite returns a site from init --inventory with an SSH key, a proxy, a CA certificate
// and a lock file with container images.
func newCorporateSite(t *testing.T, servers int) *site {
	s := &site{T: t, dir: t.TempDir()}
	inventory := "name,ip,mac,gateway\n"
	for i := range servers {
		inventory += fmt.Sprintf("server%d,10.20.0.%d/24,52:54:00:12:34:%02x,10.20.0.1\n", i, 11+i, i)
	}
	s.write("servers.csv", []byte(inventory))
	s.write("id.pub", []byte("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA9W8YqKsmDJfTJSa5AM54smDKe0KRhOW/SiyA177w0w ada@laptop\n"))
	s.must(s.command(strings.Fields("init lab --inventory servers.csv --ssh-key id.pub --serve 10.20.0.5:8080 --endpoint 10.20.0.10:6443")...).Run())
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	s.must(err)
	ca := &x509.Certificate{IsCA: true, BasicConstraintsValid: true}
	ca.Subject.CommonName, ca.NotAfter = "Example Corporation Root CA", ca.NotAfter.AddDate(2100, 0, 0)
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	s.must(err)
	s.write("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	text, err := os.ReadFile(filepath.Join(s.dir, "cluster.yaml"))
	s.must(err)
	s.write("cluster.yaml", fmt.Appendf(text, "  proxy: {http: %[1]q, https: %[1]q}\n  trust: {cas: [ca.pem]}\n", "http://proxy.example.net:3128"))

	c, _ := cluster.ParseUnlocked("cluster.yaml", text, cluster.Beside{})
	lock := cluster.Lock{Images: c.Spec.NamedImages()}
	for _, name := range strings.Fields("kube-apiserver:v1.36.3 kube-controller-manager:v1.36.3 kube-scheduler:v1.36.3 kube-proxy:v1.36.3 coredns/coredns:v1.14.2 pause:3.10.2 etcd:3.6.8-0") {
		lock.Images = append(lock.Images, cluster.LockedImage{Name: "registry.k8s.io/" + name, For: "kubernetes"})
	}
	for i := range lock.Images {
		lock.Images[i].SHA256 = hexSum(lock.Images[i].Name)
	}
	s.writeLock(lock, append(c.Spec.Wanted(), c.Spec.ArchiveOf(lock.Images)))
	return s
}

// writeLock pins artifacts with made-up digests.
func (s *site) writeLock(lock cluster.Lock, artifacts []cluster.Artifact) {
	for _, a := range artifacts {
		pin := cluster.Pin{Name: a.Name, Version: a.Version, URLs: a.URLs}
		for _, arch := range a.Architectures {
			pin.Set(arch, cluster.Digest{SHA256: hexSum(a.Name + arch), Size: 50_000_000})
		}
		lock.Artifacts = append(lock.Artifacts, pin)
	}
	locked, err := lock.Marshal()
	s.must(err)
	s.write("cluster.lock.yaml", locked)
}

func TestInitEnforcesNetworkPolicies(t *testing.T) {
	t.Parallel()
	s := &site{T: t, dir: t.TempDir()}
	s.must(s.command("init", "lab").Run())
	render := func(limit int, want string) {
		t.Helper()
		out, err := s.command("render").Output()
		s.must(err)
		if t.Log(len(out), "bytes"); len(out) > limit || !strings.Contains(string(out), want) {
			t.Errorf("want at most %d bytes, with %q:\n%s", limit, want, out)
		}
	}
	render(10_000, "enforce: true")
	text, err := os.ReadFile(filepath.Join(s.dir, "cluster.yaml"))
	s.must(err)
	c, _ := cluster.ParseUnlocked("cluster.yaml", text, cluster.Beside{})
	s.writeLock(cluster.Lock{}, c.Spec.Wanted())
	render(16<<10, cluster.NetworkPolicyImage().String()+"@sha256:")
}

func TestRemediesForLargeUserData(t *testing.T) {
	t.Parallel()
	s := newCorporateSite(t, 10)
	for _, tt := range []struct{ command, says, remedy string }{
		{"check", "run userdata check --limit nocloud", "check --limit nocloud"},
		{"render", "--limit nocloud for userdata serve", "render --limit nocloud"},
		{"render", "render with --format mime", "render --format mime"},
	} {
		if out, err := s.command(tt.command).CombinedOutput(); err == nil || !strings.Contains(string(out), tt.says) {
			t.Errorf("%s: %v, want %q:\n%.2000s", tt.command, err, tt.says, out)
		}
		if out, err := s.command(strings.Fields(tt.remedy)...).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", tt.remedy, err, out)
		}
	}
	if out, err := s.command("render", "--format", "ignition", "--limit", "5000").CombinedOutput(); err == nil || strings.Contains(string(out), "mime") {
		t.Errorf("Ignition cannot read MIME: %v\n%.2000s", err, out)
	}
}

func TestSpecTooLargeToStore(t *testing.T) {
	s := &site{T: t, dir: t.TempDir()}
	s.must(s.command(strings.Fields("init lab --servers 3 --vip 192.168.1.50")...).Run())
	text, err := os.ReadFile(filepath.Join(s.dir, "cluster.yaml"))
	s.must(err)
	s.write("cluster.yaml", append(text, "  addons:\n    - {name: chart, file: chart.yaml}\n"...))
	chart := func(size int) {
		s.write("chart.yaml", []byte("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {text: "+strings.Repeat("x", size)+"}\n"))
	}
	for _, line := range []string{"check", "check --join", "render", "render --join --ca sha256:" + strings.Repeat("a", 64)} {
		args := strings.Fields(line + " --limit nocloud")
		chart(cluster.SpecMax - 8<<10)
		if out, err := s.command(args...).CombinedOutput(); err != nil {
			t.Errorf("%s refuses a spec that fits: %v\n%.2000s", line, err, out)
		}
		chart(cluster.SpecMax)
		cmd := s.command(args...)
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != 65 || !strings.Contains(string(out), "512 KiB") || !strings.Contains(string(out), "url and sha256") {
			t.Errorf("%s exits with %d, want 65 with the limit and the remedy:\n%.500s", line, code, out)
		}
	}
	// The operator of a cluster that was formed from such a file can still inspect it.
	s.must(s.command("diff", "cluster.yaml", "cluster.yaml").Run())
}
