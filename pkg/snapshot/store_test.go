package snapshot

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/internal/diskspace"
	"github.com/mustermetal/muster/pkg/member"
)

func TestNothingCausesDiskPressure(t *testing.T) {
	plane, worker := newServer(t), newServer(t)
	one := plane.save()
	// 17 % are free and each step needs at least 2.5 %; the kubelet evicts below 15 %.
	worker.total, worker.free = 40*one.Size, 40*one.Size*17/100
	plane.total, plane.free = worker.total, worker.free
	_, saveErr := plane.Save(t.Context(), "cp1", time.Time{})
	copyErr := worker.Receive(one, bytes.NewReader(must(os.ReadFile(plane.path(one)))))
	plane.total, plane.free = 4<<30, 4<<30*17/100 // a test restore needs 128 MiB for etcd's log
	for step, err := range map[string]error{"save": saveErr, "copy": copyErr, "test restore": plane.TestRestore(t.Context(), one)} {
		if !errors.Is(err, diskspace.ErrNoRoom) || !strings.Contains(err.Error(), "imagefs.available=15%") {
			t.Errorf("%s: %v", step, err)
		}
	}
}

func TestRestoreNeedsOnlyTheSnapshotsBytes(t *testing.T) {
	plane, restorer := newServer(t), newServer(t)
	one := plane.save()
	restorer.NoReserve, restorer.total = true, 1<<40
	for free, want := range map[int64]error{140 << 30: nil, one.Size: nil, one.Size - 1: diskspace.ErrNoRoom} {
		restorer.free = free
		if err := restorer.Receive(one, bytes.NewReader(must(os.ReadFile(plane.path(one))))); !errors.Is(err, want) {
			t.Errorf("with %d bytes free: %v", free, err)
		}
	}
	restorer.Space, restorer.Dir = nil, filepath.Join(t.TempDir(), "new")
	if err := restorer.Receive(one, bytes.NewReader(must(os.ReadFile(plane.path(one))))); err != nil {
		t.Errorf("on the real disk: %v", err)
	}
}

func TestPartialFileIsRemoved(t *testing.T) {
	s := newServer(t)
	must(0, create(filepath.Join(s.Dir, partial), strings.NewReader("left by a power loss")))
	s.free = 0
	if err := s.makeRoom(1); err == nil || len(must(os.ReadDir(s.Dir))) != 0 {
		t.Errorf("%v; left: %v", err, must(os.ReadDir(s.Dir)))
	}
}

func TestRetentionWithWrongClocks(t *testing.T) {
	const year = 365 * 24
	type saved struct{ hours, revision int64 }
	for name, row := range map[string]struct {
		saved []saved
		want  []int64 // revisions
	}{
		"one from the future":      {[]saved{{year, 1}, {-3, 2}}, []int64{2, 1}},
		"which expires first":      {[]saved{{year, 1}, {-3, 2}, {-2, 3}, {-1, 4}}, []int64{4, 3, 2}},
		"this clock is behind":     {[]saved{{-1, 1}, {year, 2}, {year + 1, 3}, {year + 2, 4}}, []int64{4, 3, 2}},
		"etcd was rewound by hand": {[]saved{{-4, 8}, {-3, 9}, {-2, 1}, {-1, 2}}, []int64{2, 1, 9}},
	} {
		s := newServer(t)
		for _, one := range row.saved {
			must(s.add(member.Snapshot{Cluster: "ours", Time: time.Now().Add(time.Duration(one.hours) * time.Hour), Revision: one.revision}, func(w io.Writer) error {
				_, err := io.WriteString(w, strconv.FormatInt(one.revision, 10))
				return err
			}))
		}
		var got []int64
		for _, one := range s.List() {
			got = append(got, one.Revision)
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("%s: revisions %v are kept, want %v", name, got, row.want)
		}
	}
}

func TestUploadAndTestRestoreAreBothRecorded(t *testing.T) {
	s := newServer(t)
	one := s.save()
	uploaded, restored := one, one
	uploaded.Uploaded, restored.Restored = true, time.Now()
	for _, next := range []member.Snapshot{uploaded, restored, uploaded} {
		must(0, s.describe(next))
	}
	must(0, s.describe(restored))
	if got := s.List()[0]; !got.Uploaded || got.Restored.IsZero() {
		t.Errorf("%+v", got)
	}
	if err := errors.Join(s.remove(one), s.describe(uploaded)); err != nil || len(must(os.ReadDir(s.Dir))) != 0 {
		t.Errorf("after it expired: %v, %v", err, must(os.ReadDir(s.Dir)))
	}
}

// slowDisk flushes 100 MB a second.
type slowDisk struct {
	written, dirty int
	longest, busy  time.Duration
}

func (d *slowDisk) Write(p []byte) (int, error) {
	d.written, d.dirty = d.written+len(p), d.dirty+len(p)
	return len(p), nil
}

func (d *slowDisk) Sync() error {
	took := time.Duration(d.dirty) * time.Second / 100e6
	time.Sleep(took)
	d.dirty, d.longest, d.busy = 0, max(d.longest, took), d.busy+took
	return nil
}

func TestLargeFilesLeaveTheDiskToEtcd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, start := new(slowDisk), time.Now()
		w, chunk := paced(disk), make([]byte, 10e6)
		for range 200 {
			must(w.Write(chunk))
		}
		disk.Sync()
		if took := time.Since(start); disk.written != 2e9 || disk.longest > 50*time.Millisecond || disk.busy > took*51/100 {
			t.Errorf("%d bytes: the longest flush took %s, and the disk was busy for %s of %s", disk.written, disk.longest, disk.busy, took)
		}
	})
}
