package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// Times of snapshots.
const (
	snapshotFirst = 10 * time.Minute // after an agent's start: a cluster that forms has other work
	snapshotLook  = 2 * time.Minute  // between two looks, at most
	// SnapshotPatience bounds each step for a small database: saving it, one copy, a test restore.
	// Larger ones get more.
	SnapshotPatience = 30 * time.Minute
	testRestoreEvery = 7 * 24 * time.Hour
)

// snapshotTimeout bounds one step that moves so many bytes. etcdsize.Timeout is too short for it:
// paced writes leave a slow disk idle half of the time, and copies cross the network.
func snapshotTimeout(size int64) time.Duration {
	const slowest = 1 << 20 // bytes a second
	return SnapshotPatience + time.Duration(size/slowest)*time.Second
}

// databaseSizer is implemented by Snapshots that know the size of this server's etcd database.
type databaseSizer interface{ DatabaseSize() int64 }

// databaseTimeout bounds one step that moves the whole database.
func (k *snapshotKeeper) databaseTimeout() time.Duration {
	if s, ok := k.store.(databaseSizer); ok {
		return snapshotTimeout(s.DatabaseSize())
	}
	return SnapshotPatience
}

// snapshotKeeper saves etcd on control planes, and has other servers keep copies.
type snapshotKeeper struct {
	*session
	store   Snapshots
	etcd    EtcdData
	quorum  upkeepHealth
	server  *upkeepServer
	servers func(context.Context) []member.Status // as status has them

	mu     sync.Mutex // one saves, tests or copies at a time
	looks  int        // in a row at which one was due
	tested string     // sha256 of the last that was
	failed error      // of that test
	copied string     // sha256 of the last that has all its copies

	lookErr, uploadErr error // guarded by the board
}

// keep saves etcd whenever no control plane has a recent snapshot.
func (k *snapshotKeeper) keep(ctx context.Context) error {
	k.tell()
	if !k.isControlPlane() {
		return nil
	}
	every := k.cluster.Spec.Upkeep.Snapshots.WithDefaults().Every
	repeat := func(last *error, do func() error) {
		for pause := min(every/4, snapshotFirst); sleep(ctx, pause) == nil; pause = min(every/10, snapshotLook) {
			if err := do(); ctx.Err() == nil {
				k.note(last, err)
			}
		}
	}
	var uploads sync.WaitGroup // side by side: a slow upload must not delay the next snapshot
	uploads.Go(func() { repeat(&k.uploadErr, func() error { return k.store.Upload(ctx, k.self.Node.Name) }) })
	repeat(&k.lookErr, func() error { return k.look(ctx, every) })
	uploads.Wait()
	return nil
}

// note shows the outcome of a look or an upload in the status, and logs it if it is a new error.
func (k *snapshotKeeper) note(last *error, err error) {
	var before error
	now := k.now()
	k.board.change(func(s *member.Status) {
		before, *last = *last, err
		s.Snapshots.Problem = ""
		if both := errors.Join(k.lookErr, k.uploadErr); both != nil {
			s.Snapshots.Problem = both.Error()
		}
		if k.uploadErr == nil {
			s.Snapshots.UploadFailingSince = time.Time{}
		} else if s.Snapshots.UploadFailingSince.IsZero() {
			s.Snapshots.UploadFailingSince = now
		}
	})
	if err != nil && (before == nil || !sameButTimes(err.Error(), before.Error())) {
		k.log.Warn("snapshot", "error", err)
	}
	k.tell()
}

// look saves etcd if that is due, and makes up for what the newest snapshot lacks. Nobody is
// elected for it: each control plane waits two looks longer than the one before, etcd's leader
// longest, and all wait while one is saving.
func (k *snapshotKeeper) look(ctx context.Context, every time.Duration) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	rows := k.knownRows(ctx)
	// In this order, a save that ends meanwhile is seen by one of the two.
	saving := savingNow(k.askControlPlanes(ctx, rows))
	newest := k.newest(ctx, rows)
	switch {
	case k.now().Sub(newest.Time) < every:
		k.looks = 0
	case saving == nil:
		if k.looks++; k.looks <= 2*k.rank(ctx, rows) {
			break
		}
		var err error
		if newest, err = k.saveAlone(ctx, rows, newest); errors.Is(err, errSaving) {
			k.looks = 0 // both may have given way, so the ranks decide again
			return nil
		} else if err != nil {
			return err
		}
	}
	if newest.By != k.self.Node.Name || !slices.ContainsFunc(k.store.List(), func(s member.Snapshot) bool { return s.SHA256 == newest.SHA256 }) {
		return nil
	}
	return errors.Join(k.spread(ctx, newest, rows), k.test(ctx, newest), divergence(newest))
}

func (k *snapshotKeeper) rank(ctx context.Context, rows []member.Member) int {
	planes := memberNames(rows, member.ControlPlane)
	if len(planes) > 1 && k.etcd.Leads(ctx) {
		return len(planes)
	}
	return slices.Index(planes, k.self.Node.Name)
}

// newest is the newest snapshot on any control plane, with the last test restore of any. A date
// in the future would keep all others from being made or tested, and does not count.
func (k *snapshotKeeper) newest(ctx context.Context, rows []member.Member) (newest member.Snapshot) {
	all, _ := k.listOn(ctx, controlPlanes(rows))
	now := k.now()
	var restored time.Time
	for _, one := range all {
		if one.InFuture(now) {
			continue
		}
		if newest.Time.IsZero() {
			newest = one.Snapshot
		}
		if one.Restored.After(restored) && one.Restored.Before(now.Add(member.SnapshotClockTolerance)) {
			restored = one.Restored
		}
	}
	newest.Restored = restored
	return newest
}

// current is nil when this member has what the majority has. One that is cut off would save the
// same old data for ever, and keep the others from saving.
func (k *snapshotKeeper) current(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, snapshotLook)
	defer cancel()
	if _, err := k.quorum.EtcdHas(ctx, k.self.Node.Name, k.self.Node.Private); err != nil {
		return fmt.Errorf("this server's etcd reaches no majority, so only bootstrap snapshot saves it: %w", err)
	}
	return nil
}

// saveAlone saves etcd unless this member or this clock is in doubt, or another control plane is saving.
func (k *snapshotKeeper) saveAlone(ctx context.Context, rows []member.Member, former member.Snapshot) (member.Snapshot, error) {
	if err := k.current(ctx); err != nil {
		return member.Snapshot{}, err
	}
	defer k.announce()() // before asking: of two that begin together, at least one sees the other
	others := k.askControlPlanes(ctx, rows)
	if err := savingNow(others); err != nil {
		return member.Snapshot{}, err
	}
	if err := snapshotClock(others); err != nil {
		return member.Snapshot{}, fmt.Errorf("not saving etcd here: %w", err)
	}
	return k.save(ctx, former)
}

// announce shows that this server is saving, until done is called.
func (k *snapshotKeeper) announce() (done func()) {
	k.board.change(func(s *member.Status) { s.Snapshots.Saving = true })
	return func() { k.board.change(func(s *member.Status) { s.Snapshots.Saving = false }) }
}

func (k *snapshotKeeper) save(ctx context.Context, former member.Snapshot) (member.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, k.databaseTimeout())
	defer cancel()
	one, err := k.store.Save(ctx, k.self.Node.Name, former.Restored)
	if err != nil {
		return one, fmt.Errorf("saving etcd: %w", err)
	}
	k.tell()
	k.server.report(ctx, member.TaskSnapshot, fmt.Sprintf("saved %s, revision %d", one.Name(), one.Revision), false)
	return one, nil
}

// test restores a snapshot now and then, each one once at most.
func (k *snapshotKeeper) test(ctx context.Context, one member.Snapshot) error {
	if k.now().Sub(one.Restored) < testRestoreEvery {
		return nil
	}
	if k.tested != one.SHA256 {
		ctx, cancel := context.WithTimeout(ctx, k.databaseTimeout())
		defer cancel()
		k.tested, k.failed = one.SHA256, k.store.TestRestore(ctx, one)
	}
	if k.failed != nil {
		return fmt.Errorf("the test restore of %s failed: %w", one.Name(), k.failed)
	}
	return nil
}

func divergence(one member.Snapshot) error {
	if len(one.Divergent) == 0 {
		return nil
	}
	return fmt.Errorf("the etcd of %s has other data than that of %s: docs/runbook.md, \"etcd has lost its data\"", enumerate(one.Divergent), one.By)
}

// spread has further servers fetch a snapshot; in the place of one that cannot, the next.
func (k *snapshotKeeper) spread(ctx context.Context, one member.Snapshot, rows []member.Member) error {
	if k.copied == one.SHA256 {
		return nil
	}
	if len(rows) == 0 {
		return fmt.Errorf("%s is on this server only: %w", one.Name(), errNoRows)
	}
	holders := snapshotHolders(rows, k.self.Inst)
	missing := min(len(holders), k.cluster.Spec.Upkeep.Snapshots.WithDefaults().Copies)
	var failures []string
	for _, m := range holders {
		if missing == 0 {
			break
		}
		ctx, cancel := context.WithTimeout(ctx, snapshotTimeout(one.Size))
		_, err := k.fabric.Calls.Snapshots(ctx, agent.Peer{Inst: m.Inst, Address: m.Address}, agent.SnapshotsRequest{Copy: &one})
		if cancel(); err != nil {
			failures = append(failures, m.Name+": "+err.Error())
			continue
		}
		missing--
	}
	if missing > 0 {
		return fmt.Errorf("%s lacks %d of its copies, which are sent later: %s", one.Name(), missing, enumerate(failures))
	}
	k.copied = one.SHA256
	return nil
}

// snapshotHolders are the servers to ask for a copy, in order: one worker, whose copy outlives
// all control planes, then those, then the other workers.
func snapshotHolders(rows []member.Member, self string) []member.Member {
	rows = slices.DeleteFunc(slices.Clone(rows), func(m member.Member) bool { return m.Inst == self || m.HW == member.UnknownHW })
	slices.SortFunc(rows, func(a, b member.Member) int { return upkeepOrder(member.Status{Member: a}, member.Status{Member: b}) })
	if i := slices.IndexFunc(rows, func(m member.Member) bool { return m.Role == member.Worker }); i > 0 {
		return slices.Concat(rows[i:i+1], rows[:i], rows[i+1:])
	}
	return rows
}

// fresh is nil when there is a snapshot of all members' data that is not older than within. This
// control plane makes one where there is none.
func (k *snapshotKeeper) fresh(ctx context.Context, within time.Duration) error {
	vote, err := k.fabric.Restore.State()
	if err != nil {
		return err
	}
	recent := func(s member.Snapshot) bool { // one from before a restore has other data
		return k.now().Sub(s.Time) < within && s.Revision >= vote.Life.Revision()
	}
	rows := k.knownRows(ctx)
	newest := k.newest(ctx, rows)
	if recent(newest) {
		return divergence(newest)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for {
		if newest = k.newest(ctx, rows); recent(newest) { // saved while this one waited
			return divergence(newest)
		}
		one, err := k.saveAlone(ctx, rows, newest)
		if err == nil {
			_ = k.spread(ctx, one, rows) // the next look tries again, and reports what is missing
			return divergence(one)
		}
		// By rank, so that two that gave way to each other do not meet again.
		if !errors.Is(err, errSaving) || sleep(ctx, time.Duration(k.rank(ctx, rows)+2)*5*time.Second) != nil {
			return err
		}
	}
}

// SaveSnapshot saves etcd now, with or without a majority. lacks is a sentence about what did
// not keep it from being saved.
func (k *snapshotKeeper) SaveSnapshot(ctx context.Context) (one member.Snapshot, lacks string, err error) {
	if !k.connected.Load() || !k.isControlPlane() {
		return one, "", fmt.Errorf("%w: this server has no etcd; run it on a control plane", agent.ErrRefused)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	rows := k.knownRows(ctx)
	done := k.announce()
	one, err = k.save(ctx, k.newest(ctx, rows))
	if done(); err != nil {
		return one, "", err
	}
	if err := errors.Join(k.spread(ctx, one, rows), divergence(one), snapshotClock(k.askControlPlanes(ctx, rows))); err != nil {
		lacks = err.Error()
	}
	return one, lacks, nil
}

// tell shows the newest snapshot on this server in its status. One from the future would hide
// that the others are getting old.
func (k *snapshotKeeper) tell() {
	now := k.now()
	list := slices.DeleteFunc(k.store.List(), func(s member.Snapshot) bool { return s.InFuture(now) })
	newest := append(list, member.Snapshot{})[0]
	k.board.change(func(s *member.Status) { s.Snapshots.Newest = newest })
}
