package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cli"
)

const kubeletPath = "/dl.k8s.io/release/v1.36.3/bin/linux/amd64/kubelet"

// edit writes the cluster file with pairs of old and new text replaced.
func (b *bench) edit(pairs ...string) {
	b.write("cluster.yaml", strings.ReplaceAll(strings.NewReplacer(pairs...).Replace(lockedSpec), "@MIRROR@", b.server.URL))
}

// run runs a command, checks its exit code and that its output has each text, and returns the output.
func (b *bench) run(command string, want int, texts ...string) string {
	b.t.Helper()
	code, stdout, stderr := b.userdata(strings.Fields(command)...)
	for _, text := range append(texts, "") {
		if code != want || !strings.Contains(stdout+stderr, text) {
			b.t.Fatalf("%s: exit code %d, want %d and %q:\n%s%s", command, code, want, text, stdout, stderr)
		}
	}
	return stdout + stderr
}

func (b *bench) cachePath(content string) string {
	dir, _ := downloadCache()
	return filepath.Join(dir, hexSum(content))
}

func (b *bench) expectCached(content string) {
	b.t.Helper()
	if data, err := os.ReadFile(b.cachePath(content)); string(data) != content {
		b.t.Errorf("the download cache has %d of %d bytes (%v)", len(data), len(content), err)
	}
}

// largeKubelet replaces the mirror's kubelet with 1 MB.
func (b *bench) largeKubelet() string {
	var content strings.Builder
	for i := range 125_000 {
		fmt.Fprintf(&content, "%08d", i)
	}
	b.files[kubeletPath], b.files[kubeletPath+".sha256"] = content.String(), hexSum(content.String())
	return content.String()
}

// cutOff is a response that ends after a number of bytes.
type cutOff struct {
	http.ResponseWriter
	left int
}

func (c *cutOff) Write(b []byte) (int, error) {
	n, _ := c.ResponseWriter.Write(b[:min(len(b), c.left)])
	if c.left -= n; n < len(b) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

func TestLockRetriesTransientErrors(t *testing.T) {
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	for name, fail := range map[string]http.HandlerFunc{
		"503": status(503), "429": status(429),
		"dropped connection": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"truncated body": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "1000")
			fmt.Fprint(w, "wrong")
		},
	} {
		for _, path := range []string{kubeletPath, kubeletPath + ".sha256", "/images-amd64.tar"} {
			t.Run(name+" for "+filepath.Base(path), func(t *testing.T) {
				b := newBench(t)
				b.spoilt = func(w http.ResponseWriter, r *http.Request) bool {
					if r.URL.Path != path || b.asked[path] > 3 {
						return false
					}
					fail(w, r)
					return true
				}
				b.run("lock", 0)
				b.expectCached("kubelet for amd64")
				b.expectCached("images for amd64")
			})
		}
	}
}

func TestLockResumesDownloads(t *testing.T) {
	b := newBench(t)
	content := b.largeKubelet()
	var ranges []string
	b.spoilt = func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != kubeletPath {
			return false
		}
		if ranges = append(ranges, r.Header.Get("Range")); len(ranges) == 7 {
			http.NotFound(w, r)
		} else {
			http.ServeContent(&cutOff{w, 150_000}, r, "", time.Time{}, strings.NewReader(content))
		}
		return true
	}
	b.run("lock", cli.Failed, "404 Not Found")
	clear(b.asked)
	b.run("lock", 0)
	b.expectCached(content)
	want := []string{"", "bytes=150000-", "bytes=300000-", "bytes=450000-", "bytes=600000-", "bytes=750000-", "bytes=900000-", "bytes=900000-"}
	if diff := cmp.Diff(want, ranges); diff != "" {
		t.Errorf("ranges (-want +got):\n%s", diff)
	}
	if kubeadm := strings.Replace(kubeletPath, "kubelet", "kubeadm", 1); b.asked[kubeadm] > 0 {
		t.Error("kubeadm from the failed run was downloaded again")
	}
}

func TestLockGivesUpOnWrongFileInParts(t *testing.T) {
	b := newBench(t)
	b.spoilt = func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == kubeletPath {
			http.ServeContent(&cutOff{w, 5}, r, "", time.Time{}, strings.NewReader("wrong file"))
		}
		return r.URL.Path == kubeletPath
	}
	b.run("lock", cli.Failed, "kubelet amd64: MIRROR"+kubeletPath)
}

func TestLockRepairsTheCache(t *testing.T) {
	const content = "kubelet for amd64"
	for name, files := range map[string]map[string]string{
		"missing file":          {},
		"corrupt file":          {"": "kubelet for mips!"},
		"corrupt partial file":  {".part": "wrong"},
		"complete partial file": {".part": content},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.run("lock", 0)
			os.Remove(b.cachePath(content))
			for suffix, text := range files {
				os.WriteFile(b.cachePath(content)+suffix, []byte(text), 0o600)
			}
			b.run("lock", 0, "is up to date")
			b.expectCached(content)
			if left, _ := filepath.Glob(filepath.Join(filepath.Dir(b.cachePath("")), "*.*")); len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}

func TestLockWithoutCache(t *testing.T) {
	b := newBench(t)
	t.Setenv("XDG_CACHE_HOME", filepath.Join(b.dir, "cluster.yaml"))
	b.run("lock", 0, "warning: downloads will not be cached", "wrote cluster.lock.yaml")
}

func TestLockBucketAnswers403(t *testing.T) {
	b := newBench(t)
	b.spoilt = func(w http.ResponseWriter, r *http.Request) bool {
		_, exists := b.files[r.URL.Path]
		if !exists {
			w.WriteHeader(http.StatusForbidden)
		}
		return !exists
	}
	b.run("lock", 0, "9 artifacts")
}

// badMirror returns the URL of a server that handles each connection with handle, or refuses all
// connections if handle is nil.
func badMirror(t *testing.T, handle func(net.Conn)) (url string, connections *atomic.Int32) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	if handle == nil {
		listener.Close()
	}
	connections = new(atomic.Int32)
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			connections.Add(1)
			go func() {
				defer c.Close()
				handle(c)
			}()
		}
	}()
	return "http://" + listener.Addr().String(), connections
}

func TestLockSkipsUnreachableMirror(t *testing.T) {
	for name, handle := range map[string]func(net.Conn){
		"refuses": nil,
		"drops":   func(net.Conn) {},
		"hangs":   func(c net.Conn) { io.Copy(io.Discard, c) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			override(t, &mirrorTimeout, 100*time.Millisecond)
			url, connections := badMirror(t, handle)
			b.edit(`mirrors: [`, `mirrors: ["`+url+`", `)
			if said := b.run("lock", 0, "; using the next mirror\n"); strings.Count(said, "is unreachable") != 1 {
				t.Errorf("the mirror should be reported once:\n%s", said)
			}
			if n := connections.Load(); n > parallel {
				t.Errorf("%d connections to the mirror, want at most %d", n, parallel)
			}
		})
	}
}

// With the publishers out of reach, a slow mirror must get a second chance.
func TestLockReturnsToSkippedMirror(t *testing.T) {
	b := newBench(t)
	override(t, &mirrorTimeout, time.Nanosecond)
	url, _ := badMirror(t, nil)
	b.edit(`mirrors: ["@MIRROR@"`, `mirrors: ["@MIRROR@", "`+url+`"`)
	b.run("lock", 0, "9 artifacts")
}

// The mirrors are those of init --serve, before userdata serve runs.
func TestLockImagesBeforeServe(t *testing.T) {
	g := newAirGap(t)
	url, _ := badMirror(t, nil)
	g.write("cluster.yaml", strings.NewReplacer(
		`mirrors: ["`+g.server.URL+`"]`, `mirrors: ["`+url+`", publishers]`,
		"    images:", "    #", "  kubernetes:", "  network: {podNetwork: flannel}\n  kubernetes:").Replace(g.spec))
	for _, image := range []string{"ghcr.io/flannel-io/flannel:v0.28.11", "ghcr.io/flannel-io/flannel-cni-plugin:v1.10.0-flannel1"} {
		g.push(image, "amd64", "arm64")
	}
	publishers := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = "/" + r.Host + r.URL.Path
		g.serve(w, r)
	}))
	defer publishers.Close()
	var out bytes.Buffer
	l := locker{Streams: cli.Streams{Out: &out, Err: &out}, images: true, source: newSource("")}
	l.source.registry = g.registry
	l.source.http.Transport = publishersAt(publishers.Listener.Addr().String())
	if err := l.run(t.Context(), filepath.Join(g.dir, "cluster.yaml"), "", false); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	if want := "urls: ['" + url + "/images-"; !strings.Contains(g.lock(), want) {
		t.Errorf("no %q in\n%s", want, g.lock())
	}
	if _, names, _ := g.archive("amd64"); names["ghcr.io/flannel-io/flannel:v0.28.11"] == "" {
		t.Errorf("the archive has %v", names)
	}
	g.run("check", 0)
	image, _ := g.pushed["registry.k8s.io/pause:3"].IndexManifest()
	pause, _ := g.pushed["registry.k8s.io/pause:3"].Image(image.Manifests[0].Digest)
	layers, _ := pause.Layers()
	body, _ := layers[0].Compressed()
	layer, _ := io.ReadAll(body)
	g.expectCached(string(layer))
}

// publishersAt sends requests for all hosts other than 127.0.0.1 to this address.
type publishersAt string

func (address publishersAt) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Hostname() != "127.0.0.1" {
		r = r.Clone(r.Context())
		r.URL.Scheme, r.URL.Host = "http", string(address)
	}
	return http.DefaultTransport.RoundTrip(r)
}

// rejectsLogins is a registry that asks for a login, and then rejects every one.
type rejectsLogins struct{ next http.RoundTripper }

func (j rejectsLogins) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/v2/" && r.Header.Get("Authorization") == "" {
		return j.next.RoundTrip(r)
	}
	return &http.Response{StatusCode: http.StatusUnauthorized, Header: http.Header{"Www-Authenticate": {`Basic realm="test"`}}, Body: http.NoBody, Request: r}, nil
}

func TestPublicImageWithBrokenCredentials(t *testing.T) {
	for name, tt := range map[string]struct {
		config   string
		warnings int
	}{
		"missing helper": {`{"credsStore": "muster-test-missing"}`, 1},
		"invalid file":   {`{`, 1},
		"expired login":  {`{"auths": {"ghcr.io": {"auth": "` + base64.StdEncoding.EncodeToString([]byte("user:expired")) + `"}}}`, 0},
	} {
		t.Run(name, func(t *testing.T) {
			a := flannelArtifact(t)
			s, _ := imageRegistry(t, a.Image, "amd64")
			os.WriteFile(filepath.Join(os.Getenv("DOCKER_CONFIG"), "config.json"), []byte(tt.config), 0o600)
			var said bytes.Buffer
			s.progress, s.http.Transport = newLockProgress(&said), rejectsLogins{s.http.Transport}
			for range 2 {
				if _, err := s.image(t.Context(), a.Image, ""); err != nil {
					t.Fatal(err)
				}
			}
			if n := strings.Count(said.String(), "registries are accessed anonymously"); n != tt.warnings {
				t.Errorf("%d warnings, want %d: %s", n, tt.warnings, &said)
			}
		})
	}
}

func TestLockProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		p := newLockProgress(&out)
		stop := p.start()
		p.expect(2)
		end := p.begin("kubeadm amd64")
		p.begin("kubelet amd64")
		io.Copy(io.Discard, p.counted(io.NopCloser(bytes.NewReader(make([]byte, 3e6)))))
		time.Sleep(3 * time.Second)
		end()
		p.retrying(io.ErrUnexpectedEOF)
		time.Sleep(5 * time.Second)
		stop()
		want := "0 of 2 done, 3 MB read; waiting for kubeadm amd64, kubelet amd64\n" +
			"1 of 2 done, 3 MB read; waiting for kubelet amd64\n  retrying after error: unexpected EOF\n"
		if diff := cmp.Diff(want, out.String()); diff != "" {
			t.Error(diff)
		}
	})
}
