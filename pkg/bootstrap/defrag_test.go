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

// defragmenting counts the members that do so now, and all attempts.
func (w *keptCluster) defragmenting() (now, attempts int) {
	for _, name := range []string{"cp1", "cp2", "cp3"} {
		d := &w.named(name).database
		d.with(func() {
			if attempts += d.attempts; time.Now().Before(d.until) {
				now++
			}
		})
	}
	return now, attempts
}

func TestDefragInTurns(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.fragment(nil, "cp1", "cp2", "cp3")
		restarted := false
		for range 15 * 12 {
			pass(5 * time.Second)
			now, _ := w.defragmenting()
			if now > 1 {
				t.Fatalf("%d members defragment at once", now)
			}
			if now == 1 && !restarted {
				restarted = true
				w.says(0, "cp1", "defragmentation running: defragmenting etcd to free 1024 MiB; cordoned: false")
				w.powerOff("cp1") // for the fake database, only the agent
				w.boot("cp1")
			}
		}
		if now, attempts := w.defragmenting(); now != 0 || attempts != 3 {
			t.Errorf("%d attempts, %d still running; want one for each member", attempts, now)
		}
		w.says(0, "cp1", atRest)

		// A failure ends the turn, and neither it nor new free space starts a loop.
		w.fragment(errors.New("no space left on device"), "cp1", "cp2")
		w.says(5*time.Minute, "cp1", atRest)
		if _, attempts := w.defragmenting(); attempts != 4 { // only cp1's agent has forgotten its last one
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
				pass(5 * time.Second)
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
		pass(time.Minute)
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
