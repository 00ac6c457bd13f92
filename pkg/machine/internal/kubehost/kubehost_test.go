package kubehost

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/netns"
)

func TestMain(m *testing.M) { netns.Main(m, nil) }

func TestSYN(t *testing.T) {
	netns.Need(t)
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(address, func(t *testing.T) {
			var config net.ListenConfig
			config.SetMultipathTCP(false) // an MPTCP socket takes no filter
			l, err := config.Listen(t.Context(), "tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			h, to := New("/"), netip.MustParseAddrPort(l.Addr().String())
			raw, _ := l.(*net.TCPListener).SyscallConn()
			if got := h.SYN(t.Context(), to); got.Outcome != probe.Answered {
				t.Errorf("open port: %+v", got)
			}
			raw.Control(func(fd uintptr) {
				if _, _, err := unix.Accept(int(fd)); !errors.Is(err, unix.EAGAIN) {
					t.Errorf("the application saw a connection: %v", err)
				}
				dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET}}
				if err := unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll); err != nil {
					t.Error(err)
				}
			})
			brief, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			if got := h.SYN(brief, to); got.Outcome != probe.Silence {
				t.Errorf("filtered port: %+v", got)
			}
			l.Close()
			if got := h.SYN(t.Context(), to); got.Outcome != probe.Reset {
				t.Errorf("closed port: %+v", got)
			}
		})
	}
}

func TestSYNWithoutRoute(t *testing.T) {
	netns.Need(t)
	if got := New("/").SYN(t.Context(), netip.MustParseAddrPort("192.0.2.1:10250")); got.Outcome != probe.Unreachable || got.Detail != "network is unreachable" {
		t.Errorf("got %+v", got)
	}
}

func TestLivezReusesItsConnection(t *testing.T) {
	clients := make(chan string, 2)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		clients <- r.RemoteAddr + r.URL.Path
		http.Error(w, `{"healthy":false}`, http.StatusServiceUnavailable)
	}))
	defer s.Close()
	h := New("/")
	for range 2 {
		if code, err := h.Livez(t.Context(), netip.MustParseAddrPort(s.Listener.Addr().String())); code != http.StatusServiceUnavailable {
			t.Fatal(code, err)
		}
	}
	if a, b := <-clients, <-clients; a != b || filepath.Base(a) != "livez" {
		t.Errorf("requests: %s and %s", a, b)
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestStalled(t *testing.T) {
	const pod = "0b0e8a51-7c3d-4f0e-9d57-3a1f6f2f9c11"
	for dir, known := range map[string]bool{
		"kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod0b0e8a51_7c3d_4f0e_9d57_3a1f6f2f9c11.slice": true,
		"unified/kubepods.slice/kubepods-pod0b0e8a51_7c3d_4f0e_9d57_3a1f6f2f9c11.slice":                              true,
		"kubepods/burstable/pod" + pod:                               true,
		"kubepods/burstable/podffffffff-7c3d-4f0e-9d57-3a1f6f2f9c11": false,
	} {
		root := t.TempDir()
		for _, file := range []string{"cpu.pressure", "io.pressure"} {
			write(t, filepath.Join(root, "sys/fs/cgroup", dir, file), "some avg10=0.00 avg60=0.00 avg300=0.00 total=1500\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=7\n")
		}
		if total, ok := New(root).Stalled(pod); ok != known || known && total != 3*time.Millisecond {
			t.Errorf("%s: %s, %t", dir, total, ok)
		}
		if _, ok := New(root).Stalled("*"); ok {
			t.Errorf("%s: a pattern was accepted as a UID", dir)
		}
	}
}

func TestStartedIsTheLaterOfBootAndJoin(t *testing.T) {
	root, later := t.TempDir(), time.Unix(2e9, 0)
	for _, file := range []string{layout.Boot, layout.KubeletConf} {
		write(t, root+file, "")
		later = later.Add(time.Hour)
		os.Chtimes(root+file, later, later)
		if got := New(root).Started(); !got.Equal(later) {
			t.Errorf("after %s was written: %s, want %s", file, got, later)
		}
	}
}
