package artifact

import (
	"context"
	"fmt"
	"maps"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// reportEvery is the number of bytes between two reports.
const reportEvery = 8 << 20

// progress counts for all fetches at once.
type progress struct {
	mu       sync.Mutex
	now      member.Fetching
	faults   map[string]string // since the start
	failed   map[string]time.Time
	sources  map[string]member.Download // of unfinished artifacts, by name
	reported int64
	report   func(member.Fetching)
}

func (p *progress) begin(items []item, report func(member.Fetching)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now, p.reported, p.report = member.Fetching{Items: len(items)}, 0, report
	p.sources = map[string]member.Download{}
	if p.faults == nil {
		p.faults, p.failed = map[string]string{}, map[string]time.Time{}
	}
	for _, it := range items {
		p.now.Size += it.Size
	}
	p.send()
}

// add counts bytes that came, or, negative, that were thrown away.
func (p *progress) add(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now.Bytes += n
	if p.now.Bytes-p.reported >= reportEvery {
		p.send()
	}
}

// setSource records where an artifact is coming from; an empty From means nowhere.
func (p *progress) setSource(d member.Download) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sources[d.Name] != d {
		p.sources[d.Name] = d
		p.send()
	}
}

func (p *progress) done(it item, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.sources, it.name)
	if err == nil {
		p.now.Done++
	}
	p.send()
}

// fault records that a source failed, by its host, so that a dead mirror is reported
// once and not for each artefact.
func (p *progress) fault(source, reason string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults[source], p.failed[source] = reason, time.Now()
	p.send()
}

// demotion is how long a source that failed is tried last. It outlasts a Fetch, because a
// booting server fetches programs and image archives separately.
const demotion = 5 * time.Minute

// failedLast moves sources that failed recently to the end, so that a dead mirror
// costs its time-out once and not for each artefact.
func (p *progress) failedLast(places []source) []source {
	p.mu.Lock()
	defer p.mu.Unlock()
	var first, last []source
	for _, f := range places {
		if time.Since(p.failed[f.name]) < demotion {
			last = append(last, f)
		} else {
			first = append(first, f)
		}
	}
	return append(first, last...)
}

func (p *progress) send() {
	p.reported = p.now.Bytes
	p.now.Faults = nil
	for _, source := range slices.Sorted(maps.Keys(p.faults)) {
		p.now.Faults = append(p.now.Faults, source+": "+p.faults[source])
	}
	if p.report != nil {
		now := p.now
		now.Faults = slices.Clone(p.now.Faults)
		for _, name := range slices.Sorted(maps.Keys(p.sources)) {
			if d := p.sources[name]; d.From != "" {
				now.Downloads = append(now.Downloads, d)
			}
		}
		p.report(now)
	}
}

// A source must deliver minBytes within each window, otherwise the next one is tried:
// at less, the 300 MB of a server take hours. From the last source any byte will do.
const (
	window   = 15 * time.Second
	minBytes = 32 << 10 * int64(window/time.Second) // 32 KiB/s
)

// meter counts the bytes of one transfer.
type meter struct {
	bytes atomic.Int64
	done  chan struct{}
}

// cancelIfSlow cancels a transfer that is too slow, counted from its first request.
func cancelIfSlow(ctx context.Context, cancel context.CancelCauseFunc, patient bool) *meter {
	w := &meter{done: make(chan struct{})}
	floor := int64(minBytes)
	if patient {
		floor = 1
	}
	go func() {
		tick := time.NewTicker(window)
		defer tick.Stop()
		for {
			select {
			case <-w.done:
				return
			case <-ctx.Done():
				return
			case <-tick.C:
				if n := w.bytes.Swap(0); n < floor {
					cancel(fmt.Errorf("%w: %d bytes in %s, expected at least %d", errSlow, n, window, floor))
					return
				}
			}
		}
	}()
	return w
}

// connectTimeout is how long a mirror may take to accept a connection while other sources
// remain. A machine that has left the network, such as the one that ran userdata serve, does not
// refuse connections; it never answers. The time allows for one lost SYN.
const connectTimeout = 2500 * time.Millisecond

// limitConnect returns a context whose HTTP request is cancelled if connecting takes too long.
func limitConnect(ctx context.Context, cancel context.CancelCauseFunc, patient bool) context.Context {
	if patient {
		return ctx
	}
	var connected atomic.Bool
	start := sync.OnceFunc(func() {
		time.AfterFunc(connectTimeout, func() {
			if !connected.Load() {
				cancel(fmt.Errorf("%w: no connection after %s", errSlow, connectTimeout))
			}
		})
	})
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectStart: func(_, _ string) { start() },
		ConnectDone:  func(_, _ string, err error) { connected.CompareAndSwap(false, err == nil) },
		GotConn:      func(httptrace.GotConnInfo) { connected.Store(true) },
	})
}

func (w *meter) add(n int64) { w.bytes.Add(n) }

func (w *meter) stop() { close(w.done) }
