package main

import (
	"encoding/json"
	"net/netip"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
)

func TestView(t *testing.T) {
	now := time.Date(2026, 11, 21, 3, 0, 0, 0, time.UTC)
	status, err := json.Marshal(map[string]any{"version": 1, "servers": []member.Status{
		{
			Member: member.Member{Name: "cp1", Address: netip.MustParseAddr("10.66.0.3"), Role: member.ControlPlane, Phase: member.Ready},
			Since:  now.Add(-12 * time.Second), Time: now,
		},
		{
			Member: member.Member{Name: "w1", Address: netip.MustParseAddr("10.66.0.5"), Phase: member.Waiting},
			Since:  now.Add(-90 * time.Second), Time: now, Waiting: "the cluster: cp1 is creating the first control plane",
		},
		{Member: member.Member{Name: "w2", Address: netip.MustParseAddr("10.66.0.7")}, Waiting: "for the problem", Problem: "no answer\nno route"},
	}})
	if err != nil {
		t.Fatal(err)
	}
	servers := []*rig.Server{
		{Name: "cp1", Addr: netip.MustParseAddr("10.66.0.3")},
		{Name: "w1", Addr: netip.MustParseAddr("10.66.0.5")},
		{Name: "w2", Addr: netip.MustParseAddr("10.66.0.7")},
	}
	v := assemble(servers, statuses(status), []rig.Node{{Name: "cp1", Ready: true}})
	if v.ready != 1 {
		t.Errorf("%d nodes are ready; want 1", v.ready)
	}
	want := `SERVER  ADDRESS    ROLE           PHASE    SINCE  NODE   WAITING FOR
cp1     10.66.0.3  control-plane  ready    12s    Ready
w1      10.66.0.5  -              waiting  90s    -      the cluster: cp1 is creating the first control plane
w2      10.66.0.7  -              silent   0s     -      no answer; no route
`
	if diff := cmp.Diff(want, v.table()); diff != "" {
		t.Errorf("table (-want +got):\n%s", diff)
	}
	if got, want := v.phases(), "cp1 ready, w1 waiting, w2 silent"; got != want {
		t.Errorf("line %q; want %q", got, want)
	}
	if v.ready = len(v.rows); v.formed() {
		t.Error("the cluster counts as formed while an agent is still waiting")
	}
	if got := statuses([]byte("no JSON")); len(got) != 0 {
		t.Errorf("status that is no JSON gives %v", got)
	}
}
