package bootstrap

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// keptCluster is 3+2 at v1.37.0, with its operator's file.
type keptCluster struct {
	*world
	file cluster.Cluster
}

func inUpkeep(t *testing.T, test func(t *testing.T, w *keptCluster)) {
	inUpkeepAt(t, "v1.37.0", test)
}

func inUpkeepAt(t *testing.T, version string, test func(t *testing.T, w *keptCluster)) {
	t.Parallel()
	inWorld(t, 3, 2, func(t *testing.T, w *world) {
		c, err := rollout.ParseSpec("five", strings.NewReplacer("expect: 1, controlPlanes: 1", "expect: 5, controlPlanes: 3", "v1.37.0", version).Replace(growing))
		if err != nil {
			t.Fatal(err)
		}
		w.cluster, w.watchEvery = c, time.Minute
		for _, s := range w.servers {
			s.state, _, _ = election.Settle(nil, election.FromSpec(c.Spec), s.state.Hardware, s.inst)
			s.upkept.version = version
		}
		w.form()
		w.pass(time.Minute)
		w.runs(version, "")
		test(t, &keptCluster{w, c})
	})
}

func (w *keptCluster) save(upkeep cluster.Upkeep) {
	w.t.Helper()
	w.file.Spec.Upkeep = upkeep
	s, err := rollout.SpecOf(0, w.file)
	if err != nil {
		w.t.Fatal(err)
	}
	if r, err := w.server("cp1").Apply(w.t.Context(), true, s.Text, nil); err != nil || r.Is == r.Was {
		w.t.Fatalf("%+v, %v", r, err)
	}
}

func (w *keptCluster) order(version string) {
	w.t.Helper()
	w.file.Spec.Kubernetes.Version, w.file.Programs = version, pinsOf(version)
	w.save(w.file.Spec.Upkeep)
}

func (w *keptCluster) server(name string) *Server           { return w.named(name).agent().server }
func (w *keptCluster) on(name string, change func(*upkept)) { fakeUpkeep{w.named(name)}.do("", change) }

// does waits until exactly this was done, of the kinds that it names.
func (w *keptCluster) does(want string) {
	w.t.Helper()
	w.until(30*time.Minute, want, func() error {
		did := slices.DeleteFunc(slices.Clone(w.did), func(d string) bool { return !strings.Contains(want, strings.Fields(d)[0]+" ") })
		if got := strings.Join(did, ", "); got != want {
			return errors.New(got)
		}
		return nil
	})
}

// says checks what a server says after a while.
func (w *keptCluster) says(after time.Duration, name, want string) {
	w.t.Helper()
	w.pass(after)
	s := w.named(name).agent().session.Board.Read()
	if got := fmt.Sprintf("%s %s: %s%s; cordoned: %t", s.Upkeep.Task, s.Upkeep.State, s.Upkeep.Detail, s.Snapshots.Problem, fakeUpkeep{w.named(name)}.get().cordoned); !strings.Contains(got, want) {
		w.t.Fatalf("%s says %q, expected %q", name, got, want)
	}
}

const (
	planesUpgraded = "upgrade cp1, upgrade cp2, upgrade cp3"
	allUpgraded    = planesUpgraded + ", upgrade w1, upgrade w2"
	atRest         = " : ; cordoned: false"
)

func TestUpgradeBeginsWhenAllIsWell(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.powerOff("cp3")
		w.on("w2", func(u *upkept) { u.noMirror = true })
		for _, name := range []string{"cp1", "cp2", "cp3"} {
			w.on(name, func(u *upkept) { u.noRoom = true })
		}
		w.order("v1.37.1")
		w.says(11*time.Minute, "cp1", "upgrade waiting: cp3 is unreachable; power it on")
		w.boot("cp3")
		w.says(time.Minute, "cp1", "w2 has not downloaded v1.37.1 yet")
		w.says(0, "w2", "upgrade fetching: no mirror has it")
		w.on("w2", func(u *upkept) { u.noMirror = false })
		w.says(time.Minute, "cp1", "a recent etcd snapshot is required: saving an etcd snapshot: the disk is full")
		w.on("cp1", func(u *upkept) { u.noRoom, u.divergent = false, []string{"cp2"} })
		w.says(time.Minute, "cp1", "the etcd data on cp2 differs")
		w.on("cp1", func(u *upkept) { u.divergent = nil })
		w.does("save cp1, save cp1, " + allUpgraded)
		w.says(0, "w2", "cordoned: true")
		w.says(2*time.Minute, "w2", atRest)
	})
}

// kubeadm reads admin.conf once, and fails if that ends while it runs.
func TestUpgradeWaitsForCertificates(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.certify(24*time.Hour, "cp1", "cp2", "cp3", "w1", "w2")
		w.mu.Lock()
		w.seals.on["cp1"].made = time.Now().Add(2 * time.Hour)
		w.mu.Unlock()
		w.named("cp1").skew.Store(int64(time.Hour)) // which holds their renewal up
		w.order("v1.37.1")
		w.says(3*time.Minute, "cp1", "upgrade waiting: waiting for this server's certificates to be renewed")
		w.named("cp1").skew.Store(0)
		w.does(allUpgraded)
	})
}

func TestUpgradeIsInterrupted(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.order("v1.37.1")
		w.does("upgrade cp1")
		w.save(cluster.Upkeep{Paused: true})
		w.says(3*time.Minute, "cp1", atRest)
		w.says(0, "cp2", "upkeep is paused")
		w.save(cluster.Upkeep{})
		w.does("upgrade cp1, upgrade cp2")
		w.powerOff("cp2")
		w.powerOff("w1")
		w.says(11*time.Minute, "cp3", "upgrade waiting: cp2 ")
		w.boot("cp2")
		w.does(planesUpgraded + ", upgrade w2")
		w.boot("w1")
		w.does(planesUpgraded + ", upgrade w2, upgrade w1")
	})
}

// An upgrade that waits for a member of etcd lets it be repaired, and one that may have killed a
// worker tries no other.
func TestServersFailInAnUpgrade(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.order("v1.37.1")
		w.does("upgrade cp1")
		w.on("cp2", func(u *upkept) { u.etcdLost = true })
		w.does("upgrade cp1, rejoin cp2, upgrade cp2, upgrade cp3, upgrade w1")
		w.says(20*time.Second, "w2", "waiting for w1 (upgrade in progress)")
		w.powerOff("w1")
		w.says(11*time.Minute, "w2", "w1 holds the upkeep turn but has been unreachable for 1")
	})
}

func TestUpgradeIsHeld(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.on("cp2", func(u *upkept) { u.bad = "v1.37.1" })
		w.order("v1.37.1")
		w.says(5*time.Minute, "cp2", "rolled-back: the kubelet ends")
		w.says(0, "cp3", "cp2 rolled back an upgrade")
		w.order("v1.37.0")
		w.does("upgrade cp1, upgrade cp2, upgrade cp1")
		w.says(2*time.Minute, "cp2", atRest)
		w.on("cp2", func(u *upkept) { u.bad = "" })
		w.order("v1.37.1")
		w.does("upgrade cp1, upgrade cp2, upgrade cp1, " + allUpgraded)
		w.on("w1", func(u *upkept) { u.version = "v1.37.2" }) // by hand
		w.says(90*time.Second, "w1", atRest)
	})
}

func TestDrainOutlastsTheWindow(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.on("w1", func(*upkept) { w.graves.pods = map[string][]plan.Pod{"w1": {{Namespace: "shop", Name: "held"}}} })
		w.file.Spec.Upkeep.Window = []cluster.Window{{From: "00:00", To: "00:10"}} // virtual time begins at midnight
		w.order("v1.37.1")
		w.says(6*time.Minute, "w1", "shop/held: the disruption budget web needs 2 healthy pods and has 2 currently; cordoned: true")
		w.powerOff("w2")
		w.says(30*time.Second, "w1", "skipped after 10m0s; cordoned: true") // it may only be slow
		w.says(45*time.Second, "w1", "skipped after 10m0s; cordoned: false")
		w.boot("w2")
		w.says(time.Minute, "w1", "cordoned: true")
		w.says(3*time.Minute, "w1", "the maintenance window opens at 2000-01-02 00:00 UTC; cordoned: false")
		w.does(planesUpgraded)
	})
}

// A worker joins with the version of the oldest API server, whatever its user-data says.
func TestJoinDuringAnUpgrade(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		join := func(name string) {
			w.on("cp1", func(*upkept) { w.add(name, len(w.servers)) })
			w.named(name).joinCA = w.named("cp1").caHash()
			w.boot(name)
		}
		w.order("v1.37.1")
		w.does("upgrade cp1, upgrade cp2")
		join("w3")
		w.does(allUpgraded + ", upgrade w3")
		join("w4")
		w.says(3*time.Minute, "w4", atRest)
		w.does(allUpgraded + ", upgrade w3, install w4")
	})
}

func TestAgentBeforeJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newGrowing(t)
		defer w.shutdown()
		(&keptCluster{w, w.cluster}).save(cluster.Upkeep{Paused: true})
		w.mu.Lock()
		w.shelf.pinned, w.shelf.running["cp1"] = "new", "new"
		w.add("w1", 1)
		w.mu.Unlock()
		w.pass(time.Minute)
		w.named("w1").joinCA = w.named("cp1").caHash()
		w.boot("w1")
		w.formed(3*time.Minute, "w1")
		if a := w.named("w1").agent().session.Board.Read().Agent; a.SHA256 != "new" {
			t.Errorf("it joined with %+v", a)
		}
	})
}

func TestReboots(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		for _, name := range []string{"cp2", "w1", "w2"} {
			w.on(name, func(u *upkept) { u.needsReboot = true }) // and again at each boot
		}
		w.says(time.Minute, "cp2", atRest)
		w.save(cluster.Upkeep{Reboots: cluster.RebootsRequired, Window: []cluster.Window{{From: "00:05", To: "01:00"}}})
		w.does("reboot cp2")
		w.says(0, "cp2", "rebooting because of a kernel; cordoned: true")
		w.powerOff("cp2")
		w.boot("cp2")
		w.does("reboot cp2, reboot w1")
		w.powerOff("w1")
		w.says(11*time.Minute, "w2", "reboot waiting: w1 ")
		w.boot("w1")
		w.does("reboot cp2, reboot w1, reboot w2")
		w.says(time.Minute, "w1", atRest)
	})
}

// Different tasks have no order among each other, so servers claim the turn at the same moment.
func TestTasksTakeTurns(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.on("w1", func(u *upkept) { u.needsReboot = true })
		w.save(cluster.Upkeep{Reboots: cluster.RebootsRequired, Window: []cluster.Window{{From: "00:05", To: "01:00"}}})
		if _, err := w.server("cp2").RenewCAs(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		w.does("ca cp1, ca cp2, ca cp3")
		w.does("reboot w1")
	})
}

func TestSnapshots(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.on("cp1", func(u *upkept) { u.leads = true })
		w.save(cluster.Upkeep{Snapshots: cluster.Snapshots{Every: 2 * time.Minute}})
		const first = "save cp2, copy w1, copy cp1, test cp2"
		w.does(first)
		w.on("w1", func(u *upkept) { u.noRoom = true })
		const second = first + ", save cp2, copy cp1, copy cp3"
		w.does(second)
		w.powerOff("cp2")
		w.powerOff("w2")
		w.does(second + ", save cp3, copy cp1")
		w.says(time.Second, "cp3", "to enough servers (1 more needed; will retry): w1: the disk is full")
		w.boot("w2")
		w.says(time.Minute, "cp3", atRest)
		all, silent := w.server("w1").ListSnapshots(t.Context())
		if got := fmt.Sprint(len(all), all[0].Servers, silent); got != "2 [cp1 cp3 w2] [cp2]" {
			t.Error(got)
		}
		_, err := w.server("w2").Snapshots(t.Context(), agent.Caller{Inst: w.named("w1").inst}, agent.SnapshotsRequest{Copy: &member.Snapshot{}})
		if !errors.Is(err, agent.ErrRefused) {
			t.Errorf("a worker offers a snapshot: %v", err)
		}
	})
}

func TestEtcdJoinsAnew(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.on("cp2", func(u *upkept) { u.etcdLost = true })
		w.does("hold cp2, rejoin cp2")
		if CheckKubelet(Traces{EtcdLost: true}) == nil || CheckKubelet(Traces{}) != nil {
			t.Error("the kubelet must stay down without etcd's data, and only then")
		}
	})
}

func TestWorkersGetNoKeyForS3(t *testing.T) {
	whole := member.Spec{Text: growing + "  upkeep: {snapshots: {recipients: [age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p], s3: {endpoint: 'https://s3.example.net', bucket: b12, accessKeyID: a, secretAccessKey: sesame}}}\n"}
	if less, _, err := rollout.RedactForWorker(whole); err != nil || strings.Contains(less.Text, "sesame") {
		t.Errorf("%v\n%s", err, less.Text)
	}
}
