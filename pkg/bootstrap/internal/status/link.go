package status

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// linkHistory adds to the link status what takes more than one look to know. The zero value is ready.
type linkHistory struct {
	mu        sync.Mutex
	addresses map[netip.Addr]*addressHistory
}

type addressHistory struct {
	seen      time.Time // when the address was last in the status
	undated   time.Time // since when it has been reported without a time
	moves     int       // the unit's counter
	failovers []time.Time
}

// complete returns n with the held Elastic IPs listed, and with Since and RecentMoves set on each link
// address. It does not modify n.Link, which other readers share.
func (h *linkHistory) complete(n member.NetworkStatus, now time.Time) member.NetworkStatus {
	if n.Link == nil {
		return n
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.addresses == nil {
		h.addresses = map[netip.Addr]*addressHistory{}
	}
	n.Link, n.ElasticIPs = new(*n.Link), slices.Clone(n.ElasticIPs)
	n.Link.Addresses = slices.Clone(n.Link.Addresses)
	for i := range n.Link.Addresses {
		a := &n.Link.Addresses[i]
		if h.addresses[a.Address] == nil {
			h.addresses[a.Address] = &addressHistory{moves: a.Moves} // earlier moves have no known time
		}
		h.addresses[a.Address].observe(a, now)
		if p := netip.PrefixFrom(a.Address, a.Address.BitLen()); a.State == member.LinkHeld && a.Service == "" && !slices.Contains(n.ElasticIPs, p) {
			n.ElasticIPs = append(n.ElasticIPs, p)
		}
	}
	for address, past := range h.addresses {
		if !past.seen.Equal(now) {
			past.undated = time.Time{}
		}
		if now.Sub(past.seen) > member.RecentMovesWindow {
			delete(h.addresses, address)
		}
	}
	return n
}

func (h *addressHistory) observe(a *member.LinkAddress, now time.Time) {
	moves := a.Moves - h.moves // negative after the unit has restarted
	// The address of a Service with policy Local follows its pods in every rollout.
	failure := a.Cause == member.MoveSilent || a.Cause == member.MoveUnhealthy && a.Service == ""
	if a.State == member.LinkHeld && !failure {
		moves-- // the last one was planned
	}
	for range min(moves, 100) {
		h.failovers = append(h.failovers, now)
	}
	h.failovers = slices.DeleteFunc(h.failovers, func(t time.Time) bool { return now.Sub(t) > member.RecentMovesWindow })
	h.seen, h.moves, a.RecentMoves = now, a.Moves, len(h.failovers)
	switch {
	case !a.Since.IsZero():
		h.undated = time.Time{}
	case h.undated.IsZero():
		h.undated, a.Since = now, now
	default:
		a.Since = h.undated
	}
}
