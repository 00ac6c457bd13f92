package bootstrap

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// withWorkers is inUpkeep for three control planes and workers w0001, w0002, … that join later.
func withWorkers(t *testing.T, workers int, test func(w *keptCluster, names []string)) {
	inWorld(t, 3, 0, func(t *testing.T, w *world) {
		c, err := rollout.ParseSpec("many", strings.Replace(growing, "expect: 1, controlPlanes: 1", "expect: 3, controlPlanes: 3", 1))
		if err != nil {
			t.Fatal(err)
		}
		w.cluster, w.watchEvery = c, 1000*time.Hour
		for _, s := range w.servers {
			s.state, _, _ = election.Settle(nil, election.FromSpec(c.Spec), s.state.Hardware, s.inst)
		}
		w.form()
		w.pass(time.Minute)
		w.runs("v1.37.0", "")
		var names []string
		ca := w.named("cp1").caHash()
		w.mu.Lock()
		for i := range workers {
			names = append(names, fmt.Sprintf("w%04d", i+1))
			w.add(names[i], 3+i)
			w.named(names[i]).joinCA = ca
		}
		w.mu.Unlock()
		w.turns.quiet.Store(true)
		w.boot(names...)
		w.pass(time.Second)
		w.turns.quiet.Store(false)
		w.gossip()
		w.turns.quiet.Store(true)
		w.formed(10*time.Minute, names...)
		test(&keptCluster{w, c}, names)
	})
}

// count returns how many servers are in a state.
func (w *keptCluster) count(is func(*testServer) bool) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.servers {
		if is(s) {
			n++
		}
	}
	return n
}

// await waits until exactly so many servers are in a state, and returns how long that took.
func (w *keptCluster) await(limit time.Duration, want int, what string, is func(*testServer) bool) time.Duration {
	w.t.Helper()
	began := time.Now()
	for ; w.count(is) != want; w.pass(5 * time.Second) {
		if time.Since(began) > limit {
			said := map[string]int{}
			for _, s := range w.servers {
				said[s.agent().session.Board.Read().Upkeep.Detail]++
			}
			w.t.Fatalf("after %s, %d servers are %s, not %d; they say %v", limit, w.count(is), what, want, said)
		}
	}
	return time.Since(began)
}

func (w *keptCluster) callsPerSecond(over time.Duration) float64 {
	before := w.turns.calls.Load()
	w.pass(over)
	return float64(w.turns.calls.Load()-before) / over.Seconds()
}

// upkeepLoad is the calls per second between all agents of a cluster.
type upkeepLoad struct{ idle, upgrading, rolledBack float64 }

// upgradeAtScale upgrades whole agents with a percentage as maxUnavailable, while 2 % of the servers are
// NotReady and 1 % of all calls take 5 s. Then it orders a version that rolls back.
func upgradeAtScale(t *testing.T, servers, percent int) (load upkeepLoad) {
	withWorkers(t, servers-3, func(w *keptCluster, workers []string) {
		notReady, atOnce := max(1, servers/50), max(1, len(workers)*percent/100)
		for i := range notReady {
			s := w.named(workers[i*len(workers)/notReady])
			w.on(s.name, func(*upkept) { s.notReady = true })
		}
		w.on("cp1", func(*upkept) { w.turns.allowed = atOnce })
		w.turns.slow.Store(100)
		w.pass(2 * time.Minute)
		period := time.Duration(max(servers, 300)) * time.Second // in which each NotReady server asks all others once
		load.idle = w.callsPerSecond(period)

		w.file.Spec.Upkeep = cluster.Upkeep{MaxUnavailable: fmt.Sprint(percent, "%")}
		before := w.turns.calls.Load()
		w.order("v1.37.1")
		took := w.await(2*time.Hour, servers-notReady, "ready and upgraded", func(s *testServer) bool {
			return !s.notReady && s.upkept.version == "v1.37.1" && s.upkept.turn == Turn{}
		})
		load.upgrading = float64(w.turns.calls.Load()-before) / took.Seconds()
		if w.count(func(s *testServer) bool { return s.upkept.cordoned && !s.notReady }) > 0 || w.turns.atMax < (atOnce+1)/2 {
			t.Errorf("a node is still cordoned, or only %d of %d slots were used", w.turns.atMax, atOnce)
		}

		w.on("cp1", func(u *upkept) { u.bad = "v1.37.2" })
		w.order("v1.37.2")
		w.pass(8 * time.Minute)
		if u := w.named("cp1").agent().session.Board.Read().Upkeep; u.State != member.UpkeepRolledBack {
			t.Fatalf("cp1 did not roll back: %+v", u)
		}
		load.rolledBack = w.callsPerSecond(period)
		if n := w.count(func(s *testServer) bool { return s.upkept.last.To == "v1.37.2" }); n != 1 {
			t.Errorf("%d servers tried the bad version", n)
		}
		t.Logf("%d servers: upgraded in %s, up to %d at once; calls per second: %.1f idle, %.1f upgrading, %.1f after a rollback",
			servers, took, w.turns.atMax, load.idle, load.upgrading, load.rolledBack)
	})
	return load
}

func TestCallsGrowLinearly(t *testing.T) {
	if os.Getenv("MUSTER_SCALE") == "" {
		t.Skip("it takes minutes; make check-scale runs it")
	}
	small, large := upgradeAtScale(t, 100, 5), upgradeAtScale(t, 1000, 5)
	if large.idle > 12*small.idle || large.upgrading > 12*small.upgrading || large.rolledBack > 12*small.rolledBack {
		t.Errorf("calls per second grow more than twelvefold from 100 servers, %+v, to 1,000, %+v", small, large)
	}
}

func TestUpgradeOfManyWorkers(t *testing.T) {
	t.Parallel()
	upgradeAtScale(t, 15, 25)
}
