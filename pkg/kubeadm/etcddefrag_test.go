package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// stoppingAPIServer exits after some signals, and the kubelet replaces it at once.
type stoppingAPIServer struct {
	needs   int32
	broken  error
	signals atomic.Int32
}

func (a *stoppingAPIServer) Began(context.Context, string) (time.Time, error) {
	if a.signals.Load() >= a.needs {
		return time.Unix(2, 0), a.broken
	}
	return time.Unix(1, 0), a.broken
}

func (a *stoppingAPIServer) End(_ context.Context, name string) error {
	if name == "kube-apiserver" {
		a.signals.Add(1)
	}
	return nil
}

func TestDefragmentShutsDownAPIServerUnlessQuick(t *testing.T) {
	s := newEtcdSite(t)
	for _, c := range []struct {
		name    string
		inUse   int64
		broken  error
		signals int32 // when the defragmentation begins; -1 if it must not
	}{
		{"little data", 64 << 20, nil, 0},
		{"much data", 65 << 20, nil, 1},
		{"containerd fails", 65 << 20, errors.New("no containerd"), -1},
	} {
		t.Run(c.name, func(t *testing.T) {
			api := &stoppingAPIServer{needs: 1, broken: c.broken}
			var got atomic.Int32
			got.Store(-1)
			s.fakes(t, func(m []*fakeEtcd) {
				m[0].inUse = c.inUse
				m[0].other = func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path != "/v3/maintenance/defragment" { // cp1 leads, and must keep leading
						t.Errorf("unexpected %s", r.URL.Path)
					}
					got.Store(api.signals.Load())
					fmt.Fprint(w, "{}")
				}
			})
			if err := (EtcdDefragmenter{s.Kubeadm, api}).Defragment(t.Context()); !errors.Is(err, c.broken) || got.Load() != c.signals {
				t.Errorf("got %v after %d signals, want %v after %d", err, got.Load(), c.broken, c.signals)
			}
		})
	}
}

func TestShutDownAPIServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api, began := &stoppingAPIServer{needs: 2}, time.Now() // watches keep it running
		if err := shutDownAPIServer(t.Context(), api); err != nil || api.signals.Load() != 2 || time.Since(began) < apiServerGrace {
			t.Errorf("got %v after %d signals and %s; want the second after the grace period", err, api.signals.Load(), time.Since(began))
		}
		if err := shutDownAPIServer(t.Context(), &stoppingAPIServer{needs: 1 << 30}); err == nil || !strings.Contains(err.Error(), "still running") {
			t.Errorf("an API server that hangs: got %v", err)
		}
	})
}
