package announce

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/internal/health"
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
		{"they do not work yet", func(c *conditions) {
			c.plan.Services, c.unfit = services(svc(1)), health.NewServices("", nil).Against
		}, both, []string{"has not been checked yet"}},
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
	} {
		p := goodPlan()
		p.Prefixes = both
		p.Peers = append(p.Peers, plan.Peer{Address: netip.MustParseAddr("fc00::e")})
		checks := health.NewServices(t.TempDir(), nil)
		c := conditions{plan: p, onLo: lo, healthy: true, unfit: checks.Against, now: now}
		tc.edit(&c)
		checks.Set("", "", checked(c.plan.Services), now)
		want, why := c.due()
		if !slices.Equal(want, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, want, tc.want)
		}
		if !slices.EqualFunc(why, tc.why, func(got, part string) bool { return strings.Contains(got, part) && (got == "") == (part == "") }) {
			t.Errorf("%s: reasons %q, want %q", tc.name, why, tc.why)
		}
	}
}
