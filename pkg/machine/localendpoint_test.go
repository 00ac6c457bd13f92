package machine

import (
	"context"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/hostsfile"
	"github.com/mustermetal/muster/pkg/machine/internal/teardown"
)

// endpointUnits records requests to systemd, and does the work of muster-hosts.service.
type endpointUnits struct {
	teardown.ResetUnits
	root  string
	calls []string
}

func (u *endpointUnits) InstallAndEnable(_ context.Context, _ map[string][]byte, units ...string) ([]string, error) {
	u.calls = append(u.calls, "enable "+units[0])
	return nil, nil
}

func (u *endpointUnits) Start(_ context.Context, unit string) error {
	u.calls = append(u.calls, "start "+unit)
	return nil
}

func (u *endpointUnits) Stop(_ context.Context, unit string) error {
	u.calls = append(u.calls, "stop "+unit)
	return nil
}

func (u *endpointUnits) Restart(_ context.Context, unit string) error {
	u.calls = append(u.calls, "restart "+unit)
	return hostsfile.Sync(u.root)
}

func TestLocalEndpointUnits(t *testing.T) {
	root := t.TempDir()
	for _, dir := range []string{"/etc", layout.State, layout.Run} {
		if err := os.MkdirAll(root+dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	socket, err := ipc.Listen(root + layout.BalancerSock)
	if err != nil {
		t.Fatal(err)
	}
	go ipc.Serve(t.Context(), socket, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { ipc.Write(w, http.StatusOK, struct{}{}) }), time.Second)
	u := &endpointUnits{root: root}
	e, ctx := localEndpoint{root: root, units: u}, t.Context()
	p := localendpoint.NewPlan("api.lab.internal", netip.MustParseAddr("10.0.0.21"), []netip.Addr{netip.MustParseAddr("10.0.0.11")})
	const hosts, balancer = layout.UnitHosts, layout.UnitBalancer
	for _, step := range []struct {
		name               string
		do                 func() error
		resolves, balances bool
		calls              []string
	}{
		{"worker", func() error { return e.Apply(ctx, p, true) }, true, true, []string{"enable " + hosts, "enable " + balancer, "start " + balancer, "restart " + hosts}},
		{"control plane", func() error { return e.Apply(ctx, p, false) }, true, false, []string{"enable " + hosts, "stop " + balancer, "restart " + hosts}},
		{"left", func() error { return e.Remove(ctx) }, false, false, []string{"stop " + balancer, "restart " + hosts}},
		{"worker again", func() error { return e.Apply(ctx, p, true) }, true, true, []string{"start " + balancer}},
		{"reset", func() error { return teardown.ClearDisk(ctx, teardown.Reset{Root: root, Units: u}) }, false, false, []string{"stop " + balancer}},
	} {
		u.calls = nil
		if err := step.do(); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		_, missing := os.Stat(root + layout.BalancerPlan)
		if hostsfile.HasEntries(root) != step.resolves || e.Resolves(p) != step.resolves || slices.Equal(e.Stored(), p.ControlPlanes) != step.resolves || (missing == nil) != step.balances {
			t.Errorf("%s: resolves: %t, stored: %v, the balancer's plan: %v", step.name, e.Resolves(p), e.Stored(), missing)
		}
		if slices.Contains(u.calls, "restart "+balancer) || slices.ContainsFunc(step.calls, func(c string) bool { return !slices.Contains(u.calls, c) }) {
			t.Errorf("%s: got %q, want %q", step.name, u.calls, step.calls)
		}
	}
}
