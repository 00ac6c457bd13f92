package share

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The simulated site. One copy of the artifacts takes 24 s from the mirror, and 2.4 s from a peer.
const (
	files      = 6
	fileSize   = 50e6
	mirrorRate = 100e6 / 8
	peerRate   = 1e9 / 8
	latency    = 2 * time.Millisecond
	oneCopy    = 24 * time.Second
)

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// link counts the transfers that divide its bandwidth.
type link struct {
	transfers atomic.Int64
	sent      atomic.Int64
}

type site struct {
	mirror  link
	servers []*server // in the order of their rank for amd64
	byInst  map[string]*server
	visible atomic.Pointer[[]Peer]
}

type server struct {
	Peer
	group  *Group
	uplink link
	// The scenario.
	arch                          string
	boots, appears, dies, stalls  time.Duration // appears is relative to boots; 0 never dies or stalls
	old, corrupt, noMirror, drops bool          // drops: a firewall drops calls to it
	crawls, hangs                 bool          // its downloads run at 50 KB/s; its uploads time out
	// The results.
	polls, polled atomic.Int64
	took          time.Duration

	mu       sync.Mutex
	parts    map[string]int64
	verified map[string]bool
}

func (s *server) has(sum string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.verified[sum]
}

func since(start time.Time, d time.Duration) bool { return d > 0 && time.Since(start) >= d }

// receive resumes a transfer over a link, until it is complete or rate fails.
func (s *server) receive(ctx context.Context, sum string, l *link, rate func() (float64, error)) error {
	const step = 200 * time.Millisecond
	for {
		if err := sleep(ctx, step); err != nil {
			return err
		}
		r, err := rate()
		if err != nil {
			return err
		}
		s.mu.Lock()
		n := min(int64(r*step.Seconds())/l.transfers.Load(), fileSize-s.parts[sum])
		s.parts[sum] += n
		total := s.parts[sum]
		s.mu.Unlock()
		l.sent.Add(n)
		s.group.Received(sum, n, total)
		if total == fileSize {
			return nil
		}
	}
}

func (s *server) verify(sum string, corrupt bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.verified[sum] = !corrupt; corrupt {
		s.parts[sum] = 0
		return errors.New("wrong file")
	}
	return nil
}

// boot fetches the artifacts, and retries as host preparation does.
func (s *server) boot(ctx context.Context, site *site, start time.Time) error {
	if !s.old {
		s.group.Connect(Network{Self: s.Peer, Peers: func() []Peer { return *site.visible.Load() }, Ask: func(ctx context.Context, p Peer, r Request) (Reply, error) {
			to := site.byInst[p.Inst]
			s.polls.Add(1)
			to.polled.Add(1)
			delay := latency
			if to.drops || since(start, to.dies) {
				delay = time.Hour
			}
			if err := sleep(ctx, delay); err != nil {
				return Reply{}, err
			}
			if to.old {
				return Reply{}, ErrUnsupported
			}
			return to.group.Answer(r), nil
		}})
	}
	for {
		var missing []Artifact
		for i := range files {
			if sum := fmt.Sprint(s.arch, i); !s.has(sum) {
				missing = append(missing, s.artifact(site, start, sum))
			}
		}
		if len(missing) == 0 || ctx.Err() != nil {
			return ctx.Err()
		}
		s.group.Fetch(ctx, missing)
		if slices.ContainsFunc(missing, func(a Artifact) bool { return !s.has(a.SHA256) }) {
			_ = sleep(ctx, 5*time.Second)
		}
	}
}

func (s *server) artifact(site *site, start time.Time, sum string) Artifact {
	return Artifact{
		SHA256: sum, Size: fileSize, Waiting: func(Peer) {}, Done: func(error) {},
		FromMirror: func(ctx context.Context) error {
			if s.noMirror {
				return errors.New("connection refused")
			}
			site.mirror.transfers.Add(1)
			defer site.mirror.transfers.Add(-1)
			if err := s.receive(ctx, sum, &site.mirror, func() (float64, error) {
				if since(start, s.stalls) {
					return 1000, nil
				}
				if s.crawls {
					return 50e3, nil
				}
				return mirrorRate, nil
			}); err != nil {
				return err
			}
			return s.verify(sum, false)
		},
		FromPeer: func(ctx context.Context, p Peer, _ func(context.Context, int64) (io.ReadCloser, error)) error {
			from := site.byInst[p.Inst]
			if err := sleep(ctx, latency); err != nil {
				return err
			}
			if from.hangs {
				return errors.Join(sleep(ctx, 15*time.Second), errors.New("too slow"))
			}
			defer from.uplink.transfers.Add(-1)
			if from.uplink.transfers.Add(1) > 4 {
				return ErrBusy
			}
			if err := s.receive(ctx, sum, &from.uplink, func() (float64, error) {
				if since(start, from.dies) {
					return 0, errors.Join(sleep(ctx, 15*time.Second), errors.New("too slow"))
				}
				return peerRate, nil
			}); err != nil {
				return err
			}
			return s.verify(sum, from.corrupt)
		},
	}
}

// simulate boots n servers, and returns when every server has its artifacts or has died.
func simulate(t *testing.T, n, expect int, arrange func(i int, s *server)) *site {
	site := &site{byInst: map[string]*server{}}
	site.visible.Store(new([]Peer))
	var peers []Peer
	for i := range n {
		peers = append(peers, Peer{Inst: fmt.Sprint(i)})
	}
	for i, p := range rank("amd64", Peer{}, peers) {
		s := &server{Peer: p.Peer, arch: "amd64", appears: 300 * time.Millisecond, parts: map[string]int64{}, verified: map[string]bool{}}
		arrange(i, s)
		s.group = New(s.arch, expect, s.has)
		site.servers, site.byInst[s.Inst] = append(site.servers, s), s
	}
	start := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	var all sync.WaitGroup
	var gossip sync.Mutex
	for i, s := range site.servers {
		all.Go(func() {
			_ = sleep(ctx, s.boots+s.appears)
			gossip.Lock()
			defer gossip.Unlock()
			visible := append(slices.Clone(*site.visible.Load()), s.Peer)
			site.visible.Store(&visible)
		})
		all.Go(func() {
			ctx := ctx
			if s.dies > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, s.dies)
				defer cancel()
			}
			_ = sleep(ctx, s.boots)
			if err := s.boot(ctx, site, start); err == nil {
				s.took = time.Since(start) - s.boots
			} else if s.dies == 0 {
				t.Errorf("server %d never got its artifacts", i)
			}
		})
	}
	all.Wait()
	return site
}

func TestGroups(t *testing.T) {
	const second = time.Second
	first := func(change func(*server)) func(int, *server) {
		return func(i int, s *server) {
			if i == 0 {
				change(s)
			}
		}
	}
	for _, row := range []struct {
		name      string
		n, expect int
		arrange   func(i int, s *server)
		copies    float64       // that the mirror may send
		within    time.Duration // of a server's boot
	}{
		{"a cluster of one", 1, 1, func(int, *server) {}, 1, oneCopy + second/2},
		{"the other servers are off", 1, 5, func(int, *server) {}, 1, oneCopy + 3*second},
		{"five at once", 5, 5, func(int, *server) {}, 1, oneCopy + 6*second},
		{"seconds apart, the first rank last", 5, 5, func(i int, s *server) { s.boots = time.Duration(4-i) * 4 * second }, 1.05, oneCopy + 8*second},
		{"minutes apart, the first rank last", 5, 5, func(i int, s *server) { s.boots = time.Duration(4-i) * 3 * time.Minute }, 1, oneCopy + 3*second},
		{"slow discovery", 5, 5, func(_ int, s *server) { s.appears = 6 * second }, 1.3, oneCopy + 12*second},
		{"the downloading server dies", 5, 5, first(func(s *server) { s.dies = 10 * second }), 1.45, oneCopy + 22*second},
		{"a server dies while it is sending", 5, 5, first(func(s *server) { s.dies = 17500 * time.Millisecond }), 2, 2*oneCopy + 25*second},
		{"the download slows to a trickle", 5, 5, first(func(s *server) { s.stalls = 5 * second }), 1.25, oneCopy + 25*second},
		{"the download is slow but steady", 5, 5, first(func(s *server) { s.crawls = true }), 4.1, 10 * time.Minute},
		{"every copy times out", 7, 7, func(i int, s *server) {
			if s.hangs = true; i == 6 {
				s.boots = time.Hour / 2
			}
		}, 7.1, 8 * time.Minute},
		{"the first rank cannot reach the mirror", 5, 5, first(func(s *server) { s.noMirror = true }), 1.05, oneCopy + 12*second},
		{"only the last rank can reach the mirror", 5, 5, func(i int, s *server) { s.noMirror = i < 4 }, 1.05, oneCopy + 15*second},
		{"the first rank is an older agent", 5, 5, first(func(s *server) { s.old = true }), 2, 2*oneCopy + 6*second},
		{"the first rank sends wrong files", 5, 5, first(func(s *server) { s.corrupt = true }), 2.05, 2*oneCopy + 10*second},
		{"two architectures", 6, 6, func(i int, s *server) { s.arch = []string{"arm64", "amd64"}[i%2] }, 2, 2*oneCopy + 6*second},
		{"a firewall drops all calls", 3, 3, func(_ int, s *server) { s.drops = true }, 3, 3*oneCopy + 4*second},
		{"30 at once", 30, 30, func(int, *server) {}, 1, oneCopy + 30*second},
		{"30 over a minute, the first rank last", 30, 30, func(i int, s *server) { s.boots = time.Duration(29-i) * 2 * second }, 1.3, oneCopy + 30*second},
		{"30 in random order", 30, 30, func(i int, s *server) { s.boots = time.Duration((i*7+29)%30) * 2 * second }, 1.5, oneCopy + 30*second},
		{"30 of two architectures", 30, 30, func(i int, s *server) { s.arch = []string{"arm64", "amd64"}[i%2] }, 2.3, 2*oneCopy + 30*second},
		{"30 and the downloading server dies", 30, 30, first(func(s *server) { s.dies = 10 * second }), 1.6, oneCopy + 50*second},
		{"27 long after the mirror has gone", 30, 30, func(i int, s *server) {
			if i < 27 {
				s.boots, s.noMirror = 10*time.Minute, true
			}
		}, 1, 2 * time.Minute},
		{"1,000 at once", 1000, 1000, func(int, *server) {}, 1.05, oneCopy + time.Minute},
	} {
		t.Run(row.name, func(t *testing.T) {
			if row.n > 100 && testing.Short() {
				t.Skip("takes too long for -short")
			}
			synctest.Test(t, func(t *testing.T) {
				site := simulate(t, row.n, row.expect, row.arrange)
				var slowest time.Duration
				var mostSent, mostPolled int64
				for i, s := range site.servers {
					slowest, mostSent, mostPolled = max(slowest, s.took), max(mostSent, s.uplink.sent.Load()), max(mostPolled, s.polled.Load())
					if rounds := int64(s.took/pollInterval) + 1; s.took > 0 && s.polls.Load() > (2*coreSize+maxOrigins)*rounds {
						t.Errorf("server %d made %d calls in %s", i, s.polls.Load(), s.took)
					}
				}
				copies, sent := float64(site.mirror.sent.Load())/(files*fileSize), float64(mostSent)/(files*fileSize)
				t.Logf("the mirror sent %.2f copies, and one server %.1f; the slowest took %s; one was polled %d times", copies, sent, slowest, mostPolled)
				if copies > row.copies || slowest > row.within {
					t.Errorf("want at most %.2f copies and %s", row.copies, row.within)
				}
				if sent > coreSize+parents*fanOut || float64(mostPolled) > 60*row.within.Seconds() {
					t.Error("one server did too much of the work")
				}
			})
		})
	}
}
