package bootstrap

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// pathFaults maps a server's name to a func(upkept) member.Path, which returns the paths that fail there,
// separated by spaces.
type pathFaults struct{ sync.Map }

func (f *pathFaults) set(name string, failing func(upkept) member.Path) { f.Store(name, failing) }

// gateProber stands in for the prober of one server.
type gateProber struct{ s *testServer }

func (p gateProber) failing() member.Path {
	if failing, found := p.s.world.turns.faults.Load(p.s.name); found {
		return failing.(func(upkept) member.Path)(fakeUpkeep(p).get())
	}
	return ""
}

func (p gateProber) Verify(ctx context.Context, _ time.Time, path member.Path) error {
	if slices.Contains(strings.Fields(string(p.failing())), string(path)) {
		_ = session.Sleep(ctx, 3*time.Second) // confirming a failure takes time
		return probe.PathError{Path: path, Text: fmt.Sprintf("the %s probe fails", path)}
	}
	return nil
}

func failsIf(condition bool, path member.Path) member.Path {
	return map[bool]member.Path{true: path}[condition]
}

func TestProbeGateStopsAnUpgradeUntilThePathsRecover(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.turns.faults.set("w1", func(u upkept) member.Path { return failsIf(u.version == "v1.37.1", member.PathPod) })
		w.order("v1.37.1")
		w.does(planesUpgraded + ", upgrade w1")
		w.says(5*time.Minute, "w1", "the pod probe fails. The rollout is paused")
		w.powerOff("w1")
		w.boot("w1")
		w.says(5*time.Minute, "w1", "to continue without probes; cordoned: true")
		w.says(0, "w2", "waiting for w1 (upgrade in progress)")
		if _, _, err := w.server("cp1").SaveSnapshot(t.Context()); err != nil {
			t.Error(err)
		}
		w.save(cluster.Upkeep{Reboots: cluster.RebootsRequired}) // apply still works, and reaches w1
		w.says(time.Minute, "w1", "to continue without probes; cordoned: true")
		if got := w.server("w1").Status(t.Context()).Spec.Revision; got != 2 {
			t.Errorf("w1 is on revision %d", got)
		}
		w.does(planesUpgraded + ", upgrade w1")
		w.turns.faults.Delete("w1")
		w.does(allUpgraded)
		w.says(0, "w1", atRest)
	})
}

func TestProbeGateProtectsPodsWhileDNSIsAlreadyFailing(t *testing.T) {
	inUpkeep(t, func(_ *testing.T, w *keptCluster) {
		w.turns.faults.set("w1", func(u upkept) member.Path { return "dns " + failsIf(u.version == "v1.37.1", member.PathPod) })
		w.order("v1.37.1")
		w.does(planesUpgraded + ", upgrade w1")
		w.says(5*time.Minute, "w1", "the pod probe fails. The rollout is paused")
		w.powerOff("w1")
		w.boot("w1")
		w.turns.faults.set("w1", func(upkept) member.Path { return member.PathDNS })
		w.does(allUpgraded)
	})
}

func TestProbeGateDoesNotDeadlock(t *testing.T) {
	for name, failing := range map[string]func(upkept) member.Path{
		"broken before the turn":             func(upkept) member.Path { return member.PathPod },
		"CoreDNS moves behind a broken path": func(u upkept) member.Path { return "pod " + failsIf(u.version == "v1.37.1", member.PathDNS) },
		"CoreDNS needs a drained node":       func(u upkept) member.Path { return failsIf(u.cordoned, member.PathDNS) },
	} {
		t.Run(name, func(t *testing.T) {
			inUpkeep(t, func(_ *testing.T, w *keptCluster) {
				w.turns.faults.set("w1", failing)
				w.order("v1.37.1")
				w.does(allUpgraded)
				w.says(0, "w1", atRest)
			})
		})
	}
}

func TestProbeGateKeepsTheTurnWhileDNSFailsAfterAReboot(t *testing.T) {
	inUpkeep(t, func(_ *testing.T, w *keptCluster) {
		w.turns.faults.set("w1", func(u upkept) member.Path { return failsIf(u.boots > 0, member.PathDNS) })
		w.on("w1", func(u *upkept) { u.needsReboot = true })
		w.save(cluster.Upkeep{Reboots: cluster.RebootsRequired})
		w.does("reboot w1")
		w.powerOff("w1")
		w.boot("w1")
		w.on("w2", func(u *upkept) { u.needsReboot = true })
		w.says(5*time.Minute, "w1", "to continue without probes; cordoned: false")
		w.says(0, "w2", "waiting for w1 (reboot in progress)")
		w.turns.faults.Delete("w1")
		w.does("reboot w1, reboot w2")
	})
}

func TestProbeGateStopsAnAgentUpgradeWithoutRollingBack(t *testing.T) {
	for name, c := range map[string]struct {
		repair func(*world)
		want   string
	}{
		"the paths recover":      {func(w *world) { w.turns.faults.Delete("w1") }, "w1 w2 cp1"},
		"a good agent is pinned": {func(w *world) { w.pin(func(p *shelf) { p.pinned = "fixed" }) }, "w1 w1 w2 cp1"},
		"a bad agent is pinned":  {func(w *world) { w.pin(func(p *shelf) { p.pinned = "newer" }) }, "w1 w1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := withAgents(t, 1, 2)
				defer w.shutdown()
				upgraded := func(want string) {
					t.Helper()
					w.pass(10 * time.Minute)
					w.pin(func(p *shelf) {
						if !slices.Equal(p.order, strings.Fields(want)) {
							t.Errorf("upgraded %v, expected %s", p.order, want)
						}
					})
				}
				w.turns.faults.set("w1", func(upkept) member.Path {
					running, _ := fakeProgram{w.named("w1")}.Running()
					return failsIf(strings.HasPrefix(running, "new"), member.PathPod)
				})
				w.pin(func(p *shelf) { p.pinned = "new" })
				upgraded("w1")
				w.powerOff("w1")
				w.boot("w1")
				upgraded("w1")
				own := w.named("w1").server()
				if _, ready, _ := own.AgentAnswer(); !ready {
					t.Error("the agent reports that it is not ready, which would roll it back")
				}
				if got := own.Status(t.Context()).Agent; got.SHA256 != "new" || !strings.Contains(got.Detail, "the pod probe fails") {
					t.Errorf("w1 says %+v", got)
				}
				c.repair(w)
				upgraded(c.want)
			})
		})
	}
}

func TestAgentUpgradeProceedsOnABrokenNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withAgents(t, 1, 1)
		defer w.shutdown()
		for _, name := range []string{"cp1", "w1"} {
			w.turns.faults.set(name, func(upkept) member.Path { return member.PathPod })
		}
		w.pin(func(p *shelf) { p.pinned = "new" })
		w.pass(10 * time.Minute)
		for _, name := range []string{"cp1", "w1"} {
			if got := w.named(name).server().Status(t.Context()).Agent; got != (member.AgentStatus{SHA256: "new"}) {
				t.Errorf("%s says %+v", name, got)
			}
		}
	})
}
