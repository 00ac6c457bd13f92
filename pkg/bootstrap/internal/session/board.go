package session

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Board is where the flow writes how far it is and what it waits for, and where
// status reads it. The journal gets a line at each change, systemd its STATUS=.
type Board struct {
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

func newBoard(log *slog.Logger, notify func(string), now func() time.Time) *Board {
	b := &Board{log: log, notify: notify, now: now, entered: func() {}, changed: make(chan struct{}), logged: map[string]time.Time{}}
	b.status.Phase, b.status.Since = member.Identity, now()
	b.marks, b.marked = []member.Mark{{At: now(), Doing: b.status.Doing()}}, make(chan struct{}, 1)
	return b
}

// NewMarks signals that the timeline has grown.
func (b *Board) NewMarks() <-chan struct{} { return b.marked }

// Read returns a copy.
func (b *Board) Read() member.Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.status
	s.Network.ElasticIPs = append([]netip.Prefix(nil), s.Network.ElasticIPs...)
	s.Network.Peers = append([]member.PeerStatus(nil), s.Network.Peers...)
	return s
}

// look returns the phase, what the server waits for, and a channel that closes at the next
// change.
func (b *Board) look() (phase member.Phase, waiting string, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.status.Phase, b.status.Waiting, b.changed
}

// Update applies f and tells whoever waits.
func (b *Board) Update(f func(*member.Status)) {
	b.mu.Lock()
	f(&b.status)
	if doing := b.status.Doing(); doing != b.marks[len(b.marks)-1].Doing {
		b.marks = TrimHistory(append(b.marks, member.Mark{At: b.now(), Doing: doing}))
		Wake(b.marked)
	}
	close(b.changed)
	b.changed = make(chan struct{})
	b.mu.Unlock()
}

// tell gives systemd a line, unless the cluster has a problem.
func (b *Board) tell(line string) {
	b.mu.Lock()
	line = cmp.Or(b.alarm, line)
	b.mu.Unlock()
	b.notify(line)
}

// SetAlarm says what is wrong with the cluster; "" is nothing.
func (b *Board) SetAlarm(alarm string) {
	b.mu.Lock()
	b.alarm = alarm
	line := cmp.Or(b.status.Waiting, string(b.status.Phase))
	b.mu.Unlock()
	b.tell(line)
}

// Enter begins a phase; what it waited for in the last one is over.
func (b *Board) Enter(p member.Phase) {
	if b.begin(p) {
		b.entered()
	}
}

// Stop begins the last phase, and tells of it when the reason is there.
func (b *Board) Stop(reason error) {
	b.begin(member.Stopped)
	b.SetProblem(reason)
	b.entered()
}

// begin says whether the phase is another one than before.
func (b *Board) begin(p member.Phase) bool {
	var was member.Phase
	var took time.Duration
	b.Update(func(s *member.Status) {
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

// SetWaiting says what the server waits for, and why, and what the operator may do;
// "" is nothing.
func (b *Board) SetWaiting(sentence string) {
	was := b.Read()
	if was.Waiting == sentence {
		return
	}
	b.Update(func(s *member.Status) { s.Waiting = sentence })
	if sentence == "" {
		b.tell(string(was.Phase))
		return
	}
	if !EqualIgnoringTimes(was.Waiting, sentence) {
		b.log.Info("waiting", "for", sentence)
	}
	b.tell(sentence)
}

// EndWait ends a wait, unless the server waits for something else by now.
func (b *Board) EndWait(sentence string) {
	if b.Read().Waiting == sentence {
		b.SetWaiting("")
	}
}

// SetProblem keeps the last error in view until the phase ends or it is solved.
func (b *Board) SetProblem(err error) {
	if b.Read().Problem == err.Error() {
		return
	}
	news := false
	b.Update(func(s *member.Status) {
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

// ClearProblem takes a problem away, unless another one is in view by now.
func (b *Board) ClearProblem(err error) {
	if b.Read().Problem == err.Error() {
		b.Update(func(s *member.Status) {
			s.Problem = ""
			delete(b.logged, steady(err.Error()))
		})
	}
}

// WaitFor tries until it succeeds, the error is permanent, or ctx ends. Each
// failure is kept on the board with what the attempt was for, so that status
// always explains the wait; success takes both away. It is for what the whole
// server waits for: a loop beside the flow uses insist.
func (b *Board) WaitFor(ctx context.Context, what string, try func(context.Context) error) error {
	return b.waitForFunc(ctx, func() string { return what }, try)
}

// waitForFunc is until with a sentence that may change from one attempt to the next.
func (b *Board) waitForFunc(ctx context.Context, what func() string, try func(context.Context) error) error {
	var last error
	said := ""
	err := Retry(ctx, try, func(err error) {
		last, said = err, what()
		b.SetWaiting(said)
		b.SetProblem(err)
	})
	if err == nil && last != nil {
		b.EndWait(said)
		b.ClearProblem(last)
	}
	return err
}

// Retry is until for what goes on beside the flow: it changes nothing of what the server
// waits for.
func (b *Board) Retry(ctx context.Context, try func(context.Context) error) error {
	var last error
	err := Retry(ctx, try, func(err error) {
		last = err
		b.SetProblem(err)
	})
	if err == nil && last != nil {
		b.ClearProblem(last)
	}
	return err
}

// TrimHistory keeps the first marks, which tell of the formation, and the latest.
func TrimHistory(marks []member.Mark) []member.Mark {
	const first, most = 30, 300
	if len(marks) <= most {
		return marks
	}
	marks[first-1].Doing = string(member.Ready) // nothing is known of the time after it
	return slices.Delete(marks, first, first+len(marks)-most)
}

// History appends this run's marks to those of earlier runs.
func (b *Board) History(earlier []member.Mark) []member.Mark {
	b.mu.Lock()
	defer b.mu.Unlock()
	return TrimHistory(slices.Concat(earlier, b.marks))
}
