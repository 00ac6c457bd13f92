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

// Snapshot timing.
const (
	FirstSnapshotDelay    = 10 * time.Minute // after the agent starts: a forming cluster has other work to do
	SnapshotCheckInterval = 2 * time.Minute  // the maximum time between checks
	// SnapshotTimeout bounds each step for a small database: saving it, one copy, a test restore.
	// Larger ones get more.
	SnapshotTimeout     = 30 * time.Minute
	testRestoreInterval = 7 * 24 * time.Hour
)

// timeoutFor bounds one step that transfers size bytes. etcdsize.Timeout is too short for this: paced
// writes leave a slow disk idle half of the time, and copies cross the network.
func timeoutFor(size int64) time.Duration {
	const slowest = 1 << 20 // bytes per second
	return SnapshotTimeout + time.Duration(size/slowest)*time.Second
}

// databaseSizer is implemented by Snapshots that know the size of this server's etcd database.
type databaseSizer interface{ DatabaseSize() int64 }

// databaseTimeout bounds one step that moves the whole database.
func (s *Snapshotter) databaseTimeout() time.Duration {
	if sizer, ok := s.store.(databaseSizer); ok {
		return timeoutFor(sizer.DatabaseSize())
	}
	return SnapshotTimeout
}

// Snapshotter saves etcd snapshots on control planes, and copies them to other servers.
type Snapshotter struct {
	*session.Session
	store   seam.Snapshots
	etcd    seam.EtcdData
	quorum  healthChecker
	server  *turns.Service
	servers func(context.Context) []member.Status // the status of all servers

	mu        sync.Mutex // serialises saving, testing and copying
	dueChecks int        // consecutive checks at which a snapshot was due
	tested    string     // sha256 of the last snapshot that was test-restored
	testErr   error      // the result of that test
	copied    string     // sha256 of the last snapshot that has all its copies

	checkErr, uploadErr error // guarded by the board
}

// Run saves a snapshot whenever no control plane has a recent one.
func (s *Snapshotter) Run(ctx context.Context) error {
	s.Publish()
	if !s.IsControlPlane() {
		return nil
	}
	every := s.Cluster.Spec.Upkeep.Snapshots.WithDefaults().Every
	repeat := func(last *error, do func() error) {
		for pause := min(every/4, FirstSnapshotDelay); session.Sleep(ctx, pause) == nil; pause = min(every/10, SnapshotCheckInterval) {
			if err := do(); ctx.Err() == nil {
				s.recordResult(last, err)
			}
		}
	}
	var uploads sync.WaitGroup // concurrent: a slow upload must not delay the next snapshot
	uploads.Go(func() { repeat(&s.uploadErr, func() error { return s.store.Upload(ctx, s.Self.Node.Name) }) })
	repeat(&s.checkErr, func() error { return s.reconcile(ctx, every) })
	uploads.Wait()
	return nil
}

// recordResult shows the result of a check or an upload in the status, and logs new errors.
func (s *Snapshotter) recordResult(last *error, err error) {
	var before error
	now := s.Now()
	s.Board.Update(func(st *member.Status) {
		before, *last = *last, err
		st.Snapshots.Problem = ""
		if both := errors.Join(s.checkErr, s.uploadErr); both != nil {
			st.Snapshots.Problem = both.Error()
		}
		if s.uploadErr == nil {
			st.Snapshots.UploadFailingSince = time.Time{}
		} else if st.Snapshots.UploadFailingSince.IsZero() {
			st.Snapshots.UploadFailingSince = now
		}
	})
	if err != nil && (before == nil || !session.EqualIgnoringTimes(err.Error(), before.Error())) {
		s.Log.Warn("snapshot", "error", err)
	}
	s.Publish()
}

// reconcile saves a snapshot if one is due, and completes the copies and the test restore of the
// newest one. There is no election: each control plane waits two checks longer than the previous one,
// the etcd leader waits longest, and all wait while one is saving.
func (s *Snapshotter) reconcile(ctx context.Context, every time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	rows := s.ListMembers(ctx)
	// In this order, a save that finishes in between is seen by one of the two calls.
	saving := savingNow(s.queryControlPlanes(ctx, rows))
	newest := s.Newest(ctx, rows)
	switch {
	case s.Now().Sub(newest.Time) < every:
		s.dueChecks = 0
	case saving == nil:
		if s.dueChecks++; s.dueChecks <= 2*s.rank(ctx, rows) {
			break
		}
		var err error
		if newest, err = s.saveExclusive(ctx, rows, newest); errors.Is(err, errSaving) {
			s.dueChecks = 0 // both may have yielded, so the ranks decide again
			return nil
		} else if err != nil {
			return err
		}
	}
	if newest.By != s.Self.Node.Name || !slices.ContainsFunc(s.store.List(), func(stored member.Snapshot) bool { return stored.SHA256 == newest.SHA256 }) {
		return nil
	}
	return errors.Join(s.replicate(ctx, newest, rows), s.testRestore(ctx, newest), divergence(newest))
}

func (s *Snapshotter) rank(ctx context.Context, rows []member.Member) int {
	controlPlanes := session.MemberNames(rows, member.ControlPlane)
	if len(controlPlanes) > 1 && s.etcd.Leads(ctx) {
		return len(controlPlanes)
	}
	return slices.Index(controlPlanes, s.Self.Node.Name)
}

// Newest returns the newest snapshot on any control plane, with the time of the last test restore of
// any snapshot. Future timestamps are ignored, because they would prevent further snapshots and tests.
func (s *Snapshotter) Newest(ctx context.Context, rows []member.Member) (newest member.Snapshot) {
	all, _ := s.listOn(ctx, session.ControlPlanes(rows))
	now := s.Now()
	var restored time.Time
	for _, snapshot := range all {
		if snapshot.InFuture(now) {
			continue
		}
		if newest.Time.IsZero() {
			newest = snapshot.Snapshot
		}
		if snapshot.Restored.After(restored) && snapshot.Restored.Before(now.Add(member.SnapshotClockTolerance)) {
			restored = snapshot.Restored
		}
	}
	newest.Restored = restored
	return newest
}

// checkQuorum returns nil if this etcd member is up to date with the majority. A partitioned member
// would save the same stale data forever, and keep the others from saving.
func (s *Snapshotter) checkQuorum(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, SnapshotCheckInterval)
	defer cancel()
	if _, err := s.quorum.EtcdHas(ctx, s.Self.Node.Name, s.Self.Node.Private); err != nil {
		return fmt.Errorf("this server's etcd member has no quorum, so automatic snapshots are paused (bootstrap snapshot still works): %w", err)
	}
	return nil
}

// saveExclusive saves a snapshot unless this member lacks a quorum, this server's clock is off, or
// another control plane is saving.
func (s *Snapshotter) saveExclusive(ctx context.Context, rows []member.Member, previous member.Snapshot) (member.Snapshot, error) {
	if err := s.checkQuorum(ctx); err != nil {
		return member.Snapshot{}, err
	}
	defer s.markSaving()() // before the query: if two start together, at least one sees the other
	others := s.queryControlPlanes(ctx, rows)
	if err := savingNow(others); err != nil {
		return member.Snapshot{}, err
	}
	if err := snapshotClock(others); err != nil {
		return member.Snapshot{}, fmt.Errorf("not saving an etcd snapshot on this server: %w", err)
	}
	return s.save(ctx, previous)
}

// markSaving shows in the status that this server is saving, until done is called.
func (s *Snapshotter) markSaving() (done func()) {
	s.Board.Update(func(st *member.Status) { st.Snapshots.Saving = true })
	return func() { s.Board.Update(func(st *member.Status) { st.Snapshots.Saving = false }) }
}

func (s *Snapshotter) save(ctx context.Context, previous member.Snapshot) (member.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, s.databaseTimeout())
	defer cancel()
	snapshot, err := s.store.Save(ctx, s.Self.Node.Name, previous.Restored)
	if err != nil {
		return snapshot, fmt.Errorf("saving an etcd snapshot: %w", err)
	}
	s.Publish()
	s.server.Report(ctx, member.TaskSnapshot, fmt.Sprintf("saved %s, revision %d", snapshot.Name(), snapshot.Revision), false)
	return snapshot, nil
}

// testRestore restores a snapshot as a test if one is due. Each snapshot is tested at most once.
func (s *Snapshotter) testRestore(ctx context.Context, snapshot member.Snapshot) error {
	if s.Now().Sub(snapshot.Restored) < testRestoreInterval {
		return nil
	}
	if s.tested != snapshot.SHA256 {
		ctx, cancel := context.WithTimeout(ctx, s.databaseTimeout())
		defer cancel()
		s.tested, s.testErr = snapshot.SHA256, s.store.TestRestore(ctx, snapshot)
	}
	if s.testErr != nil {
		return fmt.Errorf("the test restore of %s failed: %w", snapshot.Name(), s.testErr)
	}
	return nil
}

func divergence(snapshot member.Snapshot) error {
	if len(snapshot.Divergent) == 0 {
		return nil
	}
	return fmt.Errorf("the etcd data on %s differs from the data on %s; see docs/runbook.md, \"etcd has lost its data\"", session.JoinNames(snapshot.Divergent), snapshot.By)
}

// replicate has other servers fetch a snapshot. If one fails, the next candidate takes its place.
func (s *Snapshotter) replicate(ctx context.Context, snapshot member.Snapshot, rows []member.Member) error {
	if s.copied == snapshot.SHA256 {
		return nil
	}
	if len(rows) == 0 {
		return fmt.Errorf("%s is stored only on this server: %w", snapshot.Name(), session.ErrMembersUnknown)
	}
	holders := snapshotHolders(rows, s.Self.Inst)
	missing := min(len(holders), s.Cluster.Spec.Upkeep.Snapshots.WithDefaults().Copies)
	var failures []string
	for _, m := range holders {
		if missing == 0 {
			break
		}
		ctx, cancel := context.WithTimeout(ctx, timeoutFor(snapshot.Size))
		_, err := s.Fabric.Calls.Snapshots(ctx, agent.Peer{Inst: m.Inst, Address: m.Address}, agent.SnapshotsRequest{Copy: &snapshot})
		if cancel(); err != nil {
			failures = append(failures, m.Name+": "+err.Error())
			continue
		}
		missing--
	}
	if missing > 0 {
		return fmt.Errorf("cannot copy %s to enough servers (%d more needed; will retry): %s", snapshot.Name(), missing, session.JoinNames(failures))
	}
	s.copied = snapshot.SHA256
	return nil
}

// snapshotHolders returns the candidates for a copy, in order: one worker, whose copy survives the
// loss of all control planes, then the control planes, then the other workers.
func snapshotHolders(rows []member.Member, self string) []member.Member {
	rows = slices.DeleteFunc(slices.Clone(rows), func(m member.Member) bool { return m.Inst == self || m.HW == member.UnknownHW })
	slices.SortFunc(rows, func(a, b member.Member) int { return Order(member.Status{Member: a}, member.Status{Member: b}) })
	if i := slices.IndexFunc(rows, func(m member.Member) bool { return m.Role == member.Worker }); i > 0 {
		return slices.Concat(rows[i:i+1], rows[:i], rows[i+1:])
	}
	return rows
}

// EnsureFresh returns nil if there is a snapshot younger than within, and no etcd member diverges from
// it. If there is none, this control plane saves one.
func (s *Snapshotter) EnsureFresh(ctx context.Context, within time.Duration) error {
	vote, err := s.Fabric.Restore.State()
	if err != nil {
		return err
	}
	recent := func(snap member.Snapshot) bool { // a snapshot from before a restore has different data
		return s.Now().Sub(snap.Time) < within && snap.Revision >= vote.Life.Revision()
	}
	rows := s.ListMembers(ctx)
	newest := s.Newest(ctx, rows)
	if recent(newest) {
		return divergence(newest)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		if newest = s.Newest(ctx, rows); recent(newest) { // saved while waiting for the lock
			return divergence(newest)
		}
		snapshot, err := s.saveExclusive(ctx, rows, newest)
		if err == nil {
			_ = s.replicate(ctx, snapshot, rows) // the next check retries, and reports missing copies
			return divergence(snapshot)
		}
		// Back off by rank, so that two servers that yielded to each other do not collide again.
		if !errors.Is(err, errSaving) || session.Sleep(ctx, time.Duration(s.rank(ctx, rows)+2)*5*time.Second) != nil {
			return err
		}
	}
}

// SaveSnapshot saves a snapshot now, with or without a quorum. warning describes problems that did not
// prevent the save.
func (s *Snapshotter) SaveSnapshot(ctx context.Context) (snapshot member.Snapshot, warning string, err error) {
	if !s.Connected.Load() || !s.IsControlPlane() {
		return snapshot, "", fmt.Errorf("%w: this server does not run etcd; run this command on a control plane", agent.ErrRefused)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	rows := s.ListMembers(ctx)
	done := s.markSaving()
	snapshot, err = s.save(ctx, s.Newest(ctx, rows))
	if done(); err != nil {
		return snapshot, "", err
	}
	if err := errors.Join(s.replicate(ctx, snapshot, rows), divergence(snapshot), snapshotClock(s.queryControlPlanes(ctx, rows))); err != nil {
		warning = err.Error()
	}
	return snapshot, warning, nil
}

// Publish shows the newest snapshot on this server in its status. Snapshots with future timestamps are
// skipped, because they would hide that the others are getting old.
func (s *Snapshotter) Publish() {
	now := s.Now()
	list := slices.DeleteFunc(s.store.List(), func(snap member.Snapshot) bool { return snap.InFuture(now) })
	newest := append(list, member.Snapshot{})[0]
	s.Board.Update(func(st *member.Status) { st.Snapshots.Newest = newest })
}

// Order puts control planes first, then sorts by name.
func Order(a, b member.Status) int {
	return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name))
}
