package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// runcState is a server's runc.
type runcState struct {
	version, rolledBack string
	noMirror            bool
}

type fakeRuntime struct{ fakeUpkeep }

func (f fakeRuntime) Installed(context.Context) []member.Component {
	return []member.Component{{Name: "runc", Version: cmp.Or(f.get().runc.version, "v1.5.3")}}
}

func (f fakeRuntime) Plan(ctx context.Context) (todo member.RuntimePlan, _ error) {
	for _, pin := range f.s.agent().session.Cluster.Runtime {
		if pin.Version != f.Installed(ctx)[0].Version {
			todo.Target = pin.Version
		}
		if pin.Version == f.get().runc.rolledBack {
			todo.Failure = "new pods fail to start"
		}
	}
	return todo, nil
}

func (f fakeRuntime) Fetch(ctx context.Context) error {
	if f.get().runc.noMirror {
		return cmp.Or(session.Sleep(ctx, 30*time.Second), errors.New("no mirror has it"))
	}
	return nil
}

func (f fakeRuntime) Upgrade(ctx context.Context, _ func(string)) error {
	todo, _ := f.Plan(ctx)
	if err := session.Sleep(ctx, 20*time.Second); err != nil {
		return err
	}
	if todo.Target == f.get().bad {
		return f.do("", func(u *upkept) { u.runc.rolledBack = todo.Target })
	}
	return f.do("runc", func(u *upkept) { u.runc.version = todo.Target })
}

// pinRunc applies a lock file with a version of runc, or no lock file.
func (w *keptCluster) pinRunc(version string) Revision {
	w.t.Helper()
	file := w.file
	if version != "" {
		file.Runtime = []cluster.Pin{{Name: "runc", Version: version, URLs: []string{"http://mirror.example/runc"}, AMD64: cluster.Digest{SHA256: strings.Repeat("a", 64), Size: 1}}}
	}
	s, err := rollout.SpecOf(0, file)
	r, applyErr := w.server("cp1").Apply(w.t.Context(), true, s.Text, nil)
	if err = errors.Join(err, applyErr); err != nil {
		w.t.Fatal(err)
	}
	return r
}

func TestRuntimeRollbackHaltsUntilTheFormerLockIsApplied(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		if r := w.pinRunc("v1.5.3"); r.Is != r.Was {
			t.Fatalf("an unchanged lock file is a change: %+v", r)
		}
		w.on("cp3", func(u *upkept) { u.bad = "v1.5.4" })
		if next := strings.Join(w.pinRunc("v1.5.4").Next, "\n"); !strings.Contains(next, "This changes runc from v1.5.3 to v1.5.4 on cp1, cp2") {
			t.Errorf("apply says %q", next)
		}
		w.says(5*time.Minute, "cp3", "runtime-upgrade rolled-back: v1.5.4 was rolled back: new pods fail to start")
		w.says(0, "w1", "runtime-upgrade waiting: cp3 rolled back")
		if r := w.pinRunc(""); r.Is != r.Was {
			t.Fatalf("a missing lock file is a change: %+v", r)
		}
		w.pinRunc("v1.5.3")
		w.does("runc cp1, runc cp2, runc cp1, runc cp2")
		w.says(0, "cp3", atRest)
	})
}

func TestFailedRuntimeDownloadBlocksNothing(t *testing.T) {
	inUpkeep(t, func(_ *testing.T, w *keptCluster) {
		w.on("w1", func(u *upkept) { u.runc.noMirror = true })
		w.pinRunc("v1.5.4")
		const others = "runc cp1, runc cp2, runc cp3, runc w2"
		w.does(others)
		w.order("v1.37.1")
		w.does(allUpgraded)
		w.says(2*time.Minute, "w1", "runtime-upgrade waiting: cannot install v1.5.4 yet: no mirror has it")
		w.on("w1", func(u *upkept) { u.runc.noMirror = false })
		w.does(others + ", runc w1")
	})
}
