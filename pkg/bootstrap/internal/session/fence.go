package session

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Fence drives the election's pure core. A single goroutine feeds it events and executes its effects, both
// in order. Persist precedes Send in the list of effects, so a vote is on disk before it is sent.
type Fence struct {
	log   *slog.Logger
	board *Board
	core  election.Core
	FenceEffects

	events chan fenceEvent
	timers map[election.TimerKind]*time.Timer

	mu          sync.Mutex
	decree      election.Decree
	explanation string
	problems    []string      // shown to the operator: surplus servers, configuration mismatches
	updated     chan struct{} // closed and replaced when the decree changes
}

// FenceEffects executes the effects that the core returns.
type FenceEffects struct {
	Save    func(election.State) error
	Send    func(ctx context.Context, to string, m election.Message) ([]election.Received, error)
	Note    func(string)
	Changed func(d election.Decree)
}

// fenceEvent is an event and, for a message, the channel for its replies.
type fenceEvent struct {
	event   election.Event
	replies chan<- []election.Message
	command *command // set for an operator command
}

// command is an operator command. It is always previewed, and is executed only if yes is set and the
// preview succeeds.
type command struct {
	yes     bool
	taken   atomic.Bool // set by the fence when it starts, or by the caller when it gives up
	preview election.Preview
	err     error
	done    chan struct{}
}

// sendTimeout bounds one delivery. Lost messages are normal, and the core retries.
const sendTimeout = 3 * time.Second

// NewFence returns a fence that drives core once Run is called.
func NewFence(board *Board, core election.Core, effects FenceEffects) *Fence {
	return &Fence{
		log: board.log, board: board, core: core, FenceEffects: effects,
		events:  make(chan fenceEvent, 64),
		timers:  map[election.TimerKind]*time.Timer{},
		updated: make(chan struct{}),
	}
}

// Run processes events until ctx is done.
func (f *Fence) Run(ctx context.Context) error {
	defer func() {
		for _, t := range f.timers {
			t.Stop()
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-f.events:
			if f.handle(ctx, e) != nil {
				return nil // ctx was done before the state was persisted
			}
		}
	}
}

func (f *Fence) handle(ctx context.Context, e fenceEvent) error {
	if cmd := e.command; cmd != nil {
		if !cmd.taken.CompareAndSwap(false, true) {
			return nil
		}
		defer close(cmd.done)
		if cmd.preview, cmd.err = f.core.Preview(e.event); cmd.err != nil || !cmd.yes {
			return nil
		}
	}
	core, effects := f.core.Step(e.event)
	f.core = core
	var from string
	if r, ok := e.event.(election.Received); ok {
		from = r.From.Inst
	}
	var replies []election.Message
	for _, effect := range effects {
		switch effect := effect.(type) {
		case election.Persist:
			if err := f.persist(ctx, effect.State); err != nil {
				return err
			}
		case election.Send:
			if e.replies != nil && effect.To == from {
				replies = append(replies, effect.Message)
				continue
			}
			go f.deliver(ctx, effect)
		case election.SetTimer:
			f.setTimer(ctx, effect)
		case election.Note:
			f.Note(effect.Text)
		}
	}
	f.publish(core.Decree(), core.Explain(), core.Problems())
	if e.replies != nil {
		e.replies <- replies
	}
	return nil
}

// persist blocks until the state is on disk. This blocks the fence's goroutine, so the server sends no
// further votes; status shows the error, and the fence resumes once the write succeeds. Each attempt
// writes the complete state, so a retry is as safe as the first attempt.
func (f *Fence) persist(ctx context.Context, s election.State) error {
	return f.board.Retry(ctx, func(context.Context) error {
		if err := f.Save(s); err != nil {
			return fmt.Errorf("cannot write the fence state, so this server is not voting: %w", err)
		}
		return nil
	})
}

// deliver sends one message and posts its replies as events.
func (f *Fence) deliver(ctx context.Context, s election.Send) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	replies, err := f.Send(ctx, s.To, s.Message)
	if err != nil {
		f.log.Debug("fence message lost", "to", s.To, "kind", s.Message.Kind, "error", err)
		return
	}
	for _, a := range replies {
		f.Post(ctx, a)
	}
}

// Post queues an event for the core.
func (f *Fence) Post(ctx context.Context, e election.Event) {
	select {
	case <-ctx.Done():
	case f.events <- fenceEvent{event: e}:
	}
}

// Receive passes a peer's message to the core and returns the replies.
func (f *Fence) Receive(ctx context.Context, from election.Sender, m election.Message) ([]election.Message, error) {
	replies := make(chan []election.Message, 1)
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case f.events <- fenceEvent{event: election.Received{From: from, Message: m}, replies: replies}:
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case a := <-replies:
		return a, nil
	}
}

// Order passes an operator command to the core, which previews it first. refused is set if the core
// rejects the command. err is set if the fence did not start or finish it in time.
func (f *Fence) Order(ctx context.Context, e election.Event, yes bool) (preview election.Preview, refused, err error) {
	cmd := &command{yes: yes, done: make(chan struct{})}
	select {
	case <-ctx.Done():
	case f.events <- fenceEvent{event: e, command: cmd}:
		select {
		case <-ctx.Done():
		case <-cmd.done:
			return cmd.preview, cmd.err, nil
		}
	}
	if cmd.taken.CompareAndSwap(false, true) {
		return preview, nil, errors.New("timed out waiting for the agent to process the command; nothing was changed (see bootstrap status)")
	}
	return preview, nil, errors.New("the command was accepted, but will not take effect until the fence state is written to disk (see bootstrap status for the cause of the delay)")
}

func (f *Fence) setTimer(ctx context.Context, s election.SetTimer) {
	if t := f.timers[s.Kind]; t != nil {
		t.Stop()
	}
	if s.After <= 0 {
		delete(f.timers, s.Kind)
		return
	}
	f.timers[s.Kind] = time.AfterFunc(s.After, func() { f.Post(ctx, election.Timer{Kind: s.Kind}) })
}

// publish updates the decree if any part of it has changed, including the votes. The leader's name is
// sanitised, because before the cluster forms, anyone with the user-data can lead under any name.
func (f *Fence) publish(d election.Decree, explanation string, problems []string) {
	if d.Leader.Inst != "" {
		d.Leader.Name = member.NameOf(d.Leader.Inst, d.Leader.Name)
	}
	f.mu.Lock()
	same := explanation == f.explanation && slices.Equal(problems, f.problems) && reflect.DeepEqual(d, f.decree)
	if !same {
		f.decree, f.explanation, f.problems = d, explanation, problems
		close(f.updated)
		f.updated = make(chan struct{})
	}
	f.mu.Unlock()
	if !same {
		f.Changed(d)
	}
}

// Decree returns the current decree.
func (f *Fence) Decree() election.Decree {
	d, _, _ := f.observe()
	return d
}

// Problems returns the problems to show to the operator.
func (f *Fence) Problems() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.problems
}

// observe returns the decree, the fence's wait reason, and a channel that is closed when either changes.
func (f *Fence) observe() (d election.Decree, explanation string, changed <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.decree, f.explanation, f.updated
}

// Await returns the first decree that good accepts. good also receives the fence's wait reason.
func (f *Fence) Await(ctx context.Context, good func(d election.Decree, explanation string) bool) (election.Decree, error) {
	for {
		d, explanation, changed := f.observe()
		if good(d, explanation) {
			return d, nil
		}
		select {
		case <-ctx.Done():
			return d, ctx.Err()
		case <-changed:
		}
	}
}
