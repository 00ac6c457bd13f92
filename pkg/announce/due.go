package announce

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/internal/health"
	"github.com/mustermetal/muster/pkg/plan"
)

// conditions is all that decides what is announced.
type conditions struct {
	plan      plan.Announcement
	onLo      map[netip.Prefix]bool
	healthy   bool // the gate of this server's API server
	slow      bool // the API server is better than none, but other control planes should be preferred
	proxyDown bool
	withheld  map[netip.Prefix]bool
	unfit     func(health.Address, time.Time) string // the result of the health checks
	now       time.Time
}

// due returns what is to be announced: the Elastic IPs first, then addresses of Services
// in the order of the plan, and of each address family no more than a router takes. why
// says of each Service of the plan what keeps its address back, if anything does.
func (c conditions) due() (want []netip.Prefix, why []string) {
	taken, kept := map[bool]int{}, map[bool]int{} // is IPv6 -> prefixes that are or may be announced; of these, Elastic IPs that are not
	full := func(p netip.Prefix) bool {
		return c.plan.MaxPrefixes > 0 && taken[p.Addr().Is6()] >= c.plan.MaxPrefixes
	}
	for _, p := range c.plan.Prefixes {
		if full(p) {
			continue
		}
		// It keeps its place while it is away: its return must cost no Service its route.
		taken[p.Addr().Is6()]++
		if c.healthy && c.onLo[p] && !c.withheld[p] {
			want = append(want, p)
		} else {
			kept[p.Addr().Is6()]++
		}
	}
	why = make([]string, len(c.plan.Services))
	shared := map[netip.Prefix]bool{} // addresses that several Services may have
	for i, s := range c.plan.Services {
		six := s.Prefix.Addr().Is6()
		switch why[i] = c.against(s); {
		case why[i] != "" || shared[s.Prefix]:
		case full(s.Prefix):
			why[i] = crowded(c.plan.MaxPrefixes, kept[six])
		default:
			taken[six]++
			shared[s.Prefix] = true
			want = append(want, s.Prefix)
		}
	}
	return want, why
}

// crowded is the reason of an address for which there is no room.
func crowded(most, kept int) string {
	if kept == 0 {
		return fmt.Sprintf("prefix limit reached: the routers accept %d prefixes, and %d are announced", most, most)
	}
	return fmt.Sprintf("prefix limit reached: the routers accept %d prefixes, with %d announced and %d reserved for Elastic IPs", most, most-kept, kept)
}

// against says what keeps the address of a Service back, apart from the number of
// prefixes.
func (c conditions) against(s plan.ServiceAddress) string {
	family := "IPv4"
	if s.Prefix.Addr().Is6() {
		family = "IPv6"
	}
	switch {
	case slices.Contains(c.plan.Prefixes, s.Prefix):
		return "the address is a control plane Elastic IP"
	case !slices.ContainsFunc(c.plan.Peers, func(p plan.Peer) bool { return p.Address.Is4() == s.Prefix.Addr().Is4() }):
		return fmt.Sprintf("this server has no %s router: add one to bgp_neighbors in the metadata", family)
	case c.withheld[s.Prefix]:
		return "withheld: this server is leaving the cluster or is being drained"
	}
	return c.unfit(health.Address{Prefix: s.Prefix, HealthURL: s.HealthURL}, c.now)
}
