package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/etcdrestore"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// fakeRestore has a vote that tests set; pkg/restore tests the real one.
type fakeRestore struct{ fakeUpkeep }

func (f fakeRestore) State() (election.RestoreState, error)     { return f.get().vote, nil }
func (f fakeRestore) Learn(context.Context, []agent.Peer) error { return nil }
func (f fakeRestore) Members() []member.Record                  { return f.get().members }
func (f fakeRestore) KeepMembers(all []member.Record) error {
	return f.do("", func(u *upkept) { u.members = all })
}
func (f fakeRestore) Order(_ context.Context, o agent.RestoreOrder, _ bool) ([]string, error) {
	return nil, f.do("order", func(u *upkept) { u.vote = election.RestoreState{Kept: 1, Stopped: !o.Cancel} })
}
func (f fakeRestore) Stop(context.Context) error { return f.do("stop", func(*upkept) {}) }
func (f fakeRestore) Discard() error             { return nil }
func (f fakeRestore) SetAside(context.Context, string) error {
	return f.do("aside", func(u *upkept) {
		u.differs, u.etcdLost = "", true
		f.s.startAPIServer()
	})
}
func (f fakeRestore) Restore(ctx context.Context, life election.Life, aside string) error {
	if f.get().noRoom {
		return errors.New("no space left")
	}
	if err := f.rewind(ctx, life, aside); err != nil {
		return err
	}
	return f.do("restore", func(*upkept) { f.s.startAPIServer() })
}

func (f fakeUpkeep) FullDisk() string { return "" }
func (f fakeUpkeep) Ask(_ context.Context, at ...netip.Addr) []member.EtcdStatus {
	return slices.Repeat([]member.EtcdStatus{f.s.database.status()}, len(at))
}
func (f fakeUpkeep) Differs(_ context.Context, _ netip.Addr, _ []netip.Addr, deep bool) string {
	if deep {
		f.s.database.with(func() { f.s.database.hashes++ })
	}
	return f.get().differs
}

func (w *world) hasDone(what string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.did, what) {
		return fmt.Errorf("not %s, but %v", what, slices.Compact(slices.Clone(w.did)))
	}
	return nil
}

// eventually is until for what takes the world's lock itself.
func (w *world) eventually(limit time.Duration, what string, look func() error) {
	w.t.Helper()
	w.until(limit, what, func() error {
		w.mu.Unlock()
		defer w.mu.Lock()
		return look()
	})
}

func (w *world) awaitCause(on, want string) {
	w.t.Helper()
	w.eventually(15*time.Second, want, func() error {
		if _, causes := w.named(on).agent().server.Diagnose(w.t.Context()); !strings.Contains(fmt.Sprint(causes), want) {
			return fmt.Errorf("%s says %v", on, causes)
		}
		return nil
	})
}

// A worker names the control planes that are gone, also after its own reboot.
func TestMissingAreNamed(t *testing.T) {
	inCluster(t, 3, 1, func(t *testing.T, w *world, all []string) {
		w.named("cp2").skew.Store(int64(time.Hour))
		w.awaitCause("w1", "cp2 is 1h0m0s ahead")
		w.eventually(time.Minute, "the list of members", func() error {
			if kept := (fakeUpkeep{w.named("w1")}).get().members; len(kept) != len(all) {
				return fmt.Errorf("%v", kept)
			}
			return nil
		})
		for _, name := range all {
			w.powerOff(name)
		}
		w.boot("w1")
		w.awaitCause("w1", "cp3 is unreachable (first seen")
	})
}

func TestUndecidedOrderEnds(t *testing.T) {
	inCluster(t, 1, 0, func(t *testing.T, w *world, _ []string) {
		_ = fakeUpkeep{w.named("cp1")}.do("", func(u *upkept) { u.vote.Stopped = true })
		if w.awaitCause("cp1", "etcd is stopped for a restore request"); w.hasDone("order cp1") == nil {
			t.Error("it ended an order that may be under way")
		}
		w.eventually(etcdrestore.OrderTimeout+time.Minute, "the end", func() error {
			if done, doing := w.named("cp1").agent().server.Restoring(); !done || doing != "" {
				return errors.New(doing)
			}
			return w.hasDone("order cp1")
		})
	})
}

// The others keep their data until the restore has worked.
func TestDataStaysUntilRestored(t *testing.T) {
	inCluster(t, 3, 0, func(t *testing.T, w *world, all []string) {
		for _, name := range all {
			_ = fakeUpkeep{w.named(name)}.do("", func(u *upkept) {
				u.noRoom, u.vote.Life = true, election.Life{Number: 1, Inst: w.named("cp1").inst, Name: "cp1"}
			})
		}
		w.awaitCause("cp2", "no space left")
		w.pass(time.Minute)
		if w.hasDone("stop cp2") != nil || w.hasDone("aside cp2") == nil {
			t.Error("cp2 must stop, and keep its data")
		}
		_ = fakeUpkeep{w.named("cp1")}.do("", func(u *upkept) { u.noRoom = false })
		w.eventually(3*time.Minute, "the restore", func() error {
			return errors.Join(w.hasDone("restore cp1"), w.hasDone("aside cp2"), w.hasDone("aside cp3"))
		})
	})
}

func TestOtherDataIsMovedAside(t *testing.T) {
	inCluster(t, 3, 0, func(t *testing.T, w *world, _ []string) {
		_ = fakeUpkeep{w.named("cp2")}.do("", func(u *upkept) { u.differs = "its keys differ" })
		w.eventually(time.Minute, "a new member", func() error { return errors.Join(w.hasDone("aside cp2"), w.hasDone("rejoin cp2")) })
	})
}

func TestRestoredRecords(t *testing.T) {
	known := []member.Record{{Inst: "1", Name: "cp1"}, {Inst: "2", Name: "w1", Removed: true}, {Inst: "2", Name: "w1"}, {Inst: "3", Name: "w2"}, {Inst: "3", Name: "w2", Removed: true}, {Inst: "4", Name: "w3"}}
	var stay []string
	for _, r := range etcdrestore.RestoredRecords(known, member.Record{Inst: "5", Name: "cp4"}, "1") {
		if !r.Removed {
			stay = append(stay, r.Name)
		}
	}
	if fmt.Sprint(stay) != "[w3 cp4]" {
		t.Error(stay)
	}
}
