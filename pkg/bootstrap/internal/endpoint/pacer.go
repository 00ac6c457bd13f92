package endpoint

import (
	"net/netip"
	"slices"
	"time"
)

// pacer decides when to read the directory. In a large cluster, all servers together read it 20 times a
// second after a change, 4 times a second while a control plane is down, and every 3 s otherwise.
type pacer struct {
	advertised []netip.Addr // as last seen in gossip
	next       time.Time    // of the read that follows a change in gossip; zero if none is pending
	last       time.Time
	failed     bool // the last read
}

// due reports whether to read the directory now. jitter returns a random duration below its argument.
func (p *pacer) due(now time.Time, advertised, listed []netip.Addr, servers int, jitter func(time.Duration) time.Duration) bool {
	n := time.Duration(max(servers, 1))
	advertised = sorted(advertised)
	differs := len(listed) == 0 || !slices.Equal(advertised, sorted(listed))
	started := p.last.IsZero()
	if started {
		p.last = now.Add(-jitter(n * time.Second / 4))
	}
	if differs && p.next.IsZero() && (started || !slices.Equal(advertised, p.advertised)) {
		p.next = now.Add(jitter(n * 50 * time.Millisecond).Truncate(checkInterval))
	}
	p.advertised = advertised
	interval := max(10*time.Minute, n*3*time.Second)
	if differs || p.failed {
		interval = max(checkInterval, n*time.Second/4)
	}
	if pending := !p.next.IsZero(); pending && now.Before(p.next) || !pending && now.Sub(p.last) < interval {
		return false
	}
	p.next, p.last, p.failed = time.Time{}, now, true
	return true
}

// succeeded records that the read returned a list.
func (p *pacer) succeeded() { p.failed = false }
