package bootstrap

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// These tests cover places where two features meet. TestLife searches for more.

func TestJoinerGetsTheSpecAfterADirectoryOutage(t *testing.T) {
	inUpkeepAt(t, foundingVersion, func(t *testing.T, w *keptCluster) {
		w.order("v1.37.1")
		w.does(allUpgraded)
		w.pass(5 * time.Minute)
		w.powerOff("cp3")
		if _, err := w.server("cp1").Replace(t.Context(), true, "cp3"); err != nil {
			t.Fatal(err)
		}
		s := w.joiner("cp4", w.named("cp1").caHash()) // with the user-data of the formation
		s.upkept.version = foundingVersion
		s.prepare = func(ctx context.Context, _ func(member.Preparation)) error { return session.Sleep(ctx, 2*time.Minute) }
		w.boot("cp4")
		w.pass(110 * time.Second)
		w.on("cp1", func(*upkept) { w.book.lost = true })
		w.pass(20 * time.Second)
		w.on("cp1", func(*upkept) { w.book.lost = false })
		w.formed(20*time.Minute, "cp4")
	})
}

// The second file has no pins for the version that cp1 is installing, and the upgrade needs three control planes.
func TestControlPlaneJoinsAfterAReplacedUpgrade(t *testing.T) {
	inUpkeepAt(t, foundingVersion, func(t *testing.T, w *keptCluster) {
		w.order("v1.37.1")
		w.does("upgrade cp1")
		w.order("v1.37.2")
		w.powerOff("cp3")
		w.pass(5 * time.Minute)
		if _, err := w.server("cp1").Replace(t.Context(), true, "cp3"); err != nil {
			t.Fatal(err)
		}
		w.joiner("cp4", w.named("cp1").caHash()).upkept.version = foundingVersion
		w.boot("cp4")
		w.formed(20*time.Minute, "cp4")
	})
}

func TestJoiningWorkerIsNotNewerThanASilentControlPlane(t *testing.T) {
	inUpkeepAt(t, foundingVersion, func(t *testing.T, w *keptCluster) {
		w.order("v1.37.1")
		w.await(time.Hour, 2, "upgraded", func(s *testServer) bool { return s.upkept.version == "v1.37.1" })
		w.powerOff("cp3")
		w.pass(5 * time.Minute)
		s := w.joiner("w3", w.named("cp1").caHash())
		s.upkept.version = foundingVersion
		w.boot("w3")
		w.formed(20*time.Minute, "w3")
		if got := (fakeUpkeep{s}).get().version; got != foundingVersion {
			t.Errorf("w3 has joined with %s, but cp3 still has %s", got, foundingVersion)
		}
	})
}

func TestProbeGateAdmitsThePreviousVersion(t *testing.T) {
	inUpkeep(t, func(_ *testing.T, w *keptCluster) {
		w.turns.faults.set("cp1", func(u upkept) member.Path { return failsIf(u.version == "v1.37.1", member.PathPod) })
		w.order("v1.37.1")
		w.says(5*time.Minute, "cp1", "The rollout is paused")
		w.order("v1.37.0")
		w.does("upgrade cp1, upgrade cp1")
		w.says(5*time.Minute, "cp1", atRest)
	})
}

func TestKubeletSettingsReachABrokenNode(t *testing.T) {
	for name, breakNode := range map[string]func(*testServer){
		"above its eviction threshold": func(s *testServer) { s.upkept.diskPressure = true },
		"not Ready":                    func(s *testServer) { s.notReady = true },
	} {
		t.Run(name, func(t *testing.T) {
			inUpkeep(t, func(t *testing.T, w *keptCluster) {
				w.on("w1", func(*upkept) { breakNode(w.named("w1")) })
				w.file.Spec.Kubernetes.Kubelet = map[string]any{"evictionHard": map[string]any{"nodefs.available": "1%"}}
				w.save(cluster.Upkeep{})
				w.pass(30 * time.Minute)
				if (fakeUpkeep{w.named("w1")}).get().configured.Kubelet == nil {
					t.Errorf("w1 has not been reconfigured: %+v", w.status("w1").Upkeep)
				}
			})
		})
	}
}

func TestRevertCannotSplitTheControlPlanes(t *testing.T) {
	inUpkeepAt(t, foundingVersion, func(t *testing.T, w *keptCluster) {
		w.order("v1.37.1")
		w.does("upgrade cp1")
		w.file.Spec.Kubernetes.Version, w.file.Programs = foundingVersion, pinsOf(foundingVersion)
		spec, err := rollout.SpecOf(0, w.file)
		if err != nil {
			t.Fatal(err)
		}
		if r, err := w.server("cp2").Apply(t.Context(), true, spec.Text, nil); err != nil || r.Is != r.Was || !strings.Contains(r.Refused, "cp1") {
			t.Errorf("%+v, %v", r, err)
		}
		w.does(allUpgraded)
	})
}

// Only the control planes have a runtime task, because the workers joined with the new lock file. The
// window opens at several points of their polling.
func TestWorkersUpgradeLast(t *testing.T) {
	for offset := range 5 {
		t.Run(fmt.Sprint(offset), func(t *testing.T) {
			inUpkeepAt(t, foundingVersion, func(_ *testing.T, w *keptCluster) {
				for _, name := range []string{"w1", "w2"} {
					w.on(name, func(u *upkept) { u.runc.version = goodRunc })
				}
				opens := time.Now().UTC().Add(10 * time.Minute)
				w.file.Spec.Upkeep.Window = []cluster.Window{{From: opens.Format("15:04"), To: opens.Add(3 * time.Hour).Format("15:04")}}
				setRunc(&w.file, goodRunc)
				w.order("v1.37.1")
				w.pass(2*time.Minute + time.Duration(offset)*time.Second)
				w.powerOff("w1")
				w.boot("w1")
				w.does(allUpgraded)
			})
		})
	}
}

func TestRestorePublishesTheConfigurationBeforeJoins(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.setAPIServerFlag("v")
		w.save(cluster.Upkeep{})
		w.does(planesConfigured)
		w.pass(5 * time.Minute)

		w.powerOff("cp2")
		w.powerOff("cp3")
		cp1 := w.named("cp1")
		w.on("cp1", func(u *upkept) {
			u.vote.Life = election.Life{Number: 1, Inst: cp1.inst, Name: "cp1", Address: cp1.address}
			u.published = 0
			w.named("cp2").promoted, w.named("cp3").promoted = false, false
		})
		w.awaitRestored("cp1")
		if got := (fakeUpkeep{cp1}).get().published; got != 1 {
			t.Errorf("the restore has ended with the ConfigMaps of revision %d, expected those of revision 1", got)
		}
	})
}

func TestRevisionNumbersDoNotRepeatAfterRecover(t *testing.T) {
	for name, offline := range map[string][]string{"the workers respond": nil, "the workers are off": {"w1", "w2"}} {
		t.Run(name, func(t *testing.T) {
			inUpkeep(t, func(t *testing.T, w *keptCluster) {
				save := func(n string) {
					w.save(cluster.Upkeep{MaxUnavailable: n})
					w.pass(time.Minute)
				}
				save("1")
				old, spec := w.saveArchive("cp1", func() {}), w.kept("cp1")
				old.saved.Spec = &spec
				save("2")
				save("3")

				w.powerOff("cp2")
				w.powerOff("cp3")
				w.on("cp1", func(*upkept) { w.book.spec = nil }) // the directory is lost with the control planes
				w.survive(disaster{on: "cp1", from: old, newServer: true}, []string{"cp1"})
				for _, name := range offline {
					w.powerOff(name)
				}
				w.pass(5 * time.Minute)

				w.file.Spec.Upkeep.MaxUnavailable = "77"
				next, _ := rollout.SpecOf(0, w.file)
				r, err := w.server("cp1").Apply(t.Context(), true, next.Text, new(w.kept("cp1").Revision))
				if err != nil {
					t.Fatal(err)
				}
				for _, name := range offline {
					w.boot(name)
				}
				w.pass(10 * time.Minute)
				if got := w.kept("w1"); !strings.Contains(got.Text, `"77"`) && !strings.Contains(got.Text, ": 77") {
					t.Errorf("the file became revision %d, but w1 keeps its revision %d", r.Is, got.Revision)
				}
			})
		})
	}
}

func TestApplyWorksWithoutFoundingControlPlanes(t *testing.T) {
	inTrial(t, func(_ *testing.T, l *life) {
		l.rand = rand.New(rand.NewPCG(1, 0))
		for _, name := range []string{"cp1", "cp2", "cp3"} {
			l.powerOff(name)
			l.replace(name)
			l.formed(20*time.Minute, name)
		}
		l.on("cp1", func(*upkept) { l.book.spec = nil })
		l.live(2 * time.Minute)
		l.mustApply(func(c *cluster.Cluster) { c.Spec.Upkeep.MaxUnavailable = "2" })
	})
}
