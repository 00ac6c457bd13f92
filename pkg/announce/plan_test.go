package announce

import (
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

func goodPlan() plan.Announcement {
	return plan.Announcement{
		Version: 1, RouterID: netip.MustParseAddr("10.70.1.1"), AS: 65000,
		Peers: []plan.Peer{{Address: netip.MustParseAddr("169.254.255.1"), Source: netip.MustParseAddr("10.70.1.1"),
			AS: 65530, Multihop: true, Password: "s3cret-s3cret"}},
		Prefixes:  []netip.Prefix{netip.MustParsePrefix("147.75.40.8/32")},
		HealthURL: "https://10.70.1.1:6443/readyz", HealthCA: "/etc/kubernetes/pki/ca.crt",
	}
}

// servicePlan has all that version 2 adds.
func servicePlan() plan.Announcement {
	p := goodPlan()
	p.Version, p.MaxPrefixes, p.ServiceURL = 2, 10, "https://10.96.0.1:443/readyz"
	p.Services = []plan.ServiceAddress{{Prefix: netip.MustParsePrefix("147.75.41.1/32"), HealthURL: "http://10.70.1.1:31999/healthz"}}
	return p
}

// TestPlanVersion: a speaker of the first release reads what has no Services.
func TestPlanVersion(t *testing.T) {
	const first = `{
  "version": 1,
  "routerID": "10.70.1.1",
  "as": 65000,
  "peers": [
    {
      "address": "169.254.255.1",
      "source": "10.70.1.1",
      "as": 65530,
      "multihop": true,
      "password": "s3cret-s3cret"
    }
  ],
  "prefixes": [
    "147.75.40.8/32"
  ],
  "healthURL": "https://10.70.1.1:6443/readyz",
  "healthCA": "/etc/kubernetes/pki/ca.crt"
}
`
	p := goodPlan()
	p.Version = 2
	if got, err := MarshalPlan(p); err != nil || string(got) != first {
		t.Errorf("%s, %v; want\n%s", got, err, first)
	}
	p = servicePlan()
	p.Version = 1
	got, err := MarshalPlan(p)
	must(t, err)
	if back, err := parsePlan(got); err != nil || back.Version != 2 || !slices.Equal(back.Services, p.Services) {
		t.Errorf("%s reads as %+v, %v", got, back, err)
	}
}

func TestReadPlan(t *testing.T) {
	for _, tc := range []struct {
		name string
		edit func(*plan.Announcement)
		says string
	}{
		{"good", func(*plan.Announcement) {}, ""},
		{"version", func(p *plan.Announcement) { p.Version = 4 }, "version 4, expected 1 to 3"},
		{"affinity in version 2", func(p *plan.Announcement) { *p = servicePlan(); p.Services[0].Affinity = true }, "requires version 3"},
		{"Services", func(p *plan.Announcement) { *p = servicePlan() }, ""},
		{"of a worker", func(p *plan.Announcement) { *p = servicePlan().ForServices() }, ""},
		{"Services in the first version", func(p *plan.Announcement) { *p = servicePlan(); p.Version = 1 }, "requires version 2"},
		{"Elastic IPs of a worker", func(p *plan.Announcement) { *p = servicePlan(); p.HealthURL = "" }, `healthURL ""`},
		{"no Service address", func(p *plan.Announcement) { *p = servicePlan(); p.ServiceURL = "" }, `serviceURL ""`},
		{"a network of Services", func(p *plan.Announcement) {
			*p = servicePlan()
			p.Services[0].Prefix = netip.MustParsePrefix("147.75.41.0/24")
		}, `Service address "147.75.41.0/24"`},
		{"health port", func(p *plan.Announcement) { *p = servicePlan(); p.Services[0].HealthURL = "10.70.1.1:31999" }, "expected http://ADDRESS:PORT/"},
		{"limit", func(p *plan.Announcement) { *p = servicePlan(); p.MaxPrefixes = -1 }, "maxPrefixes -1"},
		{"router id", func(p *plan.Announcement) { p.RouterID = netip.MustParseAddr("::1") }, `routerID "::1"`},
		{"as", func(p *plan.Announcement) { p.AS = 0 }, `field "as" is 0`},
		{"no peers", func(p *plan.Announcement) { p.Peers = nil }, "no peers"},
		{"mixed families", func(p *plan.Announcement) { p.Peers[0].Source = netip.MustParseAddr("fd00::1") }, "one family"},
		{"peer as", func(p *plan.Announcement) { p.Peers[0].AS = 0 }, "router's AS number"},
		{"long password", func(p *plan.Announcement) {
			p.Peers[0].Password = cluster.Secret(strings.Repeat("s3cret-s3cret", 7))
		}, "91 bytes"},
		{"twice", func(p *plan.Announcement) { p.Peers = append(p.Peers, p.Peers[0]) }, "twice"},
		{"network", func(p *plan.Announcement) { p.Prefixes[0] = netip.MustParsePrefix("147.75.40.8/29") }, "/32 or /128"},
		{"http", func(p *plan.Announcement) { p.HealthURL = "http://10.70.1.1:6443/readyz" }, "https://"},
		{"ca", func(p *plan.Announcement) { p.HealthCA = "" }, "healthCA"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := goodPlan()
			tc.edit(&p)
			b, err := json.Marshal(p)
			if err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(t.TempDir(), "announce.json")
			if err := os.WriteFile(file, b, 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := ReadPlan(file)
			if tc.says == "" {
				if err != nil || !slices.Equal(got.Peers, p.Peers) {
					t.Errorf("plan %+v, error %v", got, err)
				}
				return
			}
			if !errors.Is(err, ErrPlan) || !strings.Contains(err.Error(), tc.says) {
				t.Errorf("error %v, want ErrPlan with %q", err, tc.says)
			}
			if err != nil && strings.Contains(err.Error(), "s3cret") {
				t.Errorf("the error shows the password: %v", err)
			}
		})
	}
	if _, err := ReadPlan(filepath.Join(t.TempDir(), "announce.json")); !errors.Is(err, ErrNoPlan) {
		t.Errorf("no file: %v, want ErrNoPlan", err)
	}
	for _, raw := range []string{"", "{", `{"version":1} {}`, `{"surprise":1}`} {
		if _, err := parsePlan([]byte(raw)); err == nil {
			t.Errorf("%q was taken for a plan", raw)
		}
	}
}

func TestReason(t *testing.T) {
	p := goodPlan().Peers[0]
	open := p
	open.Password = ""
	for _, tc := range []struct {
		name string
		peer plan.Peer
		f    facts
		says string
	}{
		{"source missing", p, facts{}, "10.70.1.1 is not assigned to any interface"},
		{"no route", p, facts{sourceHere: true, routeErr: unix.ENETUNREACH}, "no route to 169.254.255.1"},
		{"refused", p, facts{sourceHere: true, routeSrc: p.Source, dialErr: "dial tcp: connect: connection refused"}, "refused the connection"},
		{"host unreachable", p, facts{sourceHere: true, routeSrc: p.Source, dialErr: "connect: no route to host"}, "is unreachable (no route to host)"},
		{"public way", p, facts{sourceHere: true, routeSrc: netip.MustParseAddr("147.75.1.3"), dialErr: "i/o timeout"}, "would send from 147.75.1.3"},
		{"silence with a password", p, facts{sourceHere: true, routeSrc: p.Source, dialErr: "i/o timeout"}, "MD5"},
		{"silence without", open, facts{sourceHere: true, routeSrc: p.Source, dialErr: "i/o timeout"}, "is not configured for this server"},
		{"signed otherwise", p, facts{sourceHere: true, routeSrc: p.Source, dialErr: "i/o timeout", md5: md5Counters{wrong: 3, missing: 1}}, "uses a different MD5 password: the kernel dropped 3"},
		{"unsigned", p, facts{sourceHere: true, routeSrc: p.Source, dialErr: "i/o timeout", md5: md5Counters{missing: 2}}, "responds without MD5"},
		{"signed for nothing", open, facts{sourceHere: true, routeSrc: p.Source, dialErr: "i/o timeout", md5: md5Counters{unexpected: 2}}, "the metadata has no password"},
		{"counters of others", open, facts{sourceHere: true, routeSrc: p.Source, dialErr: "i/o timeout", md5: md5Counters{missing: 2, wrong: 2}}, "is not configured for this server"},
		{"their AS", p, facts{sourceHere: true, routeSrc: p.Source, note: notification{sent: true, code: 2, subcode: 2}, as: 65000}, "the AS number of 169.254.255.1 is not 65530"},
		{"our AS", p, facts{sourceHere: true, routeSrc: p.Source, note: notification{code: 2, subcode: 2}, as: 65000, dialErr: "notification-received"}, "an AS number other than 65000"},
		{"our AS, most likely", p, facts{sourceHere: true, routeSrc: p.Source, note: notification{untold: true}, as: 65000, dialErr: "read-failed"}, "AS mismatch suspected: 169.254.255.1 replied"},
		{"our AS, when it was asked", p, facts{sourceHere: true, routeSrc: p.Source, note: notification{untold: true, code: 2, subcode: 2}, as: 65000, dialErr: "read-failed"}, "AS mismatch: 169.254.255.1 expects an AS number other than 65000"},
		{"notification", p, facts{sourceHere: true, routeSrc: p.Source, note: notification{code: 6, subcode: 3}}, "169.254.255.1 closed the session (notification: code 6(cease)"},
		{"too many prefixes", p, facts{sourceHere: true, routeSrc: p.Source, note: notification{code: 6, subcode: 1}, dialErr: "notification-received"}, "set network.bgp.maxPrefixes"},
		{"silence", p, facts{sourceHere: true, routeSrc: p.Source, note: notification{sent: true, code: 4}}, "169.254.255.1 stopped responding (hold timer expired): the router is down, or packets are being dropped"},
		{"own notification", p, facts{sourceHere: true, routeSrc: p.Source, note: notification{sent: true, code: 5}}, "this server closed the session with 169.254.255.1 (notification: code 5(fsm) subcode 0(undefined))"},
		{"closed", p, facts{sourceHere: true, routeSrc: p.Source, dialErr: "read-failed"}, "failed: read-failed"},
		{"just started", p, facts{sourceHere: true, routeSrc: p.Source}, "not up yet"},
	} {
		got, _ := reason(tc.peer, tc.f)
		if !strings.Contains(got, tc.says) || strings.Contains(got, "s3cret") {
			t.Errorf("%s: %q, want %q and no password", tc.name, got, tc.says)
		}
	}
}
