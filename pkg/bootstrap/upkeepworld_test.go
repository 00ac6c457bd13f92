package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// upkept is what upkeep finds and leaves on a server.
type upkept struct {
	turn             Turn
	version          string // "": v1.37.0
	last             plan.UpgradeState
	bad              string // a version that does not run here
	noMirror, noRoom bool
	diskPressure     bool
	runc             runcState
	boots            int
	needsReboot      bool
	cordoned         bool
	ca               string // the certificates: when they end
	leads, etcdLost  bool
	differs          string
	vote             election.RestoreState
	members          []member.Record
	divergent        []string
	snapshots        []member.Snapshot
	configuration    plan.Reconfiguration
	configured       cluster.Kubernetes
	configuring      cluster.Kubernetes // as of the start of the latest reconfiguration
	published        int                // on cp1, for the cluster
	large            *largeDatabase
	trial            plan.Trial
}

// fakeUpkeep is the hands of upkeep. What they do is in world.did.
type fakeUpkeep struct{ s *testServer }

func (s *testServer) upkeep() Upkeep {
	f := fakeUpkeep{s}
	return Upkeep{Runtime: fakeRuntime{f}, Turns: f, Programs: f, Upgrades: f, System: f, CAs: f, Etcd: f, Snapshots: sizedSnapshots{fakeSnapshots{f}}, Restorer: fakeRestore{f}, Disk: f, Reconfigurer: fakeReconfigurer{f}, Publisher: fakeReconfigurer{f}, Defragmenter: &s.database}
}

func (f fakeUpkeep) get() upkept {
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	return f.s.upkept
}

func (f fakeUpkeep) do(what string, change func(*upkept)) error {
	w := f.s.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if change(&f.s.upkept); what != "" {
		w.did = append(w.did, what+" "+f.s.name)
	}
	return nil
}

func (f fakeUpkeep) Load() (Turn, error) { return f.get().turn, nil }
func (f fakeUpkeep) Save(t Turn) error {
	return f.do("", func(u *upkept) {
		if t.Begun {
			f.s.world.begins(f.s, t.Task)
		} else {
			delete(f.s.world.turns.atWork, f.s.name)
		}
		u.turn = t
	})
}

func (f fakeUpkeep) Fetch(context.Context, plan.Upgrade) error {
	if f.get().noMirror {
		return errors.New("no mirror has it")
	}
	return nil
}
func (f fakeUpkeep) Take(_ context.Context, to plan.Upgrade) error {
	return f.do("install", func(u *upkept) { u.version = to.Version })
}
func (f fakeUpkeep) Versions(context.Context) (kubelet, apiServer string, err error) {
	if kubelet = cmp.Or(f.get().version, "v1.37.0"); f.s.name[0] == 'c' {
		apiServer = kubelet
	}
	return kubelet, apiServer, nil
}
func (f fakeUpkeep) Edits(context.Context) ([]string, error) {
	return []string{"etcd.yaml --log-level"}, nil
}
func (f fakeUpkeep) Last() (plan.UpgradeState, error) { return f.get().last, nil }
func (f fakeUpkeep) Forget() error                    { return f.do("", func(u *upkept) { u.last = plan.UpgradeState{} }) }
func (f fakeUpkeep) Begin(_ context.Context, to string) error {
	return f.do("upgrade", func(u *upkept) { u.last = plan.UpgradeState{To: to, Stage: plan.UpgradeKubeadm} })
}
func (f fakeUpkeep) GoOn(ctx context.Context, _ plan.Node) error {
	if err := session.Sleep(ctx, time.Minute); err != nil {
		return err
	}
	lost := false
	if f.do("", func(*upkept) { lost = f.s.world.named("cp2").upkept.etcdLost }); lost {
		return errors.New("the etcd member on cp2 is unhealthy or not a voting member")
	}
	if u := f.get(); u.bad == u.last.To {
		return f.do("", func(u *upkept) { u.last.Stage, u.last.Why = plan.UpgradeReturned, "the kubelet ends" })
	}
	return f.do("", func(u *upkept) {
		if u.last.Stage, u.version = plan.UpgradeDone, u.last.To; f.s.name[0] == 'c' {
			f.s.world.recordVersion(u.version)
		}
	})
}

func (f fakeUpkeep) Boot() string { return fmt.Sprint(f.get().boots) }
func (f fakeUpkeep) RebootReason() string {
	return map[bool]string{true: "of a kernel"}[f.get().needsReboot]
}

// Reboot leaves it to the test to take the power.
func (f fakeUpkeep) Reboot(context.Context) error {
	return f.do("reboot", func(u *upkept) { u.boots++ })
}

func (f fakeUpkeep) End() time.Time {
	end, _ := time.Parse(time.RFC3339, f.get().ca)
	return end
}
func (f fakeUpkeep) Issue(now time.Time) ([]byte, time.Time, error) {
	until := now.AddDate(10, 0, 0)
	return []byte(until.Format(time.RFC3339)), until, nil
}
func (f fakeUpkeep) Newer(certificates []byte) bool {
	end, _ := time.Parse(time.RFC3339, string(certificates))
	return end.After(f.End())
}
func (f fakeUpkeep) Install(_ context.Context, certificates []byte, _ bool) error {
	return f.do("ca", func(u *upkept) { u.ca = string(certificates) })
}

func (f fakeUpkeep) Leads(context.Context) bool { return f.get().leads }
func (f fakeUpkeep) Lost() bool                 { return f.get().etcdLost }
func (f fakeUpkeep) Hold() error                { return f.do("hold", func(*upkept) {}) }
func (f fakeUpkeep) Rejoin(context.Context, plan.Node, netip.Addr) error {
	return errors.Join(f.s.mayJoin(), f.do("rejoin", func(u *upkept) { u.etcdLost = false }))
}

type fakeSnapshots struct{ fakeUpkeep }

func (f fakeSnapshots) List() []member.Snapshot              { return slices.Clone(f.get().snapshots) }
func (f fakeSnapshots) Upload(context.Context, string) error { return nil }
func (f fakeSnapshots) Save(_ context.Context, by string, restored time.Time) (member.Snapshot, error) {
	one := member.Snapshot{Time: f.s.now(), By: by, SHA256: by + time.Now().String(), Restored: restored, Divergent: f.get().divergent}
	return one, f.add("save", one)
}
func (f fakeSnapshots) Fetch(_ context.Context, _ agent.Peer, one member.Snapshot) error {
	return f.add("copy", one)
}
func (f fakeSnapshots) add(what string, one member.Snapshot) error {
	if f.get().noRoom {
		return errors.New("the disk is full")
	}
	return f.do(what, func(u *upkept) { u.snapshots = []member.Snapshot{one} })
}
func (f fakeSnapshots) TestRestore(_ context.Context, one member.Snapshot) error {
	one.Restored = time.Now()
	return f.add("test", one)
}

func (s *testServer) Report(context.Context, string, member.Task, string, bool) error { return nil }
func (s *testServer) CordonForUpkeep(_ context.Context, node string, cordon bool) error {
	return fakeUpkeep{s}.do("", func(*upkept) { s.world.named(node).upkept.cordoned = cordon })
}

func (c fakeCalls) Upkeep(ctx context.Context, p agent.Peer, r agent.UpkeepRequest) (agent.UpkeepReply, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.UpkeepReply, error) {
		if r.Step == agent.UpkeepTurn && c.w.turns.oldPlanes.Load() {
			return agent.UpkeepReply{}, agent.ErrRefused
		}
		return s.Upkeep(ctx, from, r)
	})
}
func (c fakeCalls) Snapshots(ctx context.Context, p agent.Peer, r agent.SnapshotsRequest) ([]member.Snapshot, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) ([]member.Snapshot, error) { return s.Snapshots(ctx, from, r) })
}

var versionLine = regexp.MustCompile(`(?m)^kubernetesVersion: .*\n`)

// recordVersion changes only the version in kubeadm-config, as kubeadm upgrade does. The world is locked.
func (w *world) recordVersion(version string) {
	was := w.book.configMaps[session.KubeadmConfigMap]
	text := "kubernetesVersion: " + version + "\n" + versionLine.ReplaceAllString(was.data[session.KubeadmConfigKey], "")
	w.book.configMaps[session.KubeadmConfigMap] = versioned{map[string]string{session.KubeadmConfigKey: text}, was.version + 1}
}
