package session

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/election"
)

// A command that the fence does not start in time is never executed later, and one that is not yet
// persisted is not reported as refused.
func TestOrderWhileTheDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		var full atomic.Bool
		cfg := election.Config{SpecID: "spec", N: 5, Q: 4}
		state, _, _ := election.Settle(nil, cfg, election.Hardware{HW: "hw"}, "inst")
		f := NewFence(newBoard(slog.New(slog.DiscardHandler), func(string) {}, time.Now), election.New(cfg, election.Self{Name: "cp1"}, state), FenceEffects{})
		f.Save = func(election.State) error {
			if full.Load() {
				return unix.ENOSPC
			}
			return nil
		}
		f.Send = func(context.Context, string, election.Message) ([]election.Received, error) {
			return nil, errors.New("no network")
		}
		f.Note, f.Changed = func(string) {}, func(election.Decree) {}
		ended := make(chan error, 1)
		go func() { ended <- f.Run(ctx) }()
		f.Post(ctx, election.Start{Boot: "boot", Run: "run"})
		give := func(want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			if _, refused, err := f.Order(ctx, election.Lower{}, true); refused != nil || err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("refused %v, %v; expected %q", refused, err, want)
			}
		}
		full.Store(true)
		f.Post(ctx, election.Received{From: election.Sender{Inst: "other", HW: "hw2"}, Message: election.Message{
			Version: election.MessageVersion, Kind: election.MsgPrepare, SpecID: "spec", Config: cfg.Hash(), Ballot: election.Ballot{Round: 1, Inst: "other"}}})
		give("nothing was changed")
		full.Store(false)
		time.Sleep(time.Minute) // virtual
		synctest.Wait()
		synctest.Wait()
		if f.Decree().Lowered {
			t.Error("the order was carried out after all")
		}
		full.Store(true)
		give("will not take effect until the fence state is written to disk")
		full.Store(false)
		time.Sleep(time.Minute) // virtual
		synctest.Wait()
		synctest.Wait()
		if !f.Decree().Lowered {
			t.Error("the order that was taken is not carried out")
		}
		if _, refused, err := f.Order(ctx, election.Lower{}, true); refused == nil || err != nil {
			t.Errorf("refused %v, %v; expected that it is lowered already", refused, err)
		}
		stop()
		if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
}
