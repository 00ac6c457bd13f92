package machine

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/plan"
)

// TestSpeakerFollowsItsPlan: a speaker that runs takes another plan in place; one
// that does not know the order, from before an upgrade, starts again.
func TestSpeakerFollowsItsPlan(t *testing.T) {
	knows, reloads, answers := true, 0, announce.Status{PlanVersion: 2}
	socket := filepath.Join(t.TempDir(), "announce.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{ReadHeaderTimeout: time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/status" {
			_ = json.NewEncoder(w).Encode(answers)
			return
		}
		if !knows || r.Method != http.MethodPost || r.URL.Path != "/v1/reload" {
			http.NotFound(w, r)
			return
		}
		reloads++
		w.WriteHeader(http.StatusNoContent)
	})}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	unit := &fakeUnit{}
	s := speaker{units: unit, Client: announce.NewClient(socket), plan: filepath.Join(t.TempDir(), "announce.json")}
	p := plan.Announcement{Version: plan.AnnouncementVersion, RouterID: netip.MustParseAddr("10.99.14.9"), AS: 65000,
		Peers:     []plan.Peer{{Address: netip.MustParseAddr("169.254.255.1"), Source: netip.MustParseAddr("10.99.14.9"), AS: 65530}},
		HealthURL: "https://10.99.14.9:6443/readyz", HealthCA: "/etc/kubernetes/pki/ca.crt"}
	services := func() {
		p.Services = append(p.Services, plan.ServiceAddress{Prefix: netip.MustParsePrefix("147.75.195.1/32")})
		p.MaxPrefixes, p.ServiceURL = 10, "https://10.96.0.1:443/readyz"
	}
	for _, tc := range []struct {
		name    string
		edit    func()
		told    []string
		reloads int
		err     error
	}{
		{"the first plan", func() {}, []string{"start"}, 0, nil},
		{"the same plan", func() {}, []string{"start"}, 0, nil},
		{"another one", func() { p.Prefixes = []netip.Prefix{netip.MustParsePrefix("147.75.194.92/32")} }, []string{"start"}, 1, nil},
		{"Services, to a speaker that knows none", func() { services(); answers.PlanVersion = 0 }, []string{"start"}, 0, plan.ErrOldSpeaker},
		{"another plan for that one", func() { p.RouterID = netip.MustParseAddr("10.99.14.10") }, []string{"start"}, 1, plan.ErrOldSpeaker},
		{"Services", func() { answers.PlanVersion = 2 }, []string{"start"}, 1, nil},
		{"more of them", services, []string{"start"}, 1, nil},
		{"affinity, to a speaker that knows none", func() { services(); p.Services[0].Affinity = true }, []string{"start"}, 1, plan.ErrOldSpeaker},
		{"affinity", func() { answers.PlanVersion = 3 }, []string{"start"}, 1, nil},
		{"to a speaker that does not know the order", func() { p.AS, knows = 65001, false }, []string{"start", "restart"}, 0, nil},
	} {
		tc.edit()
		unit.told, reloads = nil, 0
		if err := s.Start(t.Context(), p); !errors.Is(err, tc.err) {
			t.Fatalf("%s: %v, want %v", tc.name, err, tc.err)
		}
		if !slices.Equal(unit.told, tc.told) || reloads != tc.reloads {
			t.Errorf("%s: the unit was told %v, the speaker to reload %d times; want %v and %d", tc.name, unit.told, reloads, tc.told, tc.reloads)
		}
		got, err := announce.ReadPlan(s.plan)
		if err != nil || got.AS != p.AS || !slices.Equal(got.Prefixes, p.Prefixes) {
			t.Errorf("%s: the plan on disk is %+v, %v", tc.name, got, err)
		}
		if services := answers.PlanVersion >= 2 && len(p.Services) > 0; services != (got.Version >= 2) || services != (len(got.Services) > 0) || got.HasAffinity() != (answers.PlanVersion == 3) {
			t.Errorf("%s: the plan on disk has version %d and %d Services", tc.name, got.Version, len(got.Services))
		}
	}

	// A plan for Services alone has nothing for an old speaker, which goes on by its own.
	answers.PlanVersion = 0
	before, err := announce.ReadPlan(s.plan)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context(), p.ForServices()); !errors.Is(err, plan.ErrOldSpeaker) {
		t.Errorf("Services alone: %v", err)
	}
	if after, err := announce.ReadPlan(s.plan); err != nil || after.Version != before.Version || len(after.Services) != len(before.Services) {
		t.Errorf("Services alone, to a speaker that knows none: its plan is %+v, %v", after, err)
	}

	if err := s.Start(t.Context(), p); !errors.Is(err, plan.ErrOldSpeaker) {
		t.Fatal(err)
	}
	unit.told = nil
	if err := s.Renew(t.Context(), p); err != nil || !slices.Equal(unit.told, []string{"restart"}) {
		t.Errorf("renewed: %v, the unit was told %v", err, unit.told)
	}
	if got, err := announce.ReadPlan(s.plan); err != nil || !slices.Equal(got.Services, p.Services) {
		t.Errorf("the renewed speaker has the plan %+v, %v", got, err)
	}
}
