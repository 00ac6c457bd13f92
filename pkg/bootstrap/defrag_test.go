package bootstrap

import (
	"errors"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func (w *keptCluster) fragment(broken error, names ...string) {
	for _, name := range names {
		d := &w.named(name).database
		d.with(func() { d.size, d.inUse, d.broken = 2<<30, 1<<30, broken })
	}
}

// defragmenting returns the members that do so now, and counts all attempts.
func (w *keptCluster) defragmenting() (now []string, attempts int) {
	for _, name := range []string{"cp1", "cp2", "cp3"} {
		d := &w.named(name).database
		d.with(func() {
			if attempts += d.attempts; time.Now().Before(d.until) {
				now = append(now, name)
			}
		})
	}
	return now, attempts
}

func TestDefragInTurns(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.fragment(nil, "cp1", "cp2", "cp3")
		restarted := "" // the first member to get the turn, which depends on who asks first
		for range 15 * 12 {
			w.pass(5 * time.Second)
			now, _ := w.defragmenting()
			if len(now) > 1 {
				t.Fatalf("%v defragment at once", now)
			}
			if len(now) == 1 && restarted == "" {
				restarted = now[0]
				w.says(0, restarted, "defragmentation running: defragmenting etcd to free 1024 MiB; cordoned: false")
				w.powerOff(restarted) // for the fake database, only the agent
				w.boot(restarted)
			}
		}
		if now, attempts := w.defragmenting(); len(now) != 0 || attempts != 3 {
			t.Errorf("%d attempts, %v still running; want one for each member", attempts, now)
		}
		w.says(0, restarted, atRest)

		// A failure ends the turn, and neither it nor new free space starts a loop.
		w.fragment(errors.New("no space left on device"), "cp1", "cp2", "cp3")
		w.says(5*time.Minute, restarted, atRest)
		if _, attempts := w.defragmenting(); attempts != 4 { // only the restarted agent has forgotten its last one
			t.Errorf("%d attempts, want 4", attempts)
		}
	})
}

func TestHealthChangeComparesNoHashes(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		cp1 := w.named("cp1")
		for range 5 {
			for _, healthy := range []bool{false, true} {
				cp1.health <- healthy
				w.pass(5 * time.Second)
			}
		}
		cp1.database.with(func() {
			if cp1.database.hashes != 1 {
				t.Errorf("%d comparisons, want only the first of the hourly ones", cp1.database.hashes)
			}
		})
	})
}

// A reboot may wait for a dead worker for weeks, and a snapshot is streamed for minutes.
func TestDefragWaitsOnlyForItsOwnSnapshot(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.save(cluster.Upkeep{Reboots: cluster.RebootsRequired})
		w.pass(time.Minute)
		w.powerOff("w2")
		w.on("cp1", func(u *upkept) { u.needsReboot = true })
		saving := func(is bool) {
			w.named("cp1").agent().session.Board.Update(func(s *member.Status) { s.Snapshots.Saving = is })
		}
		saving(true)
		w.fragment(nil, "cp1")
		w.says(time.Minute, "cp1", "defragmentation waiting: waiting for this server to finish saving an etcd snapshot")
		saving(false)
		w.says(5*time.Minute, "cp1", "reboot waiting: w2 is unreachable")
		if _, attempts := w.defragmenting(); attempts != 1 {
			t.Errorf("%d attempts", attempts)
		}
	})
}
