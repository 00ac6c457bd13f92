package machine

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/internal/link"
	"github.com/mustermetal/muster/pkg/machine/internal/teardown"
	"github.com/mustermetal/muster/pkg/plan"
)

// recordedUnit records what systemd is asked to do.
type recordedUnit struct{ told []string }

func (u *recordedUnit) note(verb, unit string) error {
	u.told = append(u.told, verb+" "+strings.TrimSuffix(unit, ".service"))
	return nil
}
func (u *recordedUnit) Start(_ context.Context, unit string) error   { return u.note("start", unit) }
func (u *recordedUnit) Stop(_ context.Context, unit string) error    { return u.note("stop", unit) }
func (u *recordedUnit) Restart(_ context.Context, unit string) error { return u.note("restart", unit) }

func TestLinkUnitFollowsItsPlan(t *testing.T) {
	dir := t.TempDir()
	listener, err := net.Listen("unix", filepath.Join(dir, "link.sock"))
	if err != nil {
		t.Fatal(err)
	}
	var reloads, answer atomic.Int32
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		reloads.Add(1)
		w.WriteHeader(int(answer.Load()))
	})}
	go func() { _ = server.Serve(listener) }()
	defer server.Close()
	unit := &recordedUnit{}
	l := linkUnit{
		Client: link.NewClient(listener.Addr().String()), units: unit, plan: filepath.Join(dir, "link.json"),
		kubeVIP: teardown.NetworkReset{KubeVIP: filepath.Join(dir, "kube-vip.yaml")}, log: slog.New(slog.DiscardHandler),
	}
	id := strings.Repeat("a", 32)
	p := plan.Link{Cluster: id, Instance: id, Node: "w1", HealthCA: "/ca.crt", ServiceURL: "https://10.96.0.1:443/readyz",
		Services: []plan.ServiceAddress{{Prefix: netip.MustParsePrefix("192.168.1.201/32")}}}
	for _, tt := range []struct {
		name            string
		port, stored    uint16
		answer, reloads int32
		told            []string
		err             error
	}{
		{"the first plan", 9765, 9765, http.StatusNoContent, 1, []string{"start muster-link"}, nil},
		{"a plan that a crashed agent wrote", 9765, 9765, http.StatusNoContent, 1, []string{"start muster-link"}, nil},
		{"an invalid plan", 0, 9765, http.StatusNoContent, 0, nil, link.ErrPlan},
		{"an older process rejects the plan", 9000, 9000, http.StatusBadRequest, 1, []string{"start muster-link", "restart muster-link"}, nil},
	} {
		p.Port, unit.told = tt.port, nil
		answer.Store(tt.answer)
		err := l.Start(t.Context(), p)
		if n := reloads.Swap(0); !errors.Is(err, tt.err) || n != tt.reloads || !slices.Equal(unit.told, tt.told) {
			t.Errorf("%s: error %v, %d reloads, systemd was told %q", tt.name, err, n, unit.told)
		}
		if got, exists, err := l.Planned(); err != nil || !exists || got.Port != tt.stored || !slices.Equal(got.Services, p.Services) {
			t.Errorf("%s: stored %+v, %t, %v", tt.name, got, exists, err)
		}
	}
	if err := os.WriteFile(l.plan, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, exists, err := l.Planned(); !exists || err == nil {
		t.Errorf("a corrupt plan: exists %t, %v", exists, err)
	}
	for range 2 {
		unit.told = nil
		err := l.Stop(t.Context())
		if _, exists, _ := l.Planned(); err != nil || exists || !slices.Equal(unit.told, []string{"stop muster-link"}) {
			t.Errorf("Stop: %v, plan exists: %t, systemd was told %q", err, exists, unit.told)
		}
	}
}
