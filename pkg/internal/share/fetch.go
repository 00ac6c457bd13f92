package share

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"
)

const (
	// MirrorTransfers is how many artifacts a server downloads at once: enough to fill a link
	// with a few large files, few enough for a mirror that many servers use.
	MirrorTransfers = 4
	// peerTransfers is lower, so that one server cannot occupy all of a peer's slots.
	peerTransfers = 2
	// progressBytes must arrive to count as progress, so that nobody waits for a trickle.
	progressBytes = 256 << 10
	// busyLimit is how long peers may refuse to send an artifact before they are banned.
	busyLimit = 5 * time.Minute
	// banTime is how long a peer is ignored after a failed transfer.
	banTime = time.Minute
	// maxFailures is how many transfers of an artifact may fail before only the mirror is used.
	// Bans are not enough, because with many peers one of them has always just expired.
	maxFailures = 3
	// A server waits for its peers' downloads for waitBase, plus the time that all of its missing
	// artifacts take at waitRate bytes per second. They share one link, so all count.
	waitBase = 2 * time.Minute
	waitRate = 1e6
)

// Artifact is a file to fetch, with the functions that transfer it. A transfer resumes after
// the bytes of earlier transfers, reports them to Group.Received, and verifies the file.
type Artifact struct {
	SHA256     string
	Size       int64
	FromMirror func(ctx context.Context) error
	FromPeer   func(ctx context.Context, p Peer, open func(ctx context.Context, offset int64) (io.ReadCloser, error)) error
	// Waiting is called, possibly repeatedly, while the server is waiting for a peer.
	Waiting func(p Peer)
	// Done is called once, with the result. Only the mirror's failure is final.
	Done func(err error)
}

// Fetch fetches artifacts with distinct digests, and returns when all are done. Calls must not overlap.
func (g *Group) Fetch(ctx context.Context, artifacts []Artifact) {
	g.mu.Lock()
	g.began = time.Now()
	if g.first.IsZero() {
		g.first = g.began
	}
	waitUntil := g.began.Add(waitBase)
	for _, a := range artifacts {
		waitUntil = waitUntil.Add(time.Duration(a.Size) * (time.Second / waitRate))
		g.wanted[a.SHA256] = &Offer{State: Waiting}
		if !g.claimed[a.SHA256] {
			g.active.at = g.began
		}
	}
	g.choose()
	g.mu.Unlock()

	var poller, fetchers sync.WaitGroup
	polling, stop := context.WithCancel(ctx)
	poller.Go(func() { g.poll(polling) })
	mirrorSlots, peerSlots := make(chan struct{}, MirrorTransfers), make(chan struct{}, peerTransfers)
	for _, a := range artifacts {
		fetchers.Go(func() {
			f := fetcher{Group: g, Artifact: a, mirrorSlots: mirrorSlots, peerSlots: peerSlots, waitUntil: waitUntil}
			err := f.run(ctx)
			g.mu.Lock()
			delete(g.wanted, a.SHA256)
			g.mu.Unlock()
			a.Done(err)
		})
	}
	fetchers.Wait()
	stop()
	poller.Wait()
}

// Received records that n more bytes of an artifact have arrived, making total bytes.
func (g *Group) Received(sha256 string, n, total int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.active.add(n)
	if own := g.wanted[sha256]; own != nil {
		if own.Bytes = total; own.State == Downloading {
			g.downloaded.add(n)
		}
	}
}

// fetcher fetches one artifact.
type fetcher struct {
	*Group
	Artifact
	mirrorSlots, peerSlots chan struct{}
	refusedSince           time.Time
	waitUntil              time.Time // afterwards, only verified copies count
	failures               int       // of transfers from peers, except refusals
}

// step is a decision, with a channel that is closed when it may have changed.
type step struct {
	action  action
	peer    Peer // zero while the server is waiting for peers to answer
	changed <-chan struct{}
}

// next decides, and publishes the decision to the peers.
func (f *fetcher) next() step {
	f.mu.Lock()
	defer f.mu.Unlock()
	own := f.wanted[f.SHA256]
	s := f.situation(f.Artifact)
	s.candidates = slices.DeleteFunc(s.candidates, func(c candidate) bool {
		return f.failures >= maxFailures || c.State != Verified && time.Now().After(f.waitUntil)
	})
	action, c := decide(s)
	if own.Origin = c.Origin; c.State == Downloading {
		own.Origin = c.Inst
	}
	switch {
	case action != useMirror:
		own.State = Waiting
		if c.State == Verified { // queueing for a transfer is progress, up to busyLimit
			f.active.at = time.Now()
		} else if at := time.Now().Add(-c.idle()); at.After(f.active.at) {
			f.active.at = at
		}
	case own.State != Downloading && !f.settled():
		action = waitForPeer
	default:
		own.State = Downloading
		// Only the first attempt counts as progress. Otherwise a server that cannot reach the
		// mirror would keep the others waiting with its retries.
		if !f.claimed[f.SHA256] {
			f.claimed[f.SHA256], f.active.at, f.downloaded.at = true, time.Now(), time.Now()
		}
	}
	return step{action, c.Peer, f.changed}
}

func (f *fetcher) run(ctx context.Context) error {
	for ctx.Err() == nil {
		s := f.next()
		var slots chan struct{} // nil blocks
		switch s.action {
		case useMirror:
			slots = f.mirrorSlots
		case copyFromPeer:
			slots = f.peerSlots
		}
		if s.peer != (Peer{}) {
			f.Waiting(s.peer)
		}
		select {
		case <-ctx.Done():
		case <-s.changed:
		case slots <- struct{}{}:
			var done bool
			var err error
			switch now := f.next(); { // the wait for the slot may have been long
			case now.action != s.action:
			case now.action == useMirror:
				done, err = f.download(ctx, now)
			default:
				done = f.copyFrom(ctx, now.peer)
			}
			<-slots
			if done {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// download uses the mirror. It is not done if a peer turns out to be the better source.
func (f *fetcher) download(ctx context.Context, s step) (done bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- f.FromMirror(ctx) }()
	for ; s.action == useMirror; s = f.next() {
		select {
		case err := <-result:
			return true, err
		case <-s.changed:
		}
	}
	cancel()
	return <-result == nil, nil
}

// copyFrom reports whether the peer delivered the artifact.
func (f *fetcher) copyFrom(ctx context.Context, p Peer) bool {
	err := f.FromPeer(ctx, p, func(ctx context.Context, offset int64) (io.ReadCloser, error) {
		f.mu.Lock()
		network := f.network
		f.mu.Unlock()
		return network.Open(ctx, p, f.SHA256, offset)
	})
	if err == nil || ctx.Err() != nil {
		return err == nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	busy := errors.Is(err, ErrBusy)
	if !busy {
		f.failures++
	} else if f.refusedSince.IsZero() {
		f.refusedSince = time.Now()
	}
	if busy && time.Since(f.refusedSince) < busyLimit {
		f.state(p).busyUntil = time.Now().Add(pollInterval / 2)
	} else {
		f.state(p).bannedUntil = time.Now().Add(banTime)
	}
	return false
}
