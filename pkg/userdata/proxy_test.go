package userdata

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/corporate"
)

// configure writes the files that user-data has for muster-fetch.
func (s server) configure(t *testing.T, spec cluster.Spec, agent []byte, urls ...string) {
	t.Helper()
	spec.Agent = cluster.AgentSource{URLs: urls, SHA256: map[string]string{"amd64": sum(agent)}}
	contents, err := NewContents(cluster.Cluster{Secret: "secret", Spec: spec}, layout.Local)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range contents.Files {
		if strings.Contains(f.Content, corporate.ProxyPassword) && f.Mode != 0o600 {
			t.Errorf("%s contains the password, and has mode %04o", f.Path, f.Mode)
		}
		if name, ok := strings.CutPrefix(f.Path, "/etc/muster/"); ok {
			_ = os.MkdirAll(filepath.Dir(filepath.Join(s.dir, name)), 0o755) // write reports a failure
			s.write(t, filepath.Join(s.dir, name), strings.ReplaceAll(f.Content, "/etc/muster/", s.dir+"/"), f.Mode)
		}
	}
}

func TestFetchThroughProxy(t *testing.T) {
	if !corporate.Isolated(t) {
		return
	}
	agent := []byte("agent")
	files := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(agent) })
	proxy, private, system := corporate.StartProxy(t, "127.0.0.1"), corporate.NewCA(t), corporate.NewCA(t)
	private.Serve(t, corporate.Listen(t, 443), files)
	system.Serve(t, corporate.Listen(t, 444), files)
	if err := errors.Join(exec.Command("ip", "address", "add", "10.20.0.5/24", "dev", "lo").Run(),
		os.MkdirAll("/etc/ssl/certs", 0o755), os.WriteFile("/etc/ssl/certs/ca-certificates.crt", []byte(system.PEM), 0o644)); err != nil {
		t.Fatal(err)
	}
	corporate.Serve(t, corporate.Listen(t, 80), files)
	onSubnet, err := net.Listen("tcp", "10.20.0.5:8080")
	if err != nil {
		t.Fatal(err)
	}
	corporate.Serve(t, onSubnet, files)
	for _, tool := range []string{"curl", "wget"} {
		for _, row := range []struct {
			name, proxy, url, want    string
			untrusted, direct, byHand bool
		}{
			{name: "http", proxy: proxy.URL, url: "http://mirror.corp.test/", want: "installed"},
			{name: "percent-encoded password", proxy: strings.Replace(proxy.URL, "_", "%5F", 1), url: "http://mirror.corp.test/", want: "installed"},
			{name: "private CA", proxy: proxy.URL, url: "https://mirror.corp.test/", want: "installed"},
			{name: "system CA", proxy: proxy.URL, url: "https://mirror.corp.test:444/", want: "installed"},
			{name: "proxy in the unit", byHand: true, url: "https://mirror.corp.test/", want: "installed"},
			{name: "userdata serve", proxy: proxy.URL, url: "http://10.20.0.5:8080/", want: "installed", direct: true},
			{name: "unknown CA", proxy: proxy.URL, url: "https://mirror.corp.test/", want: "set spec.trust.cas", untrusted: true},
			{name: "no password", proxy: "http://127.0.0.1:3128", url: "https://mirror.corp.test/", want: "password in spec.proxy"},
			{name: "no password, http", proxy: "http://127.0.0.1:3128", url: "http://mirror.corp.test/", want: "password in spec.proxy"},
			{name: "blocked", proxy: proxy.URL, url: "https://" + corporate.BlockedHost, want: "spec.proxy.noProxy"},
			{name: "proxy is down", proxy: proxy.URL + "0", url: "https://mirror.corp.test/", want: "check spec.proxy", direct: true},
		} {
			t.Run(tool+"/"+row.name, func(t *testing.T) {
				s, spec := newServer(t, tool, "x86_64"), cluster.Spec{Proxy: cluster.Proxy{HTTP: row.proxy, HTTPS: row.proxy}}
				if !row.untrusted {
					spec.Trust.CAs = []string{private.PEM}
				}
				if row.byHand {
					s.environment = []string{"https_proxy=" + proxy.URL}
				}
				s.configure(t, spec, agent, row.url)
				before := len(proxy.Requests(t))
				_, said := s.run(t)
				if !strings.Contains(said, row.want) || strings.Contains(said, corporate.ProxyPassword) {
					t.Errorf("expected %q and no password in:\n%s", row.want, said)
				}
				if direct := len(proxy.Requests(t)) == before; direct != row.direct {
					t.Errorf("direct = %t", direct)
				}
			})
		}
	}
}

func TestFetchCompressesUnlessResuming(t *testing.T) {
	t.Parallel()
	agent := bytes.Repeat([]byte("agent\n"), 50_000)
	for part, wantCompressed := range map[int]bool{0: true, 1000: false} {
		var compressed atomic.Bool
		m := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
				http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(agent))
				return
			}
			compressed.Store(true)
			w.Header().Set("Content-Encoding", "gzip")
			z := gzip.NewWriter(w)
			z.Write(agent)
			z.Close()
		}))
		defer m.Close()
		s := newServer(t, "curl", "x86_64")
		s.configure(t, cluster.Spec{}, agent, m.URL)
		s.write(t, s.part, string(agent[:part]), 0o644)
		if code, said := s.run(t); code != 0 || compressed.Load() != wantCompressed {
			t.Errorf("after %d bytes: exit %d, compressed = %t\n%s", part, code, compressed.Load(), said)
		}
	}
}

// The first mirror accepts connections, but never begins the TLS handshake.
func TestFetchLeavesSilentMirrorQuickly(t *testing.T) {
	t.Parallel()
	agent := []byte("agent")
	for _, tool := range []string{"curl", "wget"} {
		t.Run(tool, func(t *testing.T) {
			t.Parallel()
			silent := corporate.Listen(t, 0)
			defer silent.Close()
			s := newServer(t, tool, "x86_64")
			s.configure(t, cluster.Spec{}, agent, "https://"+silent.Addr().String(), newMirror(t, agent).URL+"/good/ARCH")
			began := time.Now()
			if code, said := s.run(t); code != 0 || time.Since(began) > 9*time.Second {
				t.Errorf("exit %d after %s\n%s", code, time.Since(began), said)
			}
		})
	}
}

func TestFetchRetriesSlowMirrorWithLongerTimeout(t *testing.T) {
	t.Parallel()
	agent, ca := []byte("agent"), corporate.NewCA(t)
	for _, tool := range []string{"curl", "wget"} {
		t.Run(tool, func(t *testing.T) {
			t.Parallel()
			l := corporate.Listen(t, 0)
			go func() { // the first connection gets no answer
				if first, err := l.Accept(); err == nil {
					io.Copy(io.Discard, first)
					first.Close()
					ca.Serve(t, l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(agent) }))
				}
			}()
			s := newServer(t, tool, "x86_64")
			s.configure(t, cluster.Spec{Trust: cluster.Trust{CAs: []string{ca.PEM}}}, agent, "https://"+l.Addr().String())
			if code, said := s.run(t); code != 0 {
				t.Errorf("exit %d\n%s", code, said)
			}
		})
	}
}
