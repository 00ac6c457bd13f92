package announce

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"net/netip"
	"slices"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/mustermetal/muster/pkg/plan"
)

// rank holds the attributes by which routers choose between the routes of several servers, in the
// order in which they compare them (RFC 4271, 9.1.2.2). Lower values win, and equal routes share the
// traffic.
type rank struct {
	prepends int // additional copies of this server's AS number in the AS path
	origin   uint8
	med      uint32
}

// lastResort is the rank of an Elastic IP whose API server is slow. Unlike a MED, the origin reaches
// other autonomous systems, and unlike prepending it works over iBGP.
var lastResort = rank{origin: bgp.BGP_ORIGIN_ATTR_TYPE_INCOMPLETE}

const (
	scoreBits   = 30 // the next bit marks a standby; some routers treat the highest MEDs specially
	pathLengths = 16 // routers commonly reject paths of several dozen AS numbers
	origins     = 3
)

// affinityRank orders the servers for an address by rendezvous hashing, so no server needs to know
// the others. A standby ranks behind all servers that are not.
//
// The MED is the exact score, but does not leave the routers' AS. Path length and origin carry a
// rounded score beyond it. All three agree, so a router may ignore any of them.
func affinityRank(p plan.Announcement, address netip.Addr, standby bool) rank {
	sum := sha256.Sum256(append(p.RouterID.AsSlice(), address.AsSlice()...))
	score := binary.BigEndian.Uint32(sum[:]) >> (32 - scoreBits)
	// On this scale, the gap between the two best scores does not depend on the number of servers.
	// Its range covers the best score of 1 to 1,000 servers.
	const lowest, highest, levels = -8.5, 1.5, pathLengths * origins
	scaled := math.Log(-math.Log1p(-(float64(score) + 0.5) / (1 << scoreBits)))
	level := min(max(int((scaled-lowest)/(highest-lowest)*levels), 0), levels-1)
	r := rank{prepends: level / origins, origin: uint8(level % origins), med: score}
	if standby {
		r.prepends, r.med = r.prepends+pathLengths, r.med+1<<scoreBits
	}
	if slices.ContainsFunc(p.Peers, func(peer plan.Peer) bool { return peer.AS == p.AS }) {
		return rank{med: r.med} // an iBGP router would take its own AS number for a loop
	}
	return r
}

// ranks returns the rank of each prefix in want that does not have the default.
func (c conditions) ranks(want []netip.Prefix) map[netip.Prefix]rank {
	ranks := map[netip.Prefix]rank{}
	for _, s := range c.plan.Services {
		if s.Affinity && !slices.Contains(c.plan.Prefixes, s.Prefix) && slices.Contains(want, s.Prefix) {
			ranks[s.Prefix] = affinityRank(c.plan, s.Prefix.Addr(), c.proxyDown)
		}
	}
	for _, p := range c.plan.Prefixes {
		if c.slow && slices.Contains(want, p) {
			ranks[p] = lastResort
		}
	}
	return ranks
}

func (r rank) attributes(as uint32) []bgp.PathAttributeInterface {
	attrs := []bgp.PathAttributeInterface{bgp.NewPathAttributeOrigin(r.origin)}
	if r.prepends > 0 {
		path := bgp.NewAs4PathParam(bgp.BGP_ASPATH_ATTR_TYPE_SEQ, slices.Repeat([]uint32{as}, r.prepends))
		attrs = append(attrs, bgp.NewPathAttributeAsPath([]bgp.AsPathParamInterface{path}))
	}
	if r.med > 0 {
		attrs = append(attrs, bgp.NewPathAttributeMultiExitDisc(r.med))
	}
	return attrs
}
