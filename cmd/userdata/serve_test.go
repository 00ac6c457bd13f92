package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/mustermetal/muster/cmd/userdata/internal/iso"
	"github.com/mustermetal/muster/cmd/userdata/internal/serve"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/userdata"
)

const siteSpec = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: static
  servers: {expect: 2, controlPlanes: 1}
  discovery: [{static: [10.20.0.11, 10.20.0.12]}]
  static:
  - {match: {mac: "52:54:00:00:00:11"}, id: cp1, hostname: cp1, addresses: [{address: 10.20.0.11/24, gateway: 10.20.0.1}]}
  - {match: {address: 127.0.0.1}, id: w1, hostname: w1, addresses: [{address: 10.20.0.12/24}]}
  agent: {urls: ["UPSTREAM/own/agent-ARCH"]}
  artifacts: {mirrors: ["UPSTREAM/base"], architectures: [amd64]}
  kubernetes: {version: v1.36.3}
`

const (
	siteSecret    = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
	servedAgent   = "/muster/local/bootstrap_linux_amd64"
	servedKubelet = "/dl.k8s.io/release/v1.36.3/bin/linux/amd64/kubelet"
)

// site is a locked cluster file, and the mirror that it names.
type site struct {
	*testing.T
	dir, archive string
	mu           sync.Mutex
	upstream     map[string][]byte // by URL path
	downloads    map[string]int
}

func pinnedContent(name string) []byte { return bytes.Repeat([]byte(name+"\x00\xff"), 100_000) }

func newSite(t *testing.T) *site {
	t.Parallel()
	s := &site{T: t, dir: t.TempDir(), upstream: map[string][]byte{}, downloads: map[string]int{}}
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.downloads[r.URL.Path]++
		if data, ok := s.upstream[r.URL.Path]; ok {
			w.Write(data)
		} else {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(mirror.Close)
	text := []byte(strings.ReplaceAll(siteSpec, "UPSTREAM", mirror.URL))
	c, _ := cluster.ParseUnlocked("cluster.yaml", text, cluster.Beside{})
	var lock cluster.Lock
	for _, i := range append(c.Spec.NamedImages(), c.Spec.Kubernetes.APIServerImage()) {
		i.SHA256 = strings.Repeat("0", 64)
		lock.Images = append(lock.Images, i)
	}
	for _, a := range append(c.Spec.Wanted(), c.Spec.ArchiveOf(lock.Images)) {
		data, path := pinnedContent(a.Name), strings.TrimPrefix(a.At("amd64")[0], mirror.URL)
		lock.Artifacts = append(lock.Artifacts, cluster.Pin{Name: a.Name, Version: a.Version, URLs: a.URLs, AMD64: cluster.Digest{SHA256: fmt.Sprintf("%x", sha256.Sum256(data)), Size: int64(len(data))}})
		if a.Name == cluster.AllImages {
			s.archive = filepath.Base(path)
			s.write(s.archive, data)
		} else {
			s.upstream[path] = data
		}
	}
	locked, err := lock.Marshal()
	s.must(err)
	s.write("cluster.yaml", text)
	s.write("cluster.lock.yaml", locked)
	s.write("lab.secret", []byte(siteSecret))
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) write(name string, data []byte) {
	s.Helper()
	s.must(os.MkdirAll(filepath.Dir(filepath.Join(s.dir, name)), 0o700))
	s.must(os.WriteFile(filepath.Join(s.dir, name), data, 0o600))
}

func (s *site) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.Context(), "userdata", args...)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "XDG_CACHE_HOME="+s.dir+"/cache", "HOME="+s.dir)
	return cmd
}

type loggedEvent struct {
	Event, URL, Argument string
	Unavailable          int
	serve.Request
}

// running is a userdata serve process that has verified its files.
type running struct {
	*site
	cmd         *exec.Cmd
	events      *json.Decoder
	stderr      bytes.Buffer
	base        string
	seeds       map[string]loggedEvent
	unavailable int
}

func (s *site) start(args ...string) *running {
	s.Helper()
	r := &running{site: s, seeds: map[string]loggedEvent{}, cmd: s.command(append([]string{"serve", "-o", "json", "--listen", "127.0.0.1:0"}, args...)...)}
	r.cmd.Stderr = &r.stderr
	out, err := r.cmd.StdoutPipe()
	s.must(err)
	s.must(r.cmd.Start())
	s.Cleanup(func() { r.cmd.Wait() })
	for r.events = json.NewDecoder(out); ; {
		switch e := r.next(); e.Event {
		case "listening":
			r.base = e.URL
		case "seed":
			r.seeds[e.Server] = e
		case "ready":
			r.unavailable = e.Unavailable
			return r
		}
	}
}

func (r *running) next() (e loggedEvent) {
	r.Helper()
	if err := r.events.Decode(&e); err != nil {
		r.Fatalf("%v: %v\n%s", err, r.cmd.Wait(), &r.stderr)
	}
	return e
}

// get returns a response, its body and its log entry.
func (r *running) get(url string, header ...string) (*http.Response, []byte, loggedEvent) {
	r.Helper()
	request, err := http.NewRequest(http.MethodGet, url, nil)
	r.must(err)
	for pair := range slices.Chunk(header, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	response, err := (&http.Transport{DisableCompression: true, DisableKeepAlives: true}).RoundTrip(request)
	r.must(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	r.must(err)
	return response, body, r.next()
}

func (r *running) stop(signal os.Signal) {
	r.Helper()
	r.must(r.cmd.Process.Signal(signal))
	r.must(r.cmd.Wait())
}

func TestServeFiles(t *testing.T) {
	s := newSite(t)
	r := s.start()
	agent, kubelet := pinnedContent("agent"), pinnedContent("kubelet")
	for _, row := range []struct {
		path   string
		header []string
		status int
		want   []byte
	}{
		{servedAgent, nil, 200, agent},
		{"/own/agent-amd64", []string{"Accept-Encoding", "gzip;q=0"}, 200, agent},
		{servedAgent, []string{"Accept-Encoding", "gzip", "Range", "bytes=7-"}, 206, agent[7:]},
		{servedKubelet, []string{"Accept-Encoding", "gzip"}, 200, kubelet},
		{"/base" + servedKubelet, []string{"Range", "bytes=1000-"}, 206, kubelet[1000:]},
		{"/" + s.archive, nil, 200, pinnedContent(cluster.AllImages)},
		{"/muster/local/bootstrap_linux_arm64", nil, 404, nil},
		{"/lab.secret", nil, 404, nil},
		{"/", nil, 404, nil},
	} {
		response, body, logged := r.get(r.base+row.path, row.header...)
		if response.StatusCode != row.status || row.want != nil && !bytes.Equal(body, row.want) {
			t.Errorf("%s %v: got %s and %d bytes", row.path, row.header, response.Status, len(body))
		}
		if logged.Server != "w1" || logged.Path != row.path || logged.Status != row.status || logged.Bytes != int64(len(body)) {
			t.Errorf("%s: logged %+v", row.path, logged)
		}
	}
	response, body, _ := r.get(r.base+servedAgent, "Accept-Encoding", "br, gzip")
	unpacked, err := gzip.NewReader(bytes.NewReader(body))
	s.must(err)
	if got, _ := io.ReadAll(unpacked); !bytes.Equal(got, agent) || response.Header.Get("Content-Encoding") != "gzip" {
		t.Errorf("the compressed agent has %d bytes and header %v", len(got), response.Header)
	}
	r.stop(syscall.SIGTERM)
	s.start().stop(os.Interrupt)
	for path, n := range s.downloads {
		if n != 1 {
			t.Errorf("%s was downloaded %d times", path, n)
		}
	}
}

func TestServeOnlyVerifiedFiles(t *testing.T) {
	s := newSite(t)
	good := pinnedContent("kubelet")
	cached := fmt.Sprintf("cache/muster/downloads/%x", sha256.Sum256(good))
	s.upstream["/base"+servedKubelet] = pinnedContent("kubelot")
	s.write(cached, pinnedContent("kubelit"))
	r := s.start()
	if response, _, logged := r.get(r.base + servedKubelet); response.StatusCode != 502 || r.unavailable != 1 || !strings.Contains(logged.Error, "sha256 is") {
		t.Errorf("corrupt cache and mirror: %s, %d unavailable, %+v", response.Status, r.unavailable, logged)
	}
	s.mu.Lock()
	s.upstream["/base"+servedKubelet] = good
	s.mu.Unlock()
	for _, when := range []string{"the mirror was repaired", "the cache was modified"} {
		if response, body, _ := r.get(r.base + servedKubelet); !bytes.Equal(body, good) {
			t.Errorf("after %s: %s, %d bytes", when, response.Status, len(body))
		}
		s.write(cached, []byte("modified"))
	}
}

func TestServeDownloadsOnceForConcurrentClients(t *testing.T) {
	s := newSite(t)
	good := s.upstream["/base"+servedKubelet]
	delete(s.upstream, "/base"+servedKubelet)
	r := s.start()
	s.mu.Lock()
	s.upstream["/base"+servedKubelet], s.downloads["/base"+servedKubelet] = good, 0
	s.mu.Unlock()
	var clients sync.WaitGroup
	for range 8 {
		clients.Go(func() {
			response, err := http.Get(r.base + servedKubelet)
			if err != nil {
				t.Error(err)
				return
			}
			defer response.Body.Close()
			if body, _ := io.ReadAll(response.Body); !bytes.Equal(body, good) {
				t.Errorf("got %s and %d bytes", response.Status, len(body))
			}
		})
	}
	clients.Wait()
	if n := s.downloads["/base"+servedKubelet]; n != 1 {
		t.Errorf("%d downloads", n)
	}
}

func TestServeFromDirectory(t *testing.T) {
	s := newSite(t)
	s.write("mirror"+servedKubelet, pinnedContent("kubelet"))
	r := s.start("--from", "mirror")
	_, body, _ := r.get(r.base + servedKubelet)
	r.stop(os.Interrupt)
	if !bytes.Equal(body, pinnedContent("kubelet")) || len(s.downloads) > 0 || !strings.Contains(r.stderr.String(), "warning: kubeadm (amd64) is unavailable") {
		t.Errorf("got %d bytes after downloads %v\n%s", len(body), s.downloads, &r.stderr)
	}
}

func TestServeSeeds(t *testing.T) {
	s := newSite(t)
	s.write("site.yaml", []byte("#cloud-config\npackages: [jq]\n"))
	r := s.start("--with", "site.yaml", "--dns", "10.20.0.2")
	token := strings.Split(r.seeds[""].URL, "/")[4]
	for path, want := range map[string]string{
		token + "/cp1/meta-data":      "instance-id: \"cp1-5b0c6d1f\"\nlocal-hostname: \"cp1\"\n",
		token + "/meta-data":          "instance-id: \"lab-5b0c6d1f-127-0-0-1\"\n",
		token + "/cp1/network-config": `nameservers: {addresses: ["10.20.0.2"]}`,
		token + "/w1/network-config":  "",
		token + "/w1/vendor-data":     "",
		token + "/w1/user-data":       "packages:\n  - jq\n",
		token + "/user-data":          "manual_cache_clean: true",
		token + "/cp9/user-data":      "404",
		token + "/":                   "404",
		token[:31] + "/user-data":     "404",
		"/" + token + "/user-data":    "404",
		"user-data":                   "404",
	} {
		response, body, logged := r.get(r.base + "/seed/" + path)
		if !strings.Contains(string(body), want) || want == "" && len(body) > 0 || (response.StatusCode == 200) == (want == "404") {
			t.Errorf("%s: got %s, %q; want %q", path, response.Status, body, want)
		}
		if strings.Contains(fmt.Sprint(logged), token[:8]) {
			t.Errorf("the log has the token: %+v", logged)
		}
	}
	_, body, _ := r.get(r.seeds["cp1"].URL + "user-data")
	c, err := userdata.Parse(body)
	s.must(err)
	if len(c.Spec.Static) != 1 || len(c.Lock) == 0 {
		t.Errorf("cp1's seed has %d servers and %d pins", len(c.Spec.Static), len(c.Lock))
	}
	for _, pin := range append(c.Lock, cluster.Pin{Name: "agent", URLs: c.Spec.Agent.URLs}) {
		if len(pin.URLs) != 2 || !strings.HasPrefix(pin.URLs[0], r.base+"/") {
			t.Fatalf("%s has URLs %v", pin.Name, pin.URLs)
		}
		if _, body, _ := r.get(strings.ReplaceAll(pin.URLs[0], "ARCH", "amd64")); !bytes.Equal(body, pinnedContent(pin.Name)) {
			t.Errorf("%s is not at %s", pin.Name, pin.URLs[0])
		}
	}

	ca := "sha256:" + strings.Repeat("a", 64)
	joining := s.start("--join", "--ca", ca)
	_, body, _ = joining.get(joining.base + "/seed/" + token + "/user-data")
	if c, err := userdata.Parse(body); err != nil || c.Spec.Join.CA != ca {
		t.Errorf("a second process with --join serves CA %q at the same path: %v", c.Spec.Join.CA, err)
	}
	invited, rotated := c, c
	invited.Spec.Join.Invitation, rotated.Secret = "invitation", "other"
	if serve.Token(c) != token || serve.Token(invited) == token || serve.Token(rotated) == token {
		t.Error("the token must depend on the secret and the invitation")
	}
}

// TestCloudInitReadsSeed runs cloud-init's NoCloud data source with the printed kernel argument.
func TestCloudInitReadsSeed(t *testing.T) {
	if exec.Command("/usr/bin/python3", "-c", "import cloudinit").Run() != nil {
		t.Skip("cloud-init is not installed")
	}
	r := newSite(t).start()
	cmd := exec.Command("/usr/bin/python3", "-c", `
import sys
from cloudinit import dmi, helpers, util
from cloudinit.sources.DataSourceNoCloud import DataSourceNoCloudNet
util.get_cmdline = lambda: "quiet " + sys.argv[1]
dmi.read_dmi_data = lambda key: None
source = DataSourceNoCloudNet({"datasource": {"NoCloud": {"fs_label": None}}}, None, helpers.Paths({"cloud_dir": sys.argv[2]}))
print(source._get_data(), source.dsmode, source.metadata["local-hostname"], source.userdata_raw.decode().split()[0])
`, r.seeds["cp1"].Argument, t.TempDir())
	cmd.Env = append(os.Environ(), "no_proxy=127.0.0.1")
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "True net cp1 #cloud-config\n" {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestSharedSeedWarnings(t *testing.T) {
	s := newSite(t)
	s.must(os.Remove(filepath.Join(s.dir, "cluster.lock.yaml")))
	head, _, _ := strings.Cut(siteSpec, "  static:\n")
	for platform, want := range map[string]bool{"nocloud": true, "cloudinit": true, "auto": true, "openstack": false} {
		s.write("cluster.yaml", []byte(strings.Replace(head, "platform: static", "platform: "+platform, 1)+"  kubernetes: {version: v1.36.3}\n"))
		r := s.start()
		r.stop(os.Interrupt)
		if said := r.stderr.String(); strings.Contains(said, "has no hostname") != want || !strings.Contains(said, "no agent is pinned") || !strings.Contains(said, "must already contain Kubernetes") {
			t.Errorf("serve on %s:\n%s", platform, said)
		}
		var said strings.Builder
		render := s.command("render", "--format", "iso")
		render.Stderr = &said
		if err := render.Run(); err != nil || strings.Contains(said.String(), "no hostname") != want {
			t.Errorf("render on %s: %v\n%s", platform, err, &said)
		}
	}
}

func TestListenAddress(t *testing.T) {
	override(t, &lookUpHost, func(_ context.Context, _, host string) ([]netip.Addr, error) {
		if host == "unknown" {
			return nil, errors.New("no such host")
		}
		addresses := []netip.Addr{netip.MustParseAddr("::ffff:127.0.0.1"), netip.IPv4Unspecified()}
		if host == "laptop" {
			addresses = append(addresses, netip.MustParseAddr("10.20.0.5"))
		}
		return addresses, nil
	})
	mirrors := []string{"publishers", "https://127.0.0.1:1", "http://192.0.2.77:8080", "http://0.0.0.0:8080", "http://mirror.example.net"}
	for _, row := range []struct{ flag, mirror, want string }{
		{"", "http://127.0.0.1:8080/base", "127.0.0.1:8080"},
		{"", "http://[::1]", "[::1]:80"},
		{"", "file:///srv", "no http mirror"},
		{"10.20.0.5:81", "http://127.0.0.1:8080", "10.20.0.5:81"},
		{"0.0.0.0:80", "", "every network"},
		{"[::]:80", "", "every network"},
		{"[::ffff:0.0.0.0]:80", "", "every network"},
		{"laptop:8080", "", "10.20.0.5:8080"},
		{"localhost:8080", "", "127.0.0.1:8080"},
		{"only-loopback:8080", "", "no address that servers can reach"},
		{"unknown:8080", "", "no such host"},
		{":8080", "", "expected an IP address"},
		{"10.20.0.5", "", "expected an IP address"},
	} {
		got, err := listenAddress(t.Context(), row.flag, cluster.Spec{Artifacts: cluster.Artifacts{Mirrors: append(slices.Clip(mirrors), row.mirror)}})
		if want, invalid := netip.ParseAddrPort(row.want); invalid == nil && (err != nil || got != want) || invalid != nil && !strings.Contains(fmt.Sprint(err), row.want) {
			t.Errorf("%+v: got %v, %v", row, got, err)
		}
	}
}

func TestRenderISO(t *testing.T) {
	s := newSite(t)
	stdout, err := os.OpenFile(filepath.Join(s.dir, "cp1.iso"), os.O_CREATE|os.O_WRONLY, 0o644)
	s.must(err)
	defer stdout.Close()
	one := s.command("render", "--format", "iso", "--server", "cp1")
	one.Stdout = stdout
	s.must(one.Run())
	out, err := s.command("render", "--format", "iso", "--per-server", "spec", "--output-dir", "out").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "add --dns ADDRESS") {
		t.Fatalf("%v\n%s", err, out)
	}
	images := map[string][]byte{}
	for _, name := range []string{"cp1.iso", "out/cp1.iso", "out/w1.iso"} {
		info, err := os.Stat(filepath.Join(s.dir, name))
		if err != nil || info.Mode() != 0o600 {
			t.Fatalf("%s: %v, %v", name, info, err)
		}
		images[name], _ = os.ReadFile(filepath.Join(s.dir, name))
	}
	if !bytes.Equal(images["cp1.iso"], images["out/cp1.iso"]) || bytes.Equal(images["cp1.iso"], images["out/w1.iso"]) {
		t.Error("images must be reproducible, and differ between servers")
	}
	for name, want := range map[string]string{
		"bootstrap_linux_amd64": string(pinnedContent("agent")), "meta-data": `local-hostname: "cp1"`,
		"network-config": "10.20.0.11/24", "user-data": "/usr/local/bin/bootstrap\n  - /usr/local/bin\n- [systemctl, enable",
	} {
		file, err := iso.Open(bytes.NewReader(images["cp1.iso"]), name)
		s.must(err)
		if got, _ := io.ReadAll(file); !strings.Contains(string(got), want) {
			t.Errorf("%s lacks %.80q", name, want)
		}
	}
	if out, err := s.command("show", "out/w1.iso").CombinedOutput(); err != nil || !strings.Contains(string(out), "hostname: w1") {
		t.Errorf("show: %v\n%s", err, out)
	}
	s.must(os.RemoveAll(filepath.Join(s.dir, "cache")))
	if out, err := s.command("render", "--format", "iso", "--from", "out").CombinedOutput(); err == nil || !strings.Contains(string(out), "agent (amd64) is unavailable") {
		t.Errorf("without the agent: %v\n%.500s", err, out)
	}
}
