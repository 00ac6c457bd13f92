package main

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/member"
)

func TestServicesLine(t *testing.T) {
	server := func(v *member.ServicesStatus) member.Status {
		s := serverStatus("w1", "10.99.14.9", member.Worker, member.Ready, time.Hour, decreed("sealed"))
		s.Network.Services = v
		return s
	}
	silent := member.Status{Member: member.Member{Inst: id("c"), Name: "w9"}}
	some := &member.ServicesStatus{InUse: 5, Addresses: 8, Announced: 5}
	excluded := &member.ServicesStatus{InUse: 5, Addresses: 8, Excluded: "its Node has a label"}
	stale := &member.ServicesStatus{InUse: 4, Addresses: 8, Announced: 4, LostSince: time.Unix(1, 0), Lost: "refused"}
	assigns := func(s member.Status, now member.AssigningStatus) member.Status {
		s.Assigning = &now
		return s
	}
	for name, tt := range map[string]struct {
		servers []member.Status
		want    string
	}{
		"nobody serves any":        {[]member.Status{server(nil), silent}, ""},
		"all answer":               {[]member.Status{server(excluded), server(some), server(some)}, "services: 5 of 8 addresses in use, announced from 2 servers"},
		"one is silent":            {[]member.Status{silent, server(some)}, "services: 5 of 8 addresses in use, announced from at least 1 server"},
		"one knows old things":     {[]member.Status{server(stale), server(some)}, "services: 5 of 8 addresses in use, announced from 2 servers"},
		"all know old things only": {[]member.Status{server(stale)}, "services: 4 of 8 addresses in use, announced from 1 server"},
		"some wait": {[]member.Status{assigns(server(some), member.AssigningStatus{Waiting: 2}), assigns(server(some), member.AssigningStatus{Waiting: 9, Problem: "old"})},
			"services: 5 of 8 addresses in use, announced from 2 servers; 2 Services waiting for an address (see kubectl describe service)"},
		"IPv6": {[]member.Status{server(&member.ServicesStatus{InUse: 5})}, "services: 5 addresses in use, announced from 0 servers"},
	} {
		if got := servicesLine(tt.servers); got != tt.want {
			t.Errorf("%s: %q, expected %q", name, got, tt.want)
		}
	}
	var out strings.Builder
	s := server(stale)
	s.Network.Services.LostSince = s.Time.Add(-3 * time.Minute)
	s.Network.OldSpeaker = true
	s = assigns(s, member.AssigningStatus{Problem: "the API server returned 500", Since: s.Time.Add(-2 * time.Minute)})
	writeRemarks(&out, s)
	for _, want := range []string{"w1: the Kubernetes API has been unreachable for 3m0s", "refused", "w1: the BGP speaker is older than the agent", "w1: Service address assignment has been failing for 2m0s: the API server returned 500"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the remarks lack %q:\n%s", want, out.String())
		}
	}
}

// A worker has no API server and no Elastic IP, and nothing is said of them.
func TestNetStatusOnWorker(t *testing.T) {
	for worker, want := range map[bool]string{true: "", false: "API server: refused\nannounced: none\n"} {
		report := machine.NetworkReport{ServicesOnly: worker}
		mustDo(t, json.Unmarshal([]byte(`{"desired":{},"present":{},"apiServer":{"text":"refused"},"speaker":{}}`), &report))
		var out strings.Builder
		mustDo(t, writeNetwork(&out, report, time.Now()))
		if _, got, _ := strings.Cut(out.String(), "SINCE\n"); got != want {
			t.Errorf("on a worker %t: %q, expected %q", worker, got, want)
		}
	}
}

func TestNetStatusOfServices(t *testing.T) {
	now := time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)
	var out strings.Builder
	table := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	writeServices(table, nil, now)
	writeServices(table, []machine.NetworkService{
		{Service: "default/nginx", Address: netip.MustParseAddr("147.75.40.9"), Policy: "Cluster", Announced: true, Since: now.Add(-192 * time.Minute)},
		{Service: "web/ingress", Address: netip.MustParseAddr("147.75.40.10"), Policy: "Local", Since: now, Why: "no ready pod on this server (health port 31999 answers 503)"},
		{Address: netip.MustParseAddr("147.75.40.11"), Policy: "Cluster", Since: now},
	}, now)
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}
	const want = `
SERVICE        ADDRESS       POLICY   ANNOUNCED
default/nginx  147.75.40.9   Cluster  3h12m0s
web/ingress    147.75.40.10  Local    no: no ready pod on this server (health port 31999 answers 503)
?              147.75.40.11  Cluster  no: no reason reported
`
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
}
