package upkeep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
)

// Times of snapshots.
const (
	FirstSnapshotDelay    = 10 * time.Minute // after an agent's start: a cluster that forms has other work
	SnapshotCheckInterval = 2 * time.Minute  // between two looks, at most
	// SnapshotTimeout bounds each step for a small database: saving it, one copy, a test restore.
	// Larger ones get more.
	SnapshotTimeout  = 30 * time.Minute
	testRestoreEvery = 7 * 24 * time.Hour
)

// timeoutFor bounds one step that moves so many bytes. etcdsize.Timeout is too short for it:
// paced writes leave a slow disk idle half of the time, and copies cross the network.
func timeoutFor(size int64) time.Duration {
	const slowest = 1 << 20 // bytes a second
	return SnapshotTimeout + time.Duration(size/slowest)*time.Second
}

// databaseSizer is implemented by Snapshots that know the size of this server's etcd database.
type databaseSizer interface{ DatabaseSize() int64 }

// databaseTimeout bounds one step that moves the whole database.
func (k *Snapshotter) databaseTimeout() time.Duration {
	if s, ok := k.store.(databaseSizer); ok {
		return timeoutFor(s.DatabaseSize())
	}
	return SnapshotTimeout
}

// Snapshotter saves etcd on control planes, and has other servers keep copies.
type Snapshotter struct {
	*session.Session
	store   seam.Snapshots
	etcd    seam.EtcdData
	quorum  upkeepHealth
	server  *turns.Service
	servers func(context.Context) []member.Status // as status has them

	mu     sync.Mutex // one saves, tests or copies at a time
	looks  int        // in a row at which one was due
	tested string     // sha256 of the last that was
	failed error      // of that test
	copied string     // sha256 of the last that has all its copies

	lookErr, uploadErr error // guarded by the board
}

// Run saves etcd whenever no control plane has a recent snapshot.
func (k *Snapshotter) Run(ctx context.Context) error {
	k.Publish()
	if !k.IsControlPlane() {
		return nil
	}
	every := k.Cluster.Spec.Upkeep.Snapshots.WithDefaults().Every
	repeat := func(last *error, do func() error) {
		for pause := min(every/4, FirstSnapshotDelay); session.Sleep(ctx, pause) == nil; pause = min(every/10, SnapshotCheckInterval) {
			if err := do(); ctx.Err() == nil {
				k.note(last, err)
			}
		}
	}
	var uploads sync.WaitGroup // side by side: a slow upload must not delay the next snapshot
	uploads.Go(func() { repeat(&k.uploadErr, func() error { return k.store.Upload(ctx, k.Self.Node.Name) }) })
	repeat(&k.lookErr, func() error { return k.look(ctx, every) })
	uploads.Wait()
	return nil
}

// note shows the outcome of a look or an upload in the status, and logs it if it is a new error.
func (k *Snapshotter) note(last *error, err error) {
	var before error
	now := k.Now()
	k.Board.Update(func(s *member.Status) {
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
	if err != nil && (before == nil || !session.EqualIgnoringTimes(err.Error(), before.Error())) {
		k.Log.Warn("snapshot", "error", err)
	}
	k.Publish()
}

// look saves etcd if that is due, and makes up for what the newest snapshot lacks. Nobody is
// elected for it: each control plane waits two looks longer than the one before, etcd's leader
// longest, and all wait while one is saving.
func (k *Snapshotter) look(ctx context.Context, every time.Duration) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	rows := k.ListMembers(ctx)
	// In this order, a save that ends meanwhile is seen by one of the two.
	saving := savingNow(k.askControlPlanes(ctx, rows))
	newest := k.Newest(ctx, rows)
	switch {
	case k.Now().Sub(newest.Time) < every:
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
	if newest.By != k.Self.Node.Name || !slices.ContainsFunc(k.store.List(), func(s member.Snapshot) bool { return s.SHA256 == newest.SHA256 }) {
		return nil
	}
	return errors.Join(k.spread(ctx, newest, rows), k.test(ctx, newest), divergence(newest))
}

func (k *Snapshotter) rank(ctx context.Context, rows []member.Member) int {
	planes := session.MemberNames(rows, member.ControlPlane)
	if len(planes) > 1 && k.etcd.Leads(ctx) {
		return len(planes)
	}
	return slices.Index(planes, k.Self.Node.Name)
}

// Newest is the newest snapshot on any control plane, with the last test restore of any. A date
// in the future would keep all others from being made or tested, and does not count.
func (k *Snapshotter) Newest(ctx context.Context, rows []member.Member) (newest member.Snapshot) {
	all, _ := k.listOn(ctx, session.ControlPlanes(rows))
	now := k.Now()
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
func (k *Snapshotter) current(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, SnapshotCheckInterval)
	defer cancel()
	if _, err := k.quorum.EtcdHas(ctx, k.Self.Node.Name, k.Self.Node.Private); err != nil {
		return fmt.Errorf("this server's etcd reaches no majority, so only bootstrap snapshot saves it: %w", err)
	}
	return nil
}

// saveAlone saves etcd unless this member or this clock is in doubt, or another control plane is saving.
func (k *Snapshotter) saveAlone(ctx context.Context, rows []member.Member, former member.Snapshot) (member.Snapshot, error) {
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
func (k *Snapshotter) announce() (done func()) {
	k.Board.Update(func(s *member.Status) { s.Snapshots.Saving = true })
	return func() { k.Board.Update(func(s *member.Status) { s.Snapshots.Saving = false }) }
}

func (k *Snapshotter) save(ctx context.Context, former member.Snapshot) (member.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, k.databaseTimeout())
	defer cancel()
	one, err := k.store.Save(ctx, k.Self.Node.Name, former.Restored)
	if err != nil {
		return one, fmt.Errorf("saving etcd: %w", err)
	}
	k.Publish()
	k.server.Report(ctx, member.TaskSnapshot, fmt.Sprintf("saved %s, revision %d", one.Name(), one.Revision), false)
	return one, nil
}

// test restores a snapshot now and then, each one once at most.
func (k *Snapshotter) test(ctx context.Context, one member.Snapshot) error {
	if k.Now().Sub(one.Restored) < testRestoreEvery {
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
	return fmt.Errorf("the etcd of %s has other data than that of %s: docs/runbook.md, \"etcd has lost its data\"", session.JoinNames(one.Divergent), one.By)
}

// spread has further servers fetch a snapshot; in the place of one that cannot, the next.
func (k *Snapshotter) spread(ctx context.Context, one member.Snapshot, rows []member.Member) error {
	if k.copied == one.SHA256 {
		return nil
	}
	if len(rows) == 0 {
		return fmt.Errorf("%s is on this server only: %w", one.Name(), session.ErrMembersUnknown)
	}
	holders := snapshotHolders(rows, k.Self.Inst)
	missing := min(len(holders), k.Cluster.Spec.Upkeep.Snapshots.WithDefaults().Copies)
	var failures []string
	for _, m := range holders {
		if missing == 0 {
			break
		}
		ctx, cancel := context.WithTimeout(ctx, timeoutFor(one.Size))
		_, err := k.Fabric.Calls.Snapshots(ctx, agent.Peer{Inst: m.Inst, Address: m.Address}, agent.SnapshotsRequest{Copy: &one})
		if cancel(); err != nil {
			failures = append(failures, m.Name+": "+err.Error())
			continue
		}
		missing--
	}
	if missing > 0 {
		return fmt.Errorf("%s lacks %d of its copies, which are sent later: %s", one.Name(), missing, session.JoinNames(failures))
	}
	k.copied = one.SHA256
	return nil
}

// snapshotHolders are the servers to ask for a copy, in order: one worker, whose copy outlives
// all control planes, then those, then the other workers.
func snapshotHolders(rows []member.Member, self string) []member.Member {
	rows = slices.DeleteFunc(slices.Clone(rows), func(m member.Member) bool { return m.Inst == self || m.HW == member.UnknownHW })
	slices.SortFunc(rows, func(a, b member.Member) int { return Order(member.Status{Member: a}, member.Status{Member: b}) })
	if i := slices.IndexFunc(rows, func(m member.Member) bool { return m.Role == member.Worker }); i > 0 {
		return slices.Concat(rows[i:i+1], rows[:i], rows[i+1:])
	}
	return rows
}

// EnsureFresh is nil when there is a snapshot of all members' data that is not older than within. This
// control plane makes one where there is none.
func (k *Snapshotter) EnsureFresh(ctx context.Context, within time.Duration) error {
	vote, err := k.Fabric.Restore.State()
	if err != nil {
		return err
	}
	recent := func(s member.Snapshot) bool { // one from before a restore has other data
		return k.Now().Sub(s.Time) < within && s.Revision >= vote.Life.Revision()
	}
	rows := k.ListMembers(ctx)
	newest := k.Newest(ctx, rows)
	if recent(newest) {
		return divergence(newest)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for {
		if newest = k.Newest(ctx, rows); recent(newest) { // saved while this one waited
			return divergence(newest)
		}
		one, err := k.saveAlone(ctx, rows, newest)
		if err == nil {
			_ = k.spread(ctx, one, rows) // the next look tries again, and reports what is missing
			return divergence(one)
		}
		// By rank, so that two that gave way to each other do not meet again.
		if !errors.Is(err, errSaving) || session.Sleep(ctx, time.Duration(k.rank(ctx, rows)+2)*5*time.Second) != nil {
			return err
		}
	}
}

// SaveSnapshot saves etcd now, with or without a majority. lacks is a sentence about what did
// not keep it from being saved.
func (k *Snapshotter) SaveSnapshot(ctx context.Context) (one member.Snapshot, lacks string, err error) {
	if !k.Connected.Load() || !k.IsControlPlane() {
		return one, "", fmt.Errorf("%w: this server has no etcd; run it on a control plane", agent.ErrRefused)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	rows := k.ListMembers(ctx)
	done := k.announce()
	one, err = k.save(ctx, k.Newest(ctx, rows))
	if done(); err != nil {
		return one, "", err
	}
	if err := errors.Join(k.spread(ctx, one, rows), divergence(one), snapshotClock(k.askControlPlanes(ctx, rows))); err != nil {
		lacks = err.Error()
	}
	return one, lacks, nil
}

// Publish shows the newest snapshot on this server in its status. One from the future would hide
// that the others are getting old.
func (k *Snapshotter) Publish() {
	now := k.Now()
	list := slices.DeleteFunc(k.store.List(), func(s member.Snapshot) bool { return s.InFuture(now) })
	newest := append(list, member.Snapshot{})[0]
	k.Board.Update(func(s *member.Status) { s.Snapshots.Newest = newest })
}

// Order puts control planes first, then sorts by name.
func Order(a, b member.Status) int {
	return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name))
}
