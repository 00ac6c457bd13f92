package bootstrap

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

func TestUnpreparedServerIsNotElected(t *testing.T) {
	inWorld(t, 3, 2, func(t *testing.T, w *world) {
		w.named("cp1").prepareError = errors.New("kernel modules are not loaded")
		w.boot("cp1")
		w.pass(2 * time.Second)
		for _, name := range []string{"cp2", "cp3", "w1", "w2"} {
			w.boot(name)
		}
		w.pass(time.Minute) // an unfit leader would abdicate only after two minutes
		synctest.Wait()
		if d := w.status("cp2").Decree; d.State != "sealed" || d.Epoch != 0 || d.LeaderName == "cp1" {
			t.Errorf("decree %+v, want a sealed first epoch that another server leads", d)
		}
	})
}

type closedPorts struct{ error }

func (c closedPorts) BlocksPeers() string { return c.Error() }

func TestRollCallNamesTheHostFirewall(t *testing.T) {
	inWorld(t, 3, 2, func(t *testing.T, w *world) {
		w.named("w1").prepareError = closedPorts{errors.New("ufw is active")}
		w.boot("w1")
		w.pass(2 * time.Second)
		w.says("w1", member.RollCall, "no leader yet: ufw is active; ")
	})
}

func installsFor(d time.Duration) func(context.Context, func(member.Preparation)) error {
	return func(ctx context.Context, report func(member.Preparation)) error {
		report(member.Preparation{Step: "installing util-linux"})
		return session.Sleep(ctx, d)
	}
}

func TestServerThatInstallsPackagesIsNotElected(t *testing.T) {
	inWorld(t, 3, 0, func(t *testing.T, w *world) {
		w.named("cp1").prepare = installsFor(time.Hour)
		w.boot("cp1")
		w.pass(2 * time.Second)
		w.boot("cp2", "cp3")
		w.pass(time.Minute)
		if d := w.status("cp2").Decree; d.State != "sealed" || d.Epoch != 0 || d.LeaderName == "cp1" {
			t.Errorf("decree %+v, want a sealed first epoch that another server leads", d)
		}
	})
}

func TestClusterFormsAfterAllServersInstallPackages(t *testing.T) {
	inWorld(t, 3, 0, func(t *testing.T, w *world) {
		all := []string{"cp1", "cp2", "cp3"}
		for _, name := range all {
			w.named(name).prepare = installsFor(5 * time.Minute)
		}
		w.boot(all...)
		w.formed(8*time.Minute, all...)
	})
}

func TestPreparationErrorEndsWithItsStep(t *testing.T) {
	inWorld(t, 3, 0, func(t *testing.T, w *world) {
		var repaired atomic.Bool
		w.named("cp1").prepare = func(ctx context.Context, report func(member.Preparation)) error {
			report(member.Preparation{Step: "space"})
			report(member.Preparation{Step: "host firewall"})
			if err := session.Sleep(ctx, 10*time.Second); err != nil || !repaired.Load() {
				return closedPorts{errors.New("ufw is active")}
			}
			report(member.Preparation{Step: "artefacts"})
			return session.Sleep(ctx, time.Hour)
		}
		w.boot("cp1")
		w.pass(15 * time.Second) // the second attempt is in the step that failed
		if s := w.status("cp1"); s.Problem != "ufw is active" {
			t.Errorf("before the repair, the problem is %q", s.Problem)
		}
		repaired.Store(true)
		w.pass(time.Minute)
		if s := w.status("cp1"); strings.Contains(s.Problem+s.Waiting, "ufw") {
			t.Errorf("after the repair: problem %q, waiting for %q", s.Problem, s.Waiting)
		}
	})
}
