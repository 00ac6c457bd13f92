package doctor

import (
	"context"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Watch runs the agent's checks, and remembers since when they fail. The zero value is ready.
type Watch struct {
	mu    sync.Mutex
	state map[string]*watchState
}

type watchState struct {
	last    member.Check
	ended   time.Time
	running chan struct{} // closed when it has ended; nil: it does not run
	passed  bool          // once
}

// Ask says how a watch is asked.
type Ask struct {
	Hurry  bool // slow checks, and those outside, tell what they found last
	Person bool // wants those outside fresh, too
	// Starting says that the server has just booted or joined: what has never passed is on its way.
	Starting bool
}

// Failed returns the checks that fail. What is outside this server counts only once it has passed:
// a cluster may well do without DNS.
func (w *Watch) Failed(ctx context.Context, s Server, ask Ask) (failed []member.Check) {
	ages, wait := map[watched]time.Duration{often: time.Second, outside: 5 * time.Minute}, limit
	if ask.Person {
		ages[outside] = 5 * time.Second
	}
	if ask.Hurry {
		wait = 100 * time.Millisecond
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	ends := w.start(context.WithoutCancel(ctx), s, ages)
	if !ask.Hurry {
		ends[often] = append(ends[often], ends[outside]...)
	}
	for _, ended := range ends[often] {
		select {
		case <-ended:
		case <-waiting.Done():
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range checks {
		if one := w.state[c.name]; one != nil && !one.last.Since.IsZero() && (one.passed || c.watched == often && !ask.Starting) {
			failed = append(failed, one.last)
		}
	}
	return failed
}

// start begins the checks that are due, and returns the ends of those that it began.
func (w *Watch) start(ctx context.Context, s Server, ages map[watched]time.Duration) map[watched][]chan struct{} {
	ends := map[watched][]chan struct{}{}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state == nil {
		w.state = map[string]*watchState{}
	}
	for _, c := range checks {
		if c.watched == never || c.watched == outside && s.Role == member.NoRole {
			continue
		}
		if w.state[c.name] == nil {
			w.state[c.name] = &watchState{}
		}
		if one := w.state[c.name]; one.running == nil && time.Since(one.ended) >= ages[c.watched] {
			one.running = make(chan struct{})
			ends[c.watched] = append(ends[c.watched], one.running)
			go w.run(ctx, c, s, one)
		}
	}
	return ends
}

func (w *Watch) run(ctx context.Context, c check, s Server, one *watchState) {
	began := time.Now()
	found := c.within(ctx, s)
	w.mu.Lock()
	defer w.mu.Unlock()
	warns := found.State == member.CheckWarn && found.Code != codeTimeout // a timeout is about the load, not the check's subject
	if found.State == member.CheckFail || warns && (c.watched == outside || c.name == checkBackends) {
		if found.Since = one.last.Since; found.Since.IsZero() {
			found.Since = began
		}
	} else if !found.Skipped {
		one.passed = true
	}
	close(one.running)
	one.last, one.ended, one.running = found, time.Now(), nil
}
