package share

import (
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	pollInterval = 500 * time.Millisecond
	pollTimeout  = 5 * time.Second
	// settleTime is the longest that a server waits for peers to appear and to answer before it
	// uses the mirror. It can be short, because a duplicate download ends when the peers meet.
	settleTime = 2 * time.Second
	// answerLife is how long the answer of a peer that is no longer polled is remembered.
	answerLife = 30 * time.Second
	maxOrigins = 2
)

// Network connects a Group to the other servers.
type Network struct {
	Self Peer
	// Peers returns the reachable servers, which may include Self.
	Peers func() []Peer
	// Ask returns ErrUnsupported for an older agent.
	Ask func(ctx context.Context, p Peer, r Request) (Reply, error)
	// Open opens a peer's copy at an offset, or returns ErrBusy.
	Open func(ctx context.Context, p Peer, sha256 string, offset int64) (io.ReadCloser, error)
}

// Group is this server's part in sharing. It answers peers at any time, and polls them only
// during Fetch.
type Group struct {
	arch   string
	expect int
	has    func(sha256 string) bool

	mu                 sync.Mutex
	network            *Network
	self               ranked
	seen               []Peer   // the input of ranking
	ranking            []ranked // without this server
	core               bool
	polled             []ranked
	peers              map[Peer]*peerState
	excluded           map[Peer]bool // older agents and other architectures
	wanted             map[string]*Offer
	claimed            map[string]bool // artifacts that this server has ever tried to download
	first              time.Time       // when the first Fetch began
	began              time.Time       // when the current Fetch began
	active, downloaded progress        // of all transfers and waits; of downloads from a mirror
	changed            chan struct{}   // closed and replaced when decisions may change
}

// progress records when work last advanced.
type progress struct {
	at    time.Time
	bytes int64 // received since then
}

func (p *progress) add(n int64) {
	if p.bytes += n; p.bytes >= progressBytes {
		*p = progress{at: time.Now()}
	}
}

// offer returns this server's state for an artifact that it wants. The caller holds g.mu.
func (g *Group) offer(sum string) Offer {
	own, last := *g.wanted[sum], g.active.at
	if own.State == Downloading {
		last = g.downloaded.at
	}
	own.IdleMillis = millis(time.Since(last))
	return own
}

// peerState is the result of the latest calls to a peer.
type peerState struct {
	asking      bool
	asked       time.Time // when the latest finished poll began
	failed      bool
	offers      map[string]Offer
	busyUntil   time.Time
	bannedUntil time.Time
}

// New returns the Group of a server in a cluster of expect servers. has reports whether the
// server can send an artifact.
func New(arch string, expect int, has func(sha256 string) bool) *Group {
	return &Group{
		arch: arch, expect: expect, has: has, core: true, changed: make(chan struct{}),
		peers: map[Peer]*peerState{}, excluded: map[Peer]bool{}, wanted: map[string]*Offer{}, claimed: map[string]bool{},
	}
}

// Connect makes peers available. A Fetch may already be running.
func (g *Group) Connect(n Network) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.network, g.self = &n, rankOf(g.arch, n.Self)
}

// Answer replies to a peer's poll.
func (g *Group) Answer(r Request) Reply {
	reply := Reply{Arch: g.arch, Offers: map[string]Offer{}}
	g.mu.Lock()
	for _, sum := range r.SHA256 {
		if g.wanted[sum] != nil {
			reply.Offers[sum] = g.offer(sum)
		}
	}
	g.mu.Unlock()
	// In this order, an artifact that arrives during the call is never omitted.
	for _, sum := range r.SHA256 {
		if g.has(sum) {
			reply.Offers[sum] = Offer{State: Verified}
		}
	}
	return reply
}

// poll asks the neighbours until ctx is done. A peer that does not answer delays no other.
func (g *Group) poll(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		g.mu.Lock()
		network, request := g.network, Request{SHA256: slices.Sorted(maps.Keys(g.wanted))}
		for _, p := range g.choose() {
			state := g.state(p.Peer)
			if !state.asking {
				state.asking = true
				calls.Go(func() { g.ask(ctx, network, p.Peer, state, request) })
			}
		}
		g.notify()
		g.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// choose updates the neighbours, and returns the servers to poll in this round: at most
// 2*coreSize+maxOrigins. The caller holds g.mu.
func (g *Group) choose() []ranked {
	if g.network == nil {
		return nil
	}
	if seen := g.network.Peers(); !slices.Equal(seen, g.seen) {
		g.seen, g.ranking = seen, rank(g.arch, g.self.Peer, seen)
	}
	maps.DeleteFunc(g.peers, func(_ Peer, s *peerState) bool {
		return !s.asking && time.Since(s.asked) > answerLife && time.Now().After(s.bannedUntil)
	})
	possible := slices.DeleteFunc(slices.Clone(g.ranking), func(p ranked) bool { return g.excluded[p.Peer] })
	helpful := slices.DeleteFunc(slices.Clone(possible), func(p ranked) bool { return g.peers[p.Peer].unhelpful() })
	// Unhelpful neighbours are replaced, but still polled: they may only be starting up.
	usual, _ := neighbours(g.self, possible)
	replacements, core := neighbours(g.self, helpful)
	previous := g.polled
	g.polled, g.core = slices.Concat(usual, replacements), core
	g.followOrigins(previous)
	slices.SortFunc(g.polled, ranked.compare)
	g.polled = slices.Compact(g.polled)
	if len(possible) <= len(g.polled) {
		return g.polled
	}
	// One random server finds copies outside the tree, such as those of a few servers that
	// booted long before the rest.
	return append(slices.Clone(g.polled), possible[rand.IntN(len(possible))])
}

// followOrigins makes the core poll the servers whose downloads it and its neighbours depend on.
// Those fall out of the core when enough servers with higher ranks boot during the download.
// The caller holds g.mu.
func (g *Group) followOrigins(neighbours []ranked) {
	if !g.core {
		return
	}
	origins := map[string]bool{}
	for sum, own := range g.wanted {
		origins[own.Origin] = true
		for _, p := range neighbours {
			origins[g.state(p.Peer).offers[sum].Origin] = true
		}
	}
	followed := 0
	for _, p := range g.ranking {
		if origins[p.Inst] && followed < maxOrigins {
			if followed++; !slices.Contains(g.polled, p) {
				g.polled = append(g.polled, p)
			}
		}
	}
}

// unhelpful reports whether a peer is known to be of no use at the moment.
func (s *peerState) unhelpful() bool {
	if s == nil || s.asked.IsZero() {
		return false
	}
	for _, offer := range s.offers {
		if !offer.aged(time.Since(s.asked)).stalled() {
			return time.Now().Before(s.bannedUntil)
		}
	}
	return true
}

func (g *Group) state(p Peer) *peerState {
	if g.peers[p] == nil {
		g.peers[p] = &peerState{}
	}
	return g.peers[p]
}

func (g *Group) ask(ctx context.Context, network *Network, p Peer, state *peerState, request Request) {
	asked := time.Now()
	call, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	reply, err := network.Ask(call, p, request)
	g.mu.Lock()
	defer g.mu.Unlock()
	state.asking = false
	if ctx.Err() != nil {
		return
	}
	if errors.Is(err, ErrUnsupported) || err == nil && reply.Arch != g.arch {
		g.excluded[p] = true
	}
	offers := map[string]Offer{}
	for _, sum := range request.SHA256 {
		if offer, ok := reply.Offers[sum]; ok && err == nil && !g.excluded[p] {
			offers[sum] = offer
		}
	}
	first := state.asked.Before(g.began)
	if first || !maps.EqualFunc(offers, state.offers, func(a, b Offer) bool { return a.State == b.State }) {
		g.notify()
	}
	state.asked, state.failed, state.offers = asked, err != nil, offers
	if first { // so that settled waits for the origin's answer too
		g.followOrigins(g.polled)
	}
}

// notify wakes every artifact's goroutine. The caller holds g.mu.
func (g *Group) notify() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// settled reports whether this server knows enough to use the mirror. The caller holds g.mu.
func (g *Group) settled() bool {
	if time.Since(g.began) >= settleTime {
		return true
	}
	if len(g.ranking)+1 < min(g.expect, coreSize) && time.Since(g.first) < settleTime {
		return false
	}
	return !slices.ContainsFunc(g.polled, func(p ranked) bool {
		s := g.state(p.Peer)
		// A neighbour that has just been excluded is replaced in the next round.
		return !s.failed && s.asked.Before(g.began) || g.excluded[p.Peer] && len(g.ranking) >= coreSize
	})
}

// situation collects what is known about an artifact. The caller holds g.mu.
func (g *Group) situation(a Artifact) situation {
	s := situation{self: g.self.Inst, size: a.Size, own: g.offer(a.SHA256), core: g.core}
	now := time.Now()
	add := func(p Peer, state *peerState, above bool) {
		if offer, ok := state.offers[a.SHA256]; ok && now.After(state.bannedUntil) {
			s.candidates = append(s.candidates, candidate{Peer: p, Offer: offer.aged(now.Sub(state.asked)), above: above, busy: now.Before(state.busyUntil)})
		}
	}
	// The order of the map spreads the transfers over the servers that have a copy.
	for p, state := range g.peers {
		if state.offers[a.SHA256].State == Verified {
			add(p, state, false)
		}
	}
	for _, p := range g.polled {
		if state := g.state(p.Peer); state.offers[a.SHA256].State != Verified {
			add(p.Peer, state, p.compare(g.self) < 0)
		}
	}
	return s
}
