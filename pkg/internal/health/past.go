package health

import (
	"net/netip"
	"time"
)

// Each change of a route makes routers distribute connections anew, and breaks some. So
// an address of a Service that comes and goes rests after each withdrawal, twice as long
// as the last time.
const (
	firstRest = 2 * time.Second
	lastRest  = time.Minute
	// calm without a withdrawal makes the next one the first again.
	calm = 10 * time.Minute
)

// past is the history of each Service address, for flap damping.
type past map[netip.Prefix]*course

type course struct {
	announced bool
	since     time.Time // it is announced, or not
	withdrawn int       // how often, never calm between two
	last      time.Time // withdrawal
}

// rest is how long an address is not to be announced again.
func (p past) rest(prefix netip.Prefix, now time.Time) time.Duration {
	c := p[prefix]
	if c == nil || c.announced || c.withdrawn == 0 {
		return 0
	}
	rest := firstRest
	for range c.withdrawn - 1 {
		if rest = min(2*rest, lastRest); rest == lastRest {
			break
		}
	}
	return max(0, rest-now.Sub(c.last))
}

// note takes down what is announced now. An address that left the plan is remembered for
// a time, because a plan can come and go, too.
func (p past) note(services []Address, announced []netip.Prefix, now time.Time) {
	planned, out := map[netip.Prefix]bool{}, map[netip.Prefix]bool{}
	for _, s := range services {
		planned[s.Prefix] = true
		if p[s.Prefix] == nil {
			p[s.Prefix] = &course{since: now}
		}
	}
	for _, prefix := range announced {
		out[prefix] = true
	}
	for prefix, c := range p {
		switch {
		case out[prefix] && !c.announced:
			c.announced, c.since = true, now
		case !out[prefix] && c.announced:
			if now.Sub(c.last) > calm {
				c.withdrawn = 0
			}
			c.withdrawn++
			c.announced, c.since, c.last = false, now, now
		case !planned[prefix] && now.Sub(c.since) > calm:
			delete(p, prefix)
		}
	}
}
