package loadbalancer

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/services"
)

// withEvents keeps Services in memory, and sends events to an API server.
type withEvents struct {
	*memory
	events *Kubernetes
}

func (c withEvents) Tell(ctx context.Context, n services.Note) error { return c.events.Tell(ctx, n) }

// TestWarningsAreWrittenOnceAnHour uses an API server that takes 100 ms for each event.
func TestWarningsAreWrittenOnceAnHour(t *testing.T) {
	const n, latency = 50, 100 * time.Millisecond
	for _, code := range []int{http.StatusCreated, http.StatusForbidden} {
		var posts atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			posts.Add(1)
			w.WriteHeader(code)
			fmt.Fprint(w, "{}")
		}))
		defer server.Close()
		base, _ := url.Parse(server.URL)
		clock := noon
		now := func() time.Time { return clock.Add(time.Duration(posts.Load()) * latency) }
		m, pool := newMemory(), netip.MustParsePrefix("10.0.0.0/24")
		for i := range n {
			name := fmt.Sprint("s", i)
			m.put(services.Service{
				Namespace: "web", Name: name, UID: name, Annotations: map[string]string{"muster.dev/addrexs": "10.0.0.99"},
				Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})},
			})
		}
		a := Assigner{
			Cluster: withEvents{m, &Kubernetes{Now: now, Open: func() (*kubeapi.API, error) { return kubeapi.Access{Server: base}.API(), nil }}},
			Rules:   services.Rules{Pools: []cluster.Pool{{Name: "a", Addresses: []netip.Prefix{pool}}}}, Now: now, Log: slog.New(slog.DiscardHandler),
		}
		for hour := range int64(2) {
			for range 10 {
				began := now()
				waiting, again, err := a.Look(t.Context())
				if took := now().Sub(began); err != nil || waiting != 0 || took > eventBudget+latency {
					t.Fatalf("status %d: a look took %s: %d waiting, %v", code, took, waiting, err)
				}
				if posts.Load() < n*(hour+1) && again != retry {
					t.Fatalf("status %d: events remain, but the next look is in %s", code, again)
				}
			}
			if got := posts.Load(); got != n*(hour+1) || m.wrong != "" {
				t.Errorf("status %d: %d events in hour %d; %s", code, got, hour, m.wrong)
			}
			clock = clock.Add(eventLife + time.Second)
		}
	}
}
