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

// Board holds the agent's progress and current wait reason, which status reads. Changes are also logged
// and sent to systemd as STATUS=.
type Board struct {
	log    *slog.Logger
	notify func(status string) // sets systemd's STATUS=
	now    func() time.Time
	// onEnter is called when a phase starts. It must not block.
	onEnter func()

	mu      sync.Mutex
	status  member.Status
	logged  map[string]time.Time // when each problem of this phase was last logged, by normalised text
	changed chan struct{}        // closed and replaced on each change
	marks   []member.Mark        // the timeline since the agent started
	marked  chan struct{}        // signals a new timeline entry
	alarm   string               // a cluster-wide problem, which overrides the status line in systemd
}

func newBoard(log *slog.Logger, notify func(string), now func() time.Time) *Board {
	b := &Board{log: log, notify: notify, now: now, onEnter: func() {}, changed: make(chan struct{}), logged: map[string]time.Time{}}
	b.status.Phase, b.status.Since = member.Identity, now()
	b.marks, b.marked = []member.Mark{{At: now(), Doing: b.status.Doing()}}, make(chan struct{}, 1)
	return b
}

// NewMarks signals that the timeline has grown.
func (b *Board) NewMarks() <-chan struct{} { return b.marked }

// Read returns a copy of the status.
func (b *Board) Read() member.Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.status
	s.Network.ElasticIPs = append([]netip.Prefix(nil), s.Network.ElasticIPs...)
	s.Network.Peers = append([]member.PeerStatus(nil), s.Network.Peers...)
	return s
}

// InUpkeep reports whether a server is running an upkeep task or a restore that can stop its pods.
func InUpkeep(s member.Status) bool {
	return s.Upkeep.State == member.UpkeepRunning && s.Upkeep.Task != member.TaskSnapshot || s.States().Restoring
}

// observe returns the phase, the wait reason, and a channel that is closed on the next change.
func (b *Board) observe() (phase member.Phase, waiting string, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.status.Phase, b.status.Waiting, b.changed
}

// Update applies f to the status and wakes all observers.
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

// notifySystemd sets the status line in systemd. An alarm takes precedence over line.
func (b *Board) notifySystemd(line string) {
	b.mu.Lock()
	line = cmp.Or(b.alarm, line)
	b.mu.Unlock()
	b.notify(line)
}

// SetAlarm reports a cluster-wide problem. An empty string clears it.
func (b *Board) SetAlarm(alarm string) {
	b.mu.Lock()
	b.alarm = alarm
	line := string(b.status.Phase)
	if b.status.Waiting != "" {
		line = "waiting for " + b.status.Waiting
	}
	b.mu.Unlock()
	b.notifySystemd(line)
}

// Enter starts a phase, and clears the wait reason and the problem.
func (b *Board) Enter(p member.Phase) {
	if b.begin(p) {
		b.onEnter()
	}
}

// Stop enters the final phase. It records the reason before it notifies listeners.
func (b *Board) Stop(reason error) {
	b.begin(member.Stopped)
	b.SetProblem(reason)
	b.onEnter()
}

// begin sets the phase and reports whether it changed.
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
		s.Reported.NodeNotReady, s.Reported.NodeUnreadable = false, false
	})
	if was != p {
		// test/bench reads this line.
		b.log.Info("phase", "phase", p, "before", was, "took", took.Round(time.Millisecond))
		b.notifySystemd(string(p))
	}
	return was != p
}

// SetWaiting sets the wait reason, a noun phrase that follows "waiting for" and may include a remedy. An
// empty string clears it.
func (b *Board) SetWaiting(reason string) { b.setWaiting(reason, false) }

// SetWaitingForNode is SetWaiting for a node that is not Ready for an unknown reason. The diagnosis
// replaces such a reason when it knows the cause.
func (b *Board) SetWaitingForNode(reason string) { b.setWaiting(reason, true) }

func (b *Board) setWaiting(reason string, forNode bool) {
	was := b.Read()
	if was.Waiting == reason {
		return
	}
	b.Update(func(s *member.Status) { s.Waiting, s.Reported.NodeNotReady = reason, forNode })
	if reason == "" {
		b.notifySystemd(string(was.Phase))
		return
	}
	if !EqualIgnoringTimes(was.Waiting, reason) {
		b.log.Info("waiting", "for", reason)
	}
	b.notifySystemd("waiting for " + reason)
}

// EndWait clears the wait reason, unless another one has replaced it.
func (b *Board) EndWait(reason string) {
	if b.Read().Waiting == reason {
		b.SetWaiting("")
	}
}

// SetProblem shows err in status until the phase ends or the problem is cleared.
func (b *Board) SetProblem(err error) { b.setProblem(err, false) }

// SetNodeUnreadable is SetProblem for an error from reading this server's Node. The diagnosis hides
// it while the whole control plane is down.
func (b *Board) SetNodeUnreadable(err error) { b.setProblem(err, true) }

func (b *Board) setProblem(err error, nodeUnreadable bool) {
	if b.Read().Problem == err.Error() {
		return
	}
	shouldLog := false
	b.Update(func(s *member.Status) {
		s.Problem, s.Reported.NodeUnreadable = err.Error(), nodeUnreadable
		text, now := normalise(err.Error()), b.now()
		if at, before := b.logged[text]; !before || now.Sub(at).Abs() >= problemLogInterval {
			shouldLog, b.logged[text] = true, now
		}
	})
	if shouldLog {
		b.log.Warn("problem", "error", err)
	}
}

// problemLogInterval limits how often a recurring problem is logged. Two problems often alternate.
const problemLogInterval = 10 * time.Minute

// ClearProblem clears a problem, unless another one has replaced it.
func (b *Board) ClearProblem(err error) {
	if b.Read().Problem == err.Error() {
		b.Update(func(s *member.Status) {
			s.Problem, s.Reported.NodeUnreadable = "", false
			delete(b.logged, normalise(err.Error()))
		})
	}
}

// WaitFor retries until try succeeds, the error is permanent, or ctx is done. After each failure it shows
// the wait reason and the error in status; success clears both. Use it for steps that block the whole
// server, and Retry for background tasks.
func (b *Board) WaitFor(ctx context.Context, what string, try func(context.Context) error) error {
	return b.waitForFunc(ctx, func() string { return what }, try)
}

// waitForFunc is like WaitFor, but the wait reason may change between attempts.
func (b *Board) waitForFunc(ctx context.Context, what func() string, try func(context.Context) error) error {
	var last error
	reason := ""
	err := Retry(ctx, try, func(err error) {
		last, reason = err, what()
		b.SetWaiting(reason)
		b.SetProblem(err)
	})
	if err == nil && last != nil {
		b.EndWait(reason)
		b.ClearProblem(last)
	}
	return err
}

// Retry is like WaitFor, but for background tasks: it leaves the wait reason unchanged.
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

// TrimHistory keeps the earliest entries, which cover cluster formation, and the latest ones.
func TrimHistory(marks []member.Mark) []member.Mark {
	const first, most = 30, 300
	if len(marks) <= most {
		return marks
	}
	marks[first-1].Doing = string(member.Ready) // covers the gap, about which nothing is known
	return slices.Delete(marks, first, first+len(marks)-most)
}

// History appends this run's timeline to that of earlier runs.
func (b *Board) History(earlier []member.Mark) []member.Mark {
	b.mu.Lock()
	defer b.mu.Unlock()
	return TrimHistory(slices.Concat(earlier, b.marks))
}
