package probe

import (
	"slices"
	"time"
)

const (
	// Interval is the time between rounds.
	Interval = 5 * time.Second
	// smallCluster is the number of peers up to which a server can remember all their pod addresses.
	smallCluster = 32
	// longTurn is how long a server in a larger cluster stays with its peers, because each new peer costs
	// a TLS handshake.
	longTurn = 30 * time.Second
)

// Turn numbers the periods in which a server keeps the same peers. It follows the wall clock, so that
// all servers use the same distances, and each is the target of three others.
func Turn(peers int, now time.Time) int64 {
	if peers <= smallCluster {
		return now.UnixNano() / int64(Interval)
	}
	return now.UnixNano() / int64(longTurn)
}

// Rotation selects the peers for a turn. ring has the other servers, in an order that all servers share,
// starting after this one. The first is always selected, so every server is a target even if clocks differ.
func Rotation[P any](ring []P, turn int64) []P {
	if len(ring) <= 3 {
		return slices.Clone(ring)
	}
	rest := uint64(len(ring) - 1)
	first := uint64(turn) % rest * 2
	return []P{ring[0], ring[1+first%rest], ring[1+(first+1)%rest]}
}

// Spread selects up to n peers at even distances.
func Spread[P any](ring []P, n int) []P {
	n = min(n, len(ring))
	some := make([]P, n)
	for i := range some {
		some[i] = ring[(2*i+1)*len(ring)/(2*n)]
	}
	return some
}
