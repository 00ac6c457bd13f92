package kubeprobes

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	roundInterval = 5 * time.Second
	retryInterval = time.Second // while a failure is unconfirmed
	// synTimeout covers the kernel's first retransmission.
	synTimeout = 1500 * time.Millisecond
	// A failure is confirmed when this many probes in a row have failed, over at least this time.
	confirmProbes, confirmAfter = 3, 6 * time.Second
	// parallel limits concurrent probes, and with that the retries and extra probes per round.
	parallel = 8
	// maxResults limits the failures that are tracked, and the results that are reported.
	maxResults = 32
	keepFor    = time.Minute // a result other than a failure
)

// A path is one kind of probe.
type path[T comparable] interface {
	// targets returns everything that this server can probe now, in a stable order.
	targets() []T
	// due returns the targets for a round.
	due(ctx context.Context, targets []T, round int) []T
	// probe tests a target once. A Failure in the result is not confirmed yet.
	probe(ctx context.Context, target T) member.Probe
}

// history is the latest result for a target.
type history struct {
	result   member.Probe
	at       time.Time
	failures int // in a row
}

func (h history) confirmed() bool {
	return h.failures >= confirmProbes && h.at.Sub(h.result.Since) >= confirmAfter
}

// next returns the history after another probe.
func (h history) next(result member.Probe, began, ended time.Time) history {
	if result.Failure == "" {
		return history{result: result, at: ended}
	}
	result.Since = cmp.Or(h.result.Since, began)
	return history{result: result, at: ended, failures: h.failures + 1}
}

// source probes the targets of a path in rotation, and confirms failures.
type source[T comparable] struct {
	path  path[T]
	asked chan struct{} // a person wants results for all targets; nil if the path ignores that

	mu      sync.Mutex
	latest  map[T]history
	failing int // entries of latest
}

// run probes until ctx is done.
func (s *source[T]) run(ctx context.Context) {
	var surveys sync.WaitGroup
	defer surveys.Wait()
	surveys.Go(func() { s.survey(ctx) })
	var nextRound, nextWidening time.Time
	for pause := roundInterval; session.Sleep(ctx, pause) == nil; {
		now, targets := time.Now(), s.path.targets()
		retries, unconfirmed := s.retries(targets)
		batch := retries
		if !now.Before(nextRound) {
			// Servers derive the round from the clock, so that they can divide the targets.
			nextRound = now.Add(roundInterval)
			batch = append(batch, s.path.due(ctx, targets, int(now.Unix()/int64(roundInterval.Seconds())))...)
		}
		if unconfirmed && !now.Before(nextWidening) {
			nextWidening = now.Add(keepFor / 2)
			batch = append(batch, s.stalest(targets)...)
		}
		s.probeAll(ctx, batch)
		pause = time.Until(nextRound)
		if _, unconfirmed = s.retries(targets); unconfirmed {
			pause = min(pause, retryInterval)
		}
	}
}

// survey probes all targets whenever a person has asked. The pause limits the rate in large clusters.
func (s *source[T]) survey(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.asked:
		}
		targets := s.path.targets()
		s.probeAll(ctx, targets)
		if session.Sleep(ctx, max(2*roundInterval, time.Duration(len(targets))*time.Second/10)) != nil {
			return
		}
	}
}

// retries forgets outdated results, and returns the failing targets to probe again.
func (s *source[T]) retries(targets []T) (retries []T, unconfirmed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t, h := range s.latest {
		switch {
		case h.failures == 0 && time.Since(h.at) > keepFor:
			delete(s.latest, t)
		case h.failures > 0 && !slices.Contains(targets, t):
			delete(s.latest, t)
			s.failing--
		case h.failures > 0:
			retries, unconfirmed = append(retries, t), unconfirmed || !h.confirmed()
		}
	}
	return s.oldest(retries), unconfirmed
}

func (s *source[T]) stalest(targets []T) []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.oldest(slices.Clone(targets))
}

// oldest returns the targets that were probed longest ago. The caller holds the lock.
func (s *source[T]) oldest(targets []T) []T {
	slices.SortStableFunc(targets, func(a, b T) int { return s.latest[a].at.Compare(s.latest[b].at) })
	return targets[:min(len(targets), parallel)]
}

func (s *source[T]) probeAll(ctx context.Context, targets []T) {
	var all errgroup.Group
	all.SetLimit(parallel)
	seen := map[T]bool{}
	for _, t := range targets {
		if !seen[t] && ctx.Err() == nil {
			all.Go(func() error { s.probe(ctx, t); return nil })
		}
		seen[t] = true
	}
	_ = all.Wait() // no goroutine returns an error
}

// probe tests a target once, and records the result.
func (s *source[T]) probe(ctx context.Context, target T) member.Probe {
	began := time.Now()
	result := s.path.probe(ctx, target)
	if ctx.Err() != nil {
		result = skipped(result, "the probe did not finish in time")
		result.Undecided = true
		return result
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.latest[target]
	now := was.next(result, began, time.Now())
	failing := s.failing + min(now.failures, 1) - min(was.failures, 1)
	if failing > maxResults {
		delete(s.latest, target)
		return now.result
	}
	s.latest[target], s.failing = now, failing
	return now.result
}

// Results returns the confirmed failures, then the most recent other results. It does not block.
func (s *source[T]) Results(_ context.Context, person bool) (results []member.Probe) {
	if person {
		session.Wake(s.asked)
	}
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.latest))
	s.mu.Unlock()
	all = slices.DeleteFunc(all, func(h history) bool { return h.failures > 0 && !h.confirmed() })
	slices.SortFunc(all, func(a, b history) int { return cmp.Or(b.failures-a.failures, b.at.Compare(a.at)) })
	for _, h := range all[:min(len(all), maxResults)] {
		results = append(results, h.result)
	}
	slices.SortFunc(results, func(a, b member.Probe) int {
		return cmp.Or(member.CompareNames(a.To, b.To), a.Address.Compare(b.Address))
	})
	return results
}

// Sweep probes every target, and repeats the probes that fail.
func (s *source[T]) Sweep(ctx context.Context) []member.Probe {
	targets := s.path.targets()
	results := make([]member.Probe, len(targets))
	var all errgroup.Group
	all.SetLimit(4 * parallel)
	for i, t := range targets {
		all.Go(func() error {
			results[i] = s.probe(ctx, t)
			for n := 1; n < confirmProbes && results[i].Failure != "" && !s.confirmed(t); n++ {
				_ = session.Sleep(ctx, retryInterval/2) // if ctx is done, the next result says so
				results[i] = s.probe(ctx, t)
			}
			return nil
		})
	}
	_ = all.Wait() // no goroutine returns an error
	return results
}

func (s *source[T]) confirmed(target T) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest[target].confirmed()
}

func skipped(p member.Probe, why string) member.Probe {
	return member.Probe{Path: p.Path, To: p.To, Address: p.Address, Skipped: true, Detail: why}
}

// window returns n targets, starting at an index and wrapping around.
func window[T any](targets []T, start, n int) (some []T) {
	for i := range min(n, len(targets)) {
		some = append(some, targets[(start+i)%len(targets)])
	}
	return some
}
