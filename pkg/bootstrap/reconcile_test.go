package bootstrap

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/etcdrestore"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/plan"
)

// inVault runs a test on control planes that hold Secrets.
func inVault(t *testing.T, planes int, encrypts bool, test func(t *testing.T, w *world, all []string)) {
	t.Helper()
	inWorld(t, planes, 0, func(t *testing.T, w *world) {
		w.book.vault.encrypts, w.book.configMaps, w.watchEvery = encrypts, map[string]versioned{}, time.Hour
		w.runs("v1.37.0", "")
		all := w.form()
		w.pass(time.Minute) // until every server has stored the list of members
		w.fill()
		test(t, w, all)
	})
}

func (w *world) stored() session.KubeadmConfig {
	w.t.Helper()
	runs, err := session.ReadKubeadmConfig(w.t.Context(), fakeAuthority{w.named("cp1")})
	if err != nil {
		w.t.Fatal(err)
	}
	return runs
}

// rotateSteps is bootstrap rotate encryption, interrupted after some steps.
func (w *world) rotateSteps(on string, steps int) (last Rotation) {
	for i := range steps {
		var err error
		if last, err = w.named(on).server().RotateEncryption(w.t.Context(), true, i == 0); err != nil || last.Done {
			break
		}
		w.pass(41 * time.Second) // until the API servers have loaded their keys
	}
	return last
}

// upgradeByKubeadm writes a control plane's manifests from kubeadm-config, at the next patch version.
func (w *world) upgradeByKubeadm(name string) {
	runs := w.stored()
	_ = fakeUpkeep{w.named(name)}.do("", func(u *upkept) {
		own := w.book.vault.on[name]
		if runs.Encrypts() && own.file.None() {
			return // the API server does not start, and kubeadm rolls back
		}
		if !runs.Encrypts() {
			own.file, own.runs = encryption.Keys{}, encryption.Keys{}
		}
		v, _ := plan.ParseVersion(cmp.Or(runs.Version, "v1.37.0"))
		u.version = fmt.Sprintf("v1.37.%d", v.Patch+1)
		was := w.book.configMaps[session.KubeadmConfigMap]
		text := "kubernetesVersion: " + u.version + "\n" + strings.Replace(was.data[session.KubeadmConfigKey], "kubernetesVersion: "+runs.Version+"\n", "", 1)
		w.book.configMaps[session.KubeadmConfigMap] = versioned{map[string]string{session.KubeadmConfigKey: text}, was.version + 1}
	})
}

// The agent keeps running through the restore, with the progress of the rotation in its memory.
func TestRotationStartsOverAfterRestore(t *testing.T) {
	inVault(t, 1, true, func(t *testing.T, w *world, _ []string) {
		before, cp1 := w.saveArchive("cp1", func() {}), w.named("cp1")
		if !allRewritten(w.rotateSteps("cp1", 3)) {
			t.Fatal("the Secrets were not rewritten")
		}
		_ = fakeUpkeep{cp1}.do("", func(u *upkept) { u.vote.Stopped = true })
		if _, err := w.rotateKeys(t, false, "cp1"); err == nil || !strings.Contains(err.Error(), "taking part in an etcd restore") {
			t.Errorf("a rotation during the restore: %v", err)
		}
		w.unpack(before, cp1)
		_ = fakeUpkeep{cp1}.do("", func(u *upkept) {
			u.vote = election.RestoreState{Life: election.Life{Number: 1, Inst: cp1.inst, Name: "cp1", Snapshot: before.sha256}}
		})
		w.awaitRestored("cp1")
		if _, err := w.rotateKeys(t, true, "cp1"); err != nil {
			t.Fatal(err)
		}
		w.wantOneKey(t, 1)
	})
}

// Encryption, an upgrade and a renewal of the CAs all came after the snapshot.
func TestRestoreReconciles(t *testing.T) {
	inVault(t, 3, false, func(t *testing.T, w *world, all []string) {
		before := w.saveArchive("cp2", func() {})
		if _, err := w.rotateKeys(t, true, "cp1"); err != nil {
			t.Fatal(err)
		}
		w.upgradeByKubeadm("cp1")
		renewed := time.Now().AddDate(10, 0, 0).Format(time.RFC3339)
		_ = fakeUpkeep{w.named("cp1")}.do("", func(u *upkept) { u.ca = renewed })
		w.survive(disaster{on: "cp1", from: before, cutAfter: 6 * time.Second}, all)
		if runs := w.stored(); !runs.Encrypts() || runs.Version != "v1.37.1" {
			t.Errorf("kubeadm-config has %+v", runs)
		}
		if rows, err := w.named("cp1").server().Members(t.Context()); err != nil || len(rows) != len(all) {
			t.Errorf("the directory lists %v, %v", rows, err)
		}
		w.eventually(10*time.Minute, "the renewal of the CAs", func() error { return w.hasDone("ca cp3") })
		w.powerOff("cp3")
		w.wipe("cp3")
		w.boot("cp3")
		w.formed(door.ReplaceAfter+5*time.Minute, "cp3")
		if keys := w.keysOf(); keys["cp3"] != keys["cp1"] {
			t.Errorf("a control plane that joined has other keys: %v", keys)
		}
	})
}

// Nothing but kubeadm-config tells of a restore by hand, or by an earlier release.
func TestRewoundConfigurationIsRepaired(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.runs("v1.36.8", "")
		if w.pass(2 * etcdrestore.ReconcileInterval); w.stored().Version != "v1.36.8" {
			t.Error("without an order, the version may be an operator's downgrade in progress")
		}
		w.runs("v1.37.0", "")
		w.order("v1.37.1")
		w.does(allUpgraded)
		w.runs("v1.37.0", "")
		if w.pass(2 * etcdrestore.ReconcileInterval); w.stored().Version != "v1.37.1" {
			t.Errorf("kubeadm-config has %+v", w.stored())
		}
	})
}

// A new server restores a snapshot from before encryption, and control planes that encrypt come
// back. Then it restores one from after, for which its API server lacks even the flag.
func TestRestoreOnNewServer(t *testing.T) {
	inVault(t, 3, false, func(t *testing.T, w *world, all []string) {
		plain := w.saveArchive("cp1", func() {})
		if _, err := w.rotateKeys(t, true, "cp1"); err != nil {
			t.Fatal(err)
		}
		encrypted := w.saveArchive("cp1", func() {})
		w.survive(disaster{on: "cp2", from: plain, newServer: true, cutAfter: 8 * time.Second}, all)
		if err := w.hasDone("rebuild cp2"); err != nil {
			t.Error(err)
		}
		w.writeSecrets()
		w.survive(disaster{on: "cp2", from: encrypted}, all)
		w.writeSecrets()
		if _, err := w.rotateKeys(t, true, "cp3"); err != nil {
			t.Fatal(err)
		}
		w.wantOneKey(t, 3)
	})
}

// An agent that restarts during a restore may reach the API server before its fence has started.
func TestHandOverWaitsForTheDecree(t *testing.T) {
	inVault(t, 1, false, func(t *testing.T, w *world, _ []string) {
		early := *w.named("cp1").agent().restore.Rebuilder
		early.Session = &session.Session{Self: early.Self, Fabric: early.Fabric, Directory: early.Directory, Registration: early.Registration, Fence: &session.Fence{}}
		err := early.HandOver(t.Context(), election.Life{Number: 1})
		if lease, _, _ := early.Directory.Authority.Lease(t.Context()); err == nil || lease.CAHash == "" {
			t.Errorf("%v; the Lease is %+v", err, lease)
		}
	})
}

// writeSecrets has each API server write a Secret, and checks that all can read all.
func (w *world) writeSecrets() {
	w.mu.Lock()
	defer w.mu.Unlock()
	v := &w.book.vault
	v.look(w)
	for name, k := range v.on {
		v.secrets["secret-"+name[2:]] = k.runs.Writes()
	}
	v.look(w)
}

// mishap is one step of a random history.
type mishap struct {
	Kind     string
	On       string
	Steps    int // of a rotation, which for a snapshot runs while it is saved
	From     int // which snapshot
	CutAfter time.Duration
}

var mishaps = rapid.SliceOfN(rapid.Custom(func(t *rapid.T) mishap {
	return mishap{
		Kind:     rapid.Permutation([]string{"rotate", "rotate", "snapshot", "snapshot", "upgrade", "reboot", "restore", "restore own data", "restore on a new server"}).Draw(t, "kinds")[4],
		On:       rapid.SampledFrom([]string{"cp1", "cp2", "cp3"}).Draw(t, "on"),
		Steps:    9 - rapid.IntRange(0, 9).Draw(t, "steps"),
		From:     rapid.IntRange(0, 9).Draw(t, "from"),
		CutAfter: time.Duration(rapid.IntRange(0, 25).Draw(t, "cut")) * time.Second,
	}
}), 8, 12)

// The vault fails the test as soon as a serving API server cannot read a Secret.
func TestNoHistoryLosesASecret(t *testing.T) {
	histories := 100
	if testing.Short() {
		histories = 3
	}
	for seed := range histories {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inVault(t, 3, seed%2 == 0, func(t *testing.T, w *world, all []string) {
				archives := []*archive{w.saveArchive("cp1", func() {})}
				for _, m := range mishaps.Example(seed) {
					t.Logf("%+v with %v", m, w.keysOf())
					d := disaster{on: m.On, from: archives[len(archives)-1-m.From%len(archives)], cutAfter: m.CutAfter}
					switch m.Kind {
					case "rotate":
						w.rotateSteps(m.On, m.Steps)
					case "snapshot":
						archives = append(archives, w.saveArchive(m.On, func() { w.rotateSteps("cp1", m.Steps) }))
					case "upgrade":
						w.upgradeByKubeadm(m.On)
					case "reboot":
						w.powerOff(m.On)
						w.boot(m.On)
						w.formed(5*time.Minute, m.On)
					case "restore own data":
						d.from = nil
						w.survive(d, all)
					default:
						d.newServer = m.Kind != "restore"
						w.survive(d, all)
					}
					if w.writeSecrets(); t.Failed() {
						return
					}
				}
				if _, err := w.rotateKeys(t, true, "cp1"); err != nil {
					t.Fatal(err)
				}
				if w.wantOneKey(t, 3); !w.stored().Encrypts() {
					t.Error("kubeadm-config lacks the encryption flag")
				}
			})
		})
	}
}
