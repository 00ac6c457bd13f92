package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"regexp"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// statusBoard is where the flow writes how far it is and what it waits for, and where
// status reads it. The journal gets a line at each change, systemd its STATUS=.
type statusBoard struct {
	log    *slog.Logger
	notify func(status string) // systemd's STATUS=
	now    func() time.Time
	// entered hears that a phase began. It must not wait.
	entered func()

	mu      sync.Mutex
	status  member.Status
	logged  map[string]time.Time // problems in this phase, as steady has them
	changed chan struct{}        // closed and replaced at each change
	marks   []member.Mark        // since the agent started
	marked  chan struct{}        // there is a new one
	alarm   string               // what is wrong with the cluster; systemd shows it in place of the rest
}

func newStatusBoard(log *slog.Logger, notify func(string), now func() time.Time) *statusBoard {
	b := &statusBoard{log: log, notify: notify, now: now, entered: func() {}, changed: make(chan struct{}), logged: map[string]time.Time{}}
	b.status.Phase, b.status.Since = member.Identity, now()
	b.marks, b.marked = []member.Mark{{At: now(), Doing: b.status.Doing()}}, make(chan struct{}, 1)
	return b
}

// newMarks signals that the timeline has grown.
func (b *statusBoard) newMarks() <-chan struct{} { return b.marked }

// read returns a copy.
func (b *statusBoard) read() member.Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.status
	s.Network.ElasticIPs = append([]netip.Prefix(nil), s.Network.ElasticIPs...)
	s.Network.Peers = append([]member.PeerStatus(nil), s.Network.Peers...)
	return s
}

// look returns the phase, what the server waits for, and a channel that closes at the next
// change.
func (b *statusBoard) look() (phase member.Phase, waiting string, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.status.Phase, b.status.Waiting, b.changed
}

// change applies f and tells whoever waits.
func (b *statusBoard) change(f func(*member.Status)) {
	b.mu.Lock()
	f(&b.status)
	if doing := b.status.Doing(); doing != b.marks[len(b.marks)-1].Doing {
		b.marks = fewer(append(b.marks, member.Mark{At: b.now(), Doing: doing}))
		wake(b.marked)
	}
	close(b.changed)
	b.changed = make(chan struct{})
	b.mu.Unlock()
}

// tell gives systemd a line, unless the cluster has a problem.
func (b *statusBoard) tell(line string) {
	b.mu.Lock()
	line = cmp.Or(b.alarm, line)
	b.mu.Unlock()
	b.notify(line)
}

// raise says what is wrong with the cluster; "" is nothing.
func (b *statusBoard) raise(alarm string) {
	b.mu.Lock()
	b.alarm = alarm
	line := cmp.Or(b.status.Waiting, string(b.status.Phase))
	b.mu.Unlock()
	b.tell(line)
}

// enter begins a phase; what it waited for in the last one is over.
func (b *statusBoard) enter(p member.Phase) {
	if b.begin(p) {
		b.entered()
	}
}

// stop begins the last phase, and tells of it when the reason is there.
func (b *statusBoard) stop(reason error) {
	b.begin(member.Stopped)
	b.problem(reason)
	b.entered()
}

// begin says whether the phase is another one than before.
func (b *statusBoard) begin(p member.Phase) bool {
	var was member.Phase
	var took time.Duration
	b.change(func(s *member.Status) {
		if was = s.Phase; was != p {
			now := b.now()
			took = now.Sub(s.Since)
			s.Phase, s.Since = p, now
			clear(b.logged)
		}
		s.Waiting, s.Problem = "", ""
	})
	if was != p {
		// test/bench reads this line.
		b.log.Info("phase", "phase", p, "before", was, "took", took.Round(time.Millisecond))
		b.tell(string(p))
	}
	return was != p
}

// wait says what the server waits for, and why, and what the operator may do;
// "" is nothing.
func (b *statusBoard) wait(sentence string) {
	was := b.read()
	if was.Waiting == sentence {
		return
	}
	b.change(func(s *member.Status) { s.Waiting = sentence })
	if sentence == "" {
		b.tell(string(was.Phase))
		return
	}
	if !sameButTimes(was.Waiting, sentence) {
		b.log.Info("waiting", "for", sentence)
	}
	b.tell(sentence)
}

// over ends a wait, unless the server waits for something else by now.
func (b *statusBoard) over(sentence string) {
	if b.read().Waiting == sentence {
		b.wait("")
	}
}

// problem keeps the last error in view until the phase ends or it is solved.
func (b *statusBoard) problem(err error) {
	if b.read().Problem == err.Error() {
		return
	}
	news := false
	b.change(func(s *member.Status) {
		s.Problem = err.Error()
		text, now := steady(err.Error()), b.now()
		if at, before := b.logged[text]; !before || now.Sub(at).Abs() >= logAgain {
			news, b.logged[text] = true, now
		}
	})
	if news {
		b.log.Warn("problem", "error", err)
	}
}

// logAgain is when a problem that comes and goes, often in turns with another, gets its
// next line in the journal.
const logAgain = 10 * time.Minute

// solved takes a problem away, unless another one is in view by now.
func (b *statusBoard) solved(err error) {
	if b.read().Problem == err.Error() {
		b.change(func(s *member.Status) {
			s.Problem = ""
			delete(b.logged, steady(err.Error()))
		})
	}
}

// until tries until it succeeds, the error is permanent, or ctx ends. Each
// failure is kept on the board with what the attempt was for, so that status
// always explains the wait; success takes both away. It is for what the whole
// server waits for: a loop beside the flow uses insist.
func (b *statusBoard) until(ctx context.Context, what string, try func(context.Context) error) error {
	return b.untilSaid(ctx, func() string { return what }, try)
}

// untilSaid is until with a sentence that may change from one attempt to the next.
func (b *statusBoard) untilSaid(ctx context.Context, what func() string, try func(context.Context) error) error {
	var last error
	said := ""
	err := retry(ctx, try, func(err error) {
		last, said = err, what()
		b.wait(said)
		b.problem(err)
	})
	if err == nil && last != nil {
		b.over(said)
		b.solved(last)
	}
	return err
}

// insist is until for what goes on beside the flow: it changes nothing of what the server
// waits for.
func (b *statusBoard) insist(ctx context.Context, try func(context.Context) error) error {
	var last error
	err := retry(ctx, try, func(err error) {
		last = err
		b.problem(err)
	})
	if err == nil && last != nil {
		b.solved(last)
	}
	return err
}

// passing is what differs each time in errors that say the same: the time of day, how
// long something took, the port that a connection came from, and the name of a temporary file.
var passing = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d[.\d]*(Z| ?[+-]\d\d:?\d\d)?( [A-Z]{3,4})?( m=[+-][.\d]+)?` +
	`|[A-Z][a-z]{2} \d\d? \d\d:\d\d:\d\d UTC|\b(\d+(\.\d+)?(h|m|s|ms|µs|ns))+\b|:\d+->|/\.muster-\S+-\d+`)

// sameButTimes says whether two sentences say the same, so that the journal does not get
// a line each time.
func sameButTimes(a, b string) bool { return steady(a) == steady(b) }

func steady(sentence string) string { return passing.ReplaceAllString(sentence, "…") }

// permanentError marks an error that another attempt cannot cure.
type permanentError struct{ error }

func (p permanentError) Unwrap() error { return p.error }

// Permanent wraps an error that a restart or another attempt cannot cure: the
// agent stops trying and keeps serving status.
func Permanent(err error) error { return permanentError{err} }

// permanentCause returns the error that Permanent wrapped, or nil.
func permanentCause(err error) error {
	var stop permanentError
	errors.As(err, &stop)
	return stop.error
}

// Pauses between attempts: the first is short because most waits at boot are
// for a peer that is a moment behind, the last is long enough to keep a broken
// server quiet and short enough for a person who watches.
const (
	firstPause = 200 * time.Millisecond
	lastPause  = 5 * time.Second
)

// retry tries until it succeeds, the error is permanent, or ctx ends. failed
// hears of each failure that is tried again.
func retry(ctx context.Context, try func(context.Context) error, failed func(error)) error {
	pause := firstPause
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if permanentCause(err) != nil {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		failed(err)
		if err := sleep(ctx, pause); err != nil {
			return err
		}
		pause = min(pause*2, lastPause)
	}
}

// sleep waits for d or the end of ctx.
func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}
