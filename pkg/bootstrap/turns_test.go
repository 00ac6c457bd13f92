package bootstrap

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/upkeep"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// never fails the test if a step of this kind was done.
func (w *keptCluster) never(kind string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.ContainsFunc(w.did, func(d string) bool { return strings.HasPrefix(d, kind+" ") }) {
		w.t.Errorf("done: %v", w.did)
	}
}

func TestNoStepTakesEtcdsQuorum(t *testing.T) {
	for name, c := range map[string]struct {
		order func(*keptCluster)
		step  string
	}{
		"reboot":  {func(w *keptCluster) { w.on("cp1", func(u *upkept) { u.needsReboot = true }) }, "reboot"},
		"upgrade": {func(w *keptCluster) { w.order("v1.37.1") }, "upgrade"},
		"CA renewal": {func(w *keptCluster) {
			if _, err := w.server("cp1").RenewCAs(w.t.Context(), true); err != nil {
				w.t.Fatal(err)
			}
		}, "ca"},
	} {
		t.Run(name, func(t *testing.T) {
			inUpkeep(t, func(t *testing.T, w *keptCluster) {
				w.save(cluster.Upkeep{Reboots: cluster.RebootsRequired})
				w.pass(time.Minute)
				w.powerOff("cp3")
				w.pass(time.Minute)
				if _, err := w.server("cp1").Replace(t.Context(), true, "cp3"); err != nil {
					t.Fatal(err)
				}
				c.order(w)
				w.says(2*time.Minute, "cp1", "etcd would lose quorum without this server: it needs 2 of its 2 voters (other healthy voters: 1)")
				w.never(c.step)
			})
		})
	}
}

// slowFetch pulls images again before the upgrade begins, as after the kubelet has removed them.
type slowFetch struct {
	upkeep.Task
	prepared int
}

func (s *slowFetch) Prepare(ctx context.Context, _ string) error {
	if s.prepared++; s.prepared == 2 {
		return session.Sleep(ctx, 20*time.Minute)
	}
	return nil
}

func TestWindowClosesWhilePreparing(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.save(cluster.Upkeep{Window: []cluster.Window{{From: "00:00", To: "00:10"}}})
		w.pass(time.Minute)
		// The agent's own loop has nothing to do, and would reset the status.
		a := w.named("w1").agent()
		host := a.Upkeep
		host.Turns = noTurns{}
		host.Runtime = nil // so that the reboot is the last task
		k := upkeep.New(a.session, upkeep.Deps{Host: host, Health: a.Kubernetes, Turns: a.turns, Yield: a.link.Yield}).Scheduler
		slow, turn := &slowFetch{Task: k.Tasks[len(k.Tasks)-1]}, Turn{Task: member.TaskReboot, Goal: "0"}
		var err error
		for claimed := false; slow.prepared < 2; claimed = slow.prepared > 0 {
			w.pass(time.Second)
			_, err = k.Approach(t.Context(), slow, turn, claimed)
		}
		if err == nil || !strings.Contains(err.Error(), "the maintenance window opens at 2000-01-02") {
			t.Errorf("after the window closed: %v", err)
		}
		w.never("reboot")
	})
}

type noTurns struct{}

func (noTurns) Load() (Turn, error) { return Turn{}, nil }
func (noTurns) Save(Turn) error     { return nil }

func TestFullDiskWaitsAndLetsOthersPass(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.on("w1", func(u *upkept) { u.diskPressure = true })
		w.order("v1.37.1")
		w.does(planesUpgraded + ", upgrade w2")
		w.says(2*time.Minute, "w1", "upgrade waiting: not enough disk space; cordoned: false")
		w.on("w1", func(u *upkept) { u.diskPressure = false })
		w.does(planesUpgraded + ", upgrade w2, upgrade w1")
	})
}

func TestCordonFromASnapshotIsLifted(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.on("w1", func(u *upkept) { u.cordoned = true })
		w.says(time.Minute, "w1", atRest)
	})
}

// The ledger outlives the control planes' agents, and is empty after a round.
func TestLedgerRemembersAServerThatDiedInItsTurn(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.order("v1.37.1")
		w.does(planesUpgraded + ", upgrade w1")
		w.powerOff("w1")
		w.save(cluster.Upkeep{MaxUnavailable: "1"}) // restarts all agents
		w.says(15*time.Minute, "w2", "w1 holds the upkeep turn but has been unreachable for 1")
		w.boot("w1")
		w.does(allUpgraded)
		w.pass(4 * time.Minute)
		if ledger, _, err := (fakeAuthority{w.named("cp1")}).ConfigMap(t.Context(), turns.LedgerName); err != nil || len(ledger) > 0 {
			t.Errorf("the ledger has %v, %v", ledger, err)
		}
	})
}

func TestAgentUpgradePassesTheSameGate(t *testing.T) {
	t.Parallel()
	inWorld(t, 3, 4, func(t *testing.T, w *world) {
		w.shelf = &shelf{running: map[string]string{}, last: map[string]Exchange{}, trials: map[string]chan struct{}{}, fetched: map[string]bool{}}
		w.cluster.Spec.Upkeep.Window, w.watchEvery = []cluster.Window{{From: "00:05", To: "02:00"}}, time.Hour
		w.form()
		k := &keptCluster{world: w}
		done := func(after time.Duration, want string) {
			t.Helper()
			w.pass(after)
			w.pin(func(p *shelf) {
				if got := strings.Join(p.order, " "); got != want {
					t.Fatalf("upgraded: %q, expected %q", got, want)
				}
			})
		}
		w.powerOff("cp3")
		w.pin(func(p *shelf) { p.pinned, w.named("w1").notReady = "new", true })
		done(4*time.Minute, "")
		w.turns.overlay.Store("w4", member.UpkeepStatus{Kubelet: "v1.37.0", Task: member.TaskReboot, State: member.UpkeepRunning})
		done(3*time.Minute, "")
		w.turns.overlay.Delete("w4")
		done(6*time.Minute, "w2 w3 w4")
		if said := w.named("cp1").agent().session.Board.Read().Agent.Detail; !strings.Contains(said, "etcd would lose quorum") {
			t.Errorf("cp1 says %q", said)
		}
		w.boot("cp3")
		done(5*time.Minute, "w2 w3 w4 cp1 cp2 cp3")
		k.on("w1", func(*upkept) { w.named("w1").notReady = false })
		done(2*time.Minute, "w2 w3 w4 cp1 cp2 cp3 w1")
	})
}

// Workers of 6396cf5 ask all members themselves, and know no ledger.
func TestTurnsBesideReleasedAgents(t *testing.T) {
	for _, oldPlanes := range []bool{false, true} {
		t.Run(fmt.Sprint("old control planes: ", oldPlanes), func(t *testing.T) {
			t.Parallel()
			withWorkers(t, 6, func(w *keptCluster, workers []string) {
				w.turns.oldPlanes.Store(oldPlanes)
				w.turns.slow.Store(50)
				ctx, cancel := context.WithTimeout(w.t.Context(), 2*time.Hour)
				defer cancel()
				w.order("v1.37.1")
				var old sync.WaitGroup
				for i, name := range workers {
					if i%2 == 1 {
						w.on(name, func(u *upkept) { u.version = "v1.37.1" }) // the real agent has nothing to do
						old.Go(func() { w.actAsReleased(ctx, name, []member.Task{member.TaskReboot, member.TaskUpgrade}[i/2%2]) })
					}
				}
				old.Wait()
				w.await(time.Hour, 9, "upgraded", func(s *testServer) bool { return s.upkept.version == "v1.37.1" })
			})
		})
	}
}

// actAsReleased does a task as an agent of 6396cf5 does.
func (w *keptCluster) actAsReleased(ctx context.Context, name string, task member.Task) {
	own := member.Status{Member: member.Member{Name: name, Role: member.Worker}}
	show := func(task member.Task, state string) {
		own.Upkeep = member.UpkeepStatus{Kubelet: "v1.37.0", Ordered: "v1.37.1", Task: task, State: state}
		w.turns.overlay.Store(name, own.Upkeep)
	}
	show("", "")
	w.pass(rand.N(6 * time.Minute)) // its task becomes due while others take turns
	for show(task, member.UpkeepWaiting); session.Sleep(ctx, rand.N(5*time.Second)) == nil; {
		all, err := w.named(name).agent().session.MemberStatuses(ctx)
		wait, yield := err != nil, false
		for _, p := range all {
			before := upkeep.Order(p, own) < 0
			switch {
			case p.Name == name:
			case p.Time.IsZero(), p.Phase != member.Ready, p.Upkeep.Kubelet == "":
				wait, yield = true, true
			case p.Upkeep.State == member.UpkeepNext || p.Upkeep.State == member.UpkeepRunning:
				wait, yield = true, yield || before
			case before && p.Upkeep.Task == task:
				wait, yield = true, true
			}
		}
		switch {
		case yield:
			show(task, member.UpkeepWaiting)
		case wait:
		case own.Upkeep.State == member.UpkeepWaiting:
			show(task, member.UpkeepNext)
		default:
			show(task, member.UpkeepRunning)
			w.on(name, func(*upkept) { w.begins(w.named(name), task) })
			w.pass(time.Minute)
			w.on(name, func(*upkept) { delete(w.turns.atWork, name) })
			show("", "")
			return
		}
	}
	w.t.Errorf("%s never got its turn", name)
}

func TestUpkeepLeavesAScaleDownAlone(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.on("w1", func(*upkept) { w.graves.pods = map[string][]plan.Pod{"w1": {{Namespace: "shop", Name: "held"}}} })
		w.order("v1.37.1")
		w.says(6*time.Minute, "w1", "cordoned: true")
		// On a worker nothing else writes this.
		w.named("w1").agent().session.Board.Update(func(s *member.Status) { s.Spared = "this control plane is surplus" })
		w.says(time.Minute, "w1", "upgrade waiting: this server is leaving the cluster; cordoned: true")
	})
}
