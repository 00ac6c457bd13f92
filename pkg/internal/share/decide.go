package share

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"
)

// The ranking forms a tree. The first coreSize servers all poll each other, so a server that
// boots late and ranks first still learns what the others have. Every other server polls the
// few that are at 1/fanOut of its own position. Each server therefore supplies about
// parents*fanOut servers outside the core, and none of 1,000 is more than six hops from the first.
const (
	coreSize = 8
	parents  = 4
	fanOut   = 3
)

// ranked is a server with its rendezvous hash. The lowest hash ranks first.
type ranked struct {
	Peer
	hash uint64
}

func rankOf(key string, p Peer) ranked {
	sum := sha256.Sum256([]byte(key + "/" + p.Inst))
	return ranked{p, binary.BigEndian.Uint64(sum[:])}
}

func (r ranked) compare(other ranked) int { return cmp.Compare(r.hash, other.hash) }

// rank sorts the peers of self. Each architecture has its own order, because it has its own files.
func rank(arch string, self Peer, peers []Peer) []ranked {
	out := make([]ranked, 0, len(peers))
	for _, p := range peers {
		if p.Inst != self.Inst {
			out = append(out, rankOf(arch, p))
		}
	}
	slices.SortFunc(out, ranked.compare)
	return out
}

// neighbours returns the servers that self polls, and whether self is in the core.
func neighbours(self ranked, ranking []ranked) (polled []ranked, core bool) {
	position, _ := slices.BinarySearchFunc(ranking, self, ranked.compare)
	if position < coreSize {
		return ranking[:min(len(ranking), coreSize-1)], true
	}
	first := max(0, position/fanOut-parents+1)
	return ranking[first : first+parents], false
}

// How long a peer may go without progress. A waiting peer gets more time, so that only the next
// server in the ranking replaces a stalled download, and not every server behind it at once.
const (
	downloadStall = 10 * time.Second
	waitStall     = 45 * time.Second
)

func (o Offer) stalled() bool {
	return o.State == Downloading && o.idle() > downloadStall || o.State == Waiting && o.idle() > waitStall
}

// candidate is what a server knows about one artifact on one peer.
type candidate struct {
	Peer
	Offer
	above bool // the peer ranks before this server
	busy  bool // the peer has just refused a transfer
}

// situation is the input of the decision about one artifact.
type situation struct {
	self       string
	size       int64
	own        Offer
	core       bool
	candidates []candidate // in order of preference
}

type action int

const (
	useMirror action = iota
	copyFromPeer
	waitForPeer
)

// decide returns what a server should do about an artifact now, and with which peer. Servers
// also call it while they download, which ends duplicate downloads that began before the
// servers saw each other.
func decide(s situation) (action, candidate) {
	downloading := s.own.State == Downloading
	for _, rule := range []struct {
		action  action
		matches func(candidate) bool
	}{
		{copyFromPeer, func(c candidate) bool { return c.State == Verified && !c.busy }},
		{waitForPeer, func(c candidate) bool { return c.State == Verified }},
		{waitForPeer, func(c candidate) bool { return c.State == Downloading && (!downloading || s.overtakenBy(c)) }},
		// Waiting only for higher ranks rules out cycles. The core polls the origin itself, and
		// so ends duplicate downloads by the rule above.
		{waitForPeer, func(c candidate) bool {
			return c.State == Waiting && c.above && (!downloading || !s.core && c.Origin != "" && c.Origin != s.self)
		}},
	} {
		for _, c := range s.candidates {
			if !c.stalled() && rule.matches(c) {
				return rule.action, c
			}
		}
	}
	return useMirror, candidate{}
}

// overtakenBy reports whether the peer's download should continue instead of this server's.
// The peer's figure is slightly out of date, so rank decides unless one is clearly ahead.
func (s situation) overtakenBy(c candidate) bool {
	lead, margin := c.Bytes-s.own.Bytes, s.size/4
	return s.own.stalled() || lead > margin || lead >= -margin && c.above
}
