package announce

import (
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/plan"
)

func TestDue(t *testing.T) {
	a, b := netip.MustParsePrefix("147.75.40.8/32"), netip.MustParsePrefix("147.75.40.9/32")
	six := netip.MustParsePrefix("2604:1380:41::1/128")
	lo := map[netip.Prefix]bool{a: true, b: true, netip.MustParsePrefix("127.0.0.1/8"): true}
	now := time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)
	const port = "http://10.70.1.1:31999/healthz"
	services := func(ps ...netip.Prefix) []plan.ServiceAddress {
		var out []plan.ServiceAddress
		for _, p := range ps {
			out = append(out, plan.ServiceAddress{Prefix: p})
		}
		return out
	}
	both := []netip.Prefix{a, b}
	for _, tc := range []struct {
		name string
		edit func(*conditions)
		want []netip.Prefix
		why  []string // parts; "" for nothing
	}{
		{"all conditions", func(*conditions) {}, both, nil},
		{"gate shut", func(c *conditions) { c.healthy = false }, nil, nil},
		{"not on lo", func(c *conditions) { c.onLo = map[netip.Prefix]bool{b: true} }, []netip.Prefix{b}, nil},
		{"lo not read yet", func(c *conditions) { c.onLo = nil }, nil, nil},
		{"withheld", func(c *conditions) { c.withheld = map[netip.Prefix]bool{a: true} }, []netip.Prefix{b}, nil},
		{"more Elastic IPs than prefixes", func(c *conditions) { c.plan.MaxPrefixes = 1 }, []netip.Prefix{a}, nil},

		{"Services need neither lo nor the API server", func(c *conditions) {
			c.plan.Services, c.onLo, c.healthy = services(svc(1), six), nil, false
		}, []netip.Prefix{svc(1), six}, []string{"", ""}},
		{"they do not work yet", func(c *conditions) { c.plan.Services, c.unready = services(svc(1)), notTried }, both, []string{notTried}},
		{"withheld", func(c *conditions) {
			c.plan.Services, c.withheld = services(svc(1), svc(2)), map[netip.Prefix]bool{svc(1): true}
		}, []netip.Prefix{a, b, svc(2)}, []string{"withheld", ""}},
		{"the limit counts each family, Elastic IPs first", func(c *conditions) {
			c.plan.Services, c.plan.MaxPrefixes = services(svc(1), svc(2), six), 3
		}, []netip.Prefix{a, b, svc(1), six}, []string{"", "prefix limit reached: the routers accept 3 prefixes, and 3 are announced", ""}},
		{"an Elastic IP keeps its place", func(c *conditions) {
			c.plan.Services, c.plan.MaxPrefixes, c.healthy = services(svc(1), svc(2)), 3, false
		}, []netip.Prefix{svc(1)}, []string{"", "prefix limit reached: the routers accept 3 prefixes, with 1 announced and 2 reserved for Elastic IPs"}},
		{"a Service without a pod does not", func(c *conditions) {
			c.plan.Services, c.plan.MaxPrefixes = services(svc(1), svc(2)), 3
			c.plan.Services[0].HealthURL = port
		}, []netip.Prefix{a, b, svc(2)}, []string{"health port 31999 has not been probed yet", ""}},
		{"two Services with one address count once", func(c *conditions) {
			c.plan.Services, c.plan.MaxPrefixes = services(svc(1), svc(1), svc(2)), 4
		}, []netip.Prefix{a, b, svc(1), svc(2)}, []string{"", "", ""}},
		{"no router of the family", func(c *conditions) { c.plan.Services, c.plan.Peers = services(six), c.plan.Peers[:1] }, both, []string{"no IPv6 router"}},
		{"the Elastic IP as a Service", func(c *conditions) { c.plan.Services, c.healthy = services(a), false }, nil, []string{"a control plane Elastic IP"}},
		{"it rests", func(c *conditions) {
			c.plan.Services = services(svc(1))
			c.past = past{svc(1): {withdrawn: 3, last: now.Add(-3 * time.Second)}}
		}, both, []string{"the route flapped 3 times and will be announced again in 5s"}},
	} {
		p := goodPlan()
		p.Prefixes = both
		p.Peers = append(p.Peers, plan.Peer{Address: netip.MustParseAddr("fc00::e")})
		c := conditions{plan: p, onLo: lo, healthy: true, pods: map[string]*podGate{port: {}}, now: now}
		tc.edit(&c)
		want, why := c.due()
		if !slices.Equal(want, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, want, tc.want)
		}
		if !slices.EqualFunc(why, tc.why, func(got, part string) bool { return strings.Contains(got, part) && (got == "") == (part == "") }) {
			t.Errorf("%s: reasons %q, want %q", tc.name, why, tc.why)
		}
	}
}

func TestPodGate(t *testing.T) {
	ready, none, silent := answer{status: http.StatusOK}, answer{status: http.StatusServiceUnavailable}, answer{err: errors.New("connection refused")}
	for _, tc := range []struct {
		name    string
		answers []answer // one a second
		against string
	}{
		{"a pod", []answer{ready}, ""},
		{"none", []answer{none}, "no ready pod on this server (health port 31999 returned 503)"},
		{"one refusal is borne", []answer{ready, none}, ""},
		{"two are not", []answer{ready, none, none}, "returned 503"},
		{"also with silence between", []answer{ready, none, silent, none}, "returned 503"},
		{"a pod between two refusals", []answer{ready, none, ready, none}, ""},
		{"one 200 opens it again", []answer{ready, none, none, none, ready}, ""},
		{"silence is borne", append([]answer{ready}, slices.Repeat([]answer{silent}, 29)...), ""},
		{"for thirty seconds", append([]answer{ready}, slices.Repeat([]answer{silent}, 30)...), "kube-proxy health port 31999 is not responding: connection refused"},
		{"silence from the start", []answer{silent}, "is not responding"},
		{"something else", []answer{{status: http.StatusNotFound}}, "health port 31999 returned 404, expected 200 or 503"},
	} {
		var g podGate
		now := time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)
		for _, a := range tc.answers {
			g.next(a, now)
			now = now.Add(time.Second)
		}
		if got := g.against("http://10.70.1.1:31999/healthz"); !strings.Contains(got, tc.against) || (got == "") != (tc.against == "") {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.against)
		}
	}
}

// TestFlapping: an address whose pod comes and goes every few seconds is announced ever
// less often, and at once again after it was calm.
func TestFlapping(t *testing.T) {
	p := goodPlan()
	const port = "http://10.70.1.1:31999/healthz"
	p.Services = []plan.ServiceAddress{{Prefix: svc(1), HealthURL: port}}
	now := time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)
	gate, past := &podGate{}, past{}
	var rests []time.Duration
	second := func(status int) (out bool) {
		was := past[svc(1)]
		gate.next(answer{status: status}, now)
		want, _ := conditions{plan: p, pods: map[string]*podGate{port: gate}, past: past, now: now}.due()
		if out = slices.Contains(want, svc(1)); out && was != nil && !was.announced && was.withdrawn > 0 {
			rests = append(rests, now.Sub(was.last))
		}
		past.note(p.Services, want, now)
		now = now.Add(time.Second)
		return out
	}
	for range 60 { // ten minutes
		for range 5 {
			second(http.StatusOK)
		}
		for range 5 {
			second(http.StatusServiceUnavailable)
		}
	}
	if n := past[svc(1)].withdrawn; n > 15 || n < 5 {
		t.Errorf("%d withdrawals in ten minutes, want at most 15", n)
	}
	// The pod has to be there when the rest is over.
	for i, least := range []time.Duration{2, 4, 8, 16, 32, 60, 60} {
		if rests[i] < least*time.Second || rests[i] > least*time.Second+10*time.Second {
			t.Errorf("rest %d took %v, want %d s and the time to the next pod", i+1, rests[i], least)
		}
	}
	for range int((calm + lastRest) / time.Second) {
		second(http.StatusOK)
	}
	second(http.StatusServiceUnavailable)
	second(http.StatusServiceUnavailable)
	if rest := past.rest(svc(1), now); rest > firstRest {
		t.Errorf("after %v without a withdrawal it rests for %v, want %v", calm, rest, firstRest)
	}
	p.Services = nil
	now = now.Add(calm)
	if second(http.StatusOK); len(past) > 0 {
		t.Errorf("remembered for ever: %v", past)
	}
}
