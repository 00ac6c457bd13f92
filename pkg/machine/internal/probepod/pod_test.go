package probepod

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
)

// fails checks the error of Open, and the image in the manifest afterwards ("" for no manifest).
func (s *server) fails(t *testing.T, reason, image string) {
	t.Helper()
	if sockets, err := s.Open(t.Context()); sockets != nil || err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("got error %v, want %q", err, reason)
	}
	var pod struct {
		Spec struct{ Containers []struct{ Image string } }
	}
	data, _ := os.ReadFile(s.path(layout.ProbePod))
	must(t, yaml.Unmarshal(data, &pod))
	got := ""
	for _, c := range pod.Spec.Containers {
		got += c.Image
	}
	if got != image {
		t.Errorf("the manifest has image %q, want %q", got, image)
	}
}

func TestManifestLifecycle(t *testing.T) {
	const first, second = "registry.k8s.io/pause:3.10.2", "mirror.example.net:5000/pause:3.11"
	const notRunning = "pod kube-system/muster-probe-w1 is not running"
	s := newServer(t)
	s.Flannel = true
	s.fails(t, "flannel has not written", "")
	write(t, s.path(flannelSubnet), "")

	s.node.err = errors.New("connection refused")
	s.fails(t, "has room for the probe pod: connection refused", "")
	s.node = fakeNode{full: true}
	s.fails(t, probe.ErrNodeFull.Error(), "")
	if _, err := s.Open(t.Context()); !errors.Is(err, probe.ErrNodeFull) || s.node.asked != 1 {
		t.Errorf("got %v after %d requests, want ErrNodeFull after 1", err, s.node.asked)
	}
	s.node.full, s.now = false, s.now.Add(fullRetry)
	s.fails(t, notRunning, first)

	// An unchanged manifest needs neither the API server nor a write.
	before, _ := os.Stat(s.path(layout.ProbePod))
	s.node = fakeNode{full: true}
	s.fails(t, notRunning, first)
	if after, _ := os.Stat(s.path(layout.ProbePod)); !os.SameFile(before, after) || s.node.asked != 0 {
		t.Errorf("the manifest was rewritten, or the API server was asked (%d times)", s.node.asked)
	}

	config, err := host.ContainerdConfig(layout.Local.Runc(), second, nil)
	must(t, err)
	write(t, s.path(containerdConfig), string(config))
	s.fails(t, probe.ErrNodeFull.Error(), first)
	s.node.full, s.now = false, s.now.Add(fullRetry)
	s.fails(t, notRunning, second)
	write(t, s.path(containerdConfig), "[[")
	s.fails(t, "names no pause image", second)

	must(t, errors.Join(s.Remove(t.Context()), s.Remove(t.Context())))
	if left, _ := os.ReadDir(s.path(layout.Manifests)); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestUnitStartsOnlyForARunningSandbox(t *testing.T) {
	const image = "registry.k8s.io/pause:3.10.2"
	s := newServer(t)
	s.start(t, "1", "sandbox", "default", "muster-probe-w1", "/run/netns/1")
	s.start(t, "2", "sandbox", "kube-system", "muster-probe-w10", "/run/netns/2")
	s.start(t, "3", "container", "kube-system", "muster-probe-w1", "/proc/4711/ns/net")
	s.start(t, "4", "sandbox", "kube-system", "muster-probe-w1", "/run/netns/4")
	must(t, os.Remove(s.path(bundles+"/4/init.pid")))
	s.fails(t, "is not running", image)

	var runs []string
	s.RunUnit = func(context.Context) error {
		target, _ := os.Readlink(s.path(layout.ProbeRequest + "/netns"))
		runs = append(runs, target)
		return nil
	}
	write(t, s.path(bundles+"/4/init.pid"), "4711")
	for range 600 {
		s.fails(t, "muster-probe.service passed no sockets", image)
		s.now = s.now.Add(time.Second)
	}
	if len(runs) != 9 || runs[0] != "/run/netns/4" {
		t.Errorf("in 10 minutes the unit ran for %v, want 9 times for sandbox 4", runs)
	}

	// A new sandbox ends the backoff, even while the old one still exists.
	runs = nil
	must(t, os.Chtimes(s.path(bundles+"/4/init.pid"), time.Time{}, time.Unix(1, 0)))
	s.start(t, "0", "sandbox", "kube-system", "muster-probe-w1", "/run/netns/0")
	s.fails(t, "passed no sockets", image)
	if fmt.Sprint(runs) != "[/run/netns/0]" {
		t.Errorf("the unit ran for %v, want the new sandbox", runs)
	}
}

func TestKubeletCountsPods(t *testing.T) {
	public, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "system:node:w1"}}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	encode := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	for allocatable, want := range map[string]string{
		"1": "true <nil>", "2": "true <nil>", "3": "false <nil>", "1k": "false <nil>", "": `false node w1 reports "" allocatable pods`,
	} {
		api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path + " " + r.FormValue("fieldSelector") {
			case "/api/v1/nodes/w1 ":
				fmt.Fprintf(w, `{"status": {"allocatable": {"pods": %q}}}`, allocatable)
			case "/api/v1/pods spec.nodeName=w1":
				fmt.Fprint(w, `{"metadata": {"resourceVersion": "1"}, "items": [{"status": {"phase": "Running"}}, {"status": {"phase": "Pending"}},
					{"status": {"phase": "Succeeded"}}, {"status": {"phase": "Failed"}}]}`)
			default:
				http.NotFound(w, r)
			}
		}))
		defer api.Close()
		config, err := kubeapi.Kubeconfig(api.URL, encode("CERTIFICATE", api.Certificate().Raw), kubeapi.User{Cert: encode("CERTIFICATE", cert), Key: encode("PRIVATE KEY", keyDER)})
		must(t, err)
		k := Kubelet{Root: t.TempDir()}
		write(t, k.Root+layout.KubeletConf, string(config))
		if full, err := k.Full(t.Context()); fmt.Sprint(full, " ", err) != want {
			t.Errorf("%q allocatable pods: got %t, %v; want %s", allocatable, full, err, want)
		}
	}
}

func TestStartedIsTheStartOfTheSandbox(t *testing.T) {
	s, started := sockets{bundle: t.TempDir()}, time.Unix(1e9, 0)
	file := s.bundle + "/init.pid"
	write(t, file, "1")
	if err := os.Chtimes(file, started, started); err != nil || !s.Started().Equal(started) {
		t.Errorf("got %v, %v", s.Started(), err)
	}
}
