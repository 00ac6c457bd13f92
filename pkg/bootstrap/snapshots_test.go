package bootstrap

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/upkeep"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

func (w *keptCluster) snapshotStatus(name string) member.SnapshotStatus {
	return w.named(name).agent().session.Board.Read().Snapshots
}

func TestLargeDatabaseIsSavedOnce(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		d := &largeDatabase{size: 8 << 30, step: SnapshotPatience + time.Minute}
		if testing.Short() {
			d.step = 3 * upkeep.SnapshotCheckInterval // the next control plane's turn comes after two
		}
		d.use(w)
		w.pass(upkeep.FirstSnapshotDelay + 2*d.step + time.Minute)
		if d.most.Load() > 1 || d.saved.Load() != 1 || w.snapshotStatus("w1").Newest.By != "cp1" {
			t.Errorf("%d saved, up to %d at once; w1 has %+v", d.saved.Load(), d.most.Load(), w.snapshotStatus("w1"))
		}
	})
}

func TestUpgradesShareOneSnapshot(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		d := &largeDatabase{step: time.Minute}
		d.use(w)
		var all sync.WaitGroup
		for _, name := range []string{"cp1", "cp2", "cp3"} {
			k := w.named(name).agent().upkeep.Snapshots
			all.Go(func() {
				if err := k.EnsureFresh(t.Context(), 10*time.Minute); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		if all.Wait(); d.saved.Load() != 1 {
			t.Errorf("%d snapshots were saved", d.saved.Load())
		}
	})
}

func TestSnapshotFromBeforeARestoreIsNotFresh(t *testing.T) {
	inVault(t, 1, false, func(t *testing.T, w *world, _ []string) {
		cp1 := w.named("cp1")
		k := cp1.agent().upkeep.Snapshots
		before, _, err := k.SaveSnapshot(t.Context())
		_ = fakeUpkeep{cp1}.do("", func(u *upkept) { u.vote.Life = election.Life{Number: 1, Inst: cp1.inst, Name: "cp1"} })
		w.awaitRestored("cp1")
		w.pass(time.Second)
		if err = errors.Join(err, k.EnsureFresh(t.Context(), time.Hour)); err != nil || cp1.agent().Upkeep.Snapshots.List()[0].SHA256 == before.SHA256 {
			t.Errorf("no new snapshot was saved: %v", err)
		}
	})
}

func TestFailingUploadIsShownAndDelaysNoSnapshot(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		var hangs atomic.Bool
		repaired := make(chan struct{})
		d := &largeDatabase{upload: func(ctx context.Context) error {
			if !hangs.Load() {
				return errors.New("S3 answers 403")
			}
			select {
			case <-repaired:
			case <-ctx.Done():
			}
			return nil
		}}
		d.use(w)
		w.pass(upkeep.FirstSnapshotDelay + 2*upkeep.SnapshotCheckInterval)
		hangs.Store(true)
		w.pass(upkeep.SnapshotCheckInterval)
		for _, s := range w.servers {
			w.on(s.name, func(u *upkept) { u.snapshots = nil })
		}
		w.pass(upkeep.SnapshotCheckInterval)
		if s := w.snapshotStatus("cp1"); s.Problem != "S3 answers 403" || s.UploadFailingSince.IsZero() || time.Since(s.UploadFailingSince) < 4*upkeep.SnapshotCheckInterval || d.saved.Load() != 2 {
			t.Errorf("%d saved; %+v", d.saved.Load(), s)
		}
		close(repaired)
		w.pass(time.Second)
		if s := w.snapshotStatus("cp1"); s.Problem != "" || !s.UploadFailingSince.IsZero() {
			t.Errorf("after the repair: %+v", s)
		}
	})
}

func TestWrongClockSavesNothing(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.named("cp1").skew.Store(int64(24 * time.Hour))
		w.does("save cp2")
		w.says(upkeep.SnapshotCheckInterval, "cp1", "clock differs from most control planes")
		if _, warning, err := w.server("cp1").SaveSnapshot(t.Context()); err != nil || !strings.Contains(warning, "clock differs") {
			t.Errorf("bootstrap snapshot: %q, %v", warning, err)
		}
	})
}

func TestSnapshotFromTheFutureHidesNothing(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		future := member.Snapshot{SHA256: "future", Revision: 1000, Time: time.Now().AddDate(1, 0, 0)}
		recent := member.Snapshot{SHA256: "recent", Revision: 90_000_000, Time: time.Now().Add(-time.Hour), Restored: future.Time}
		w.on("cp1", func(u *upkept) { u.snapshots = []member.Snapshot{future, recent} })
		k := w.named("cp1").agent().upkeep.Snapshots
		k.Publish()
		all, _ := w.server("w1").ListSnapshots(t.Context())
		newest := k.Newest(t.Context(), k.ListMembers(t.Context()))
		if got := []string{w.snapshotStatus("cp1").Newest.SHA256, all[0].SHA256, newest.SHA256}; len(slices.Compact(slices.Clone(got))) != 1 || got[0] != "recent" {
			t.Errorf("status, list and keeper take %v for the newest", got)
		}
		if !newest.Restored.IsZero() {
			t.Errorf("no test restore is due before %s", newest.Restored)
		}
	})
}
