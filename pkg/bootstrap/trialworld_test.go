package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// fakeTrials is a server's trial.json.
type fakeTrials struct {
	f      fakeUpkeep
	own    cluster.Cluster
	trying bool
}

// begin returns the cluster file for this run of the agent, as machine.Open does.
func (t *fakeTrials) begin() cluster.Cluster {
	last := t.f.get().trial
	if !last.Armed {
		return t.own
	}
	last.Armed = false
	next, err := t.Merge(last.Spec.Text)
	if t.trying = err == nil && t.SaveTrial(last) == nil; !t.trying {
		return t.own
	}
	return change.WithHostSettings(t.own, next)
}

func (t fakeTrials) Merge(text string) (cluster.Cluster, error) {
	spec, err := rollout.ParseSpec("spec", text)
	return change.Follow(t.own, spec), err
}

func (t fakeTrials) Trying() bool                   { return t.trying }
func (t fakeTrials) LastTrial() (plan.Trial, error) { return t.f.get().trial, nil }
func (t fakeTrials) SaveTrial(trial plan.Trial) error {
	if t.f.s.diskFull.Load() {
		return syscall.ENOSPC
	}
	return t.f.do(map[bool]string{true: "try"}[trial.Armed], func(u *upkept) { u.trial = trial })
}

// fakeHostTester's dry run knows only refusedInterface, so that other mistakes reach their trial.
type fakeHostTester struct{ s *testServer }

const refusedInterface = "eth99"

func (fakeHostTester) CheckSettings(_ context.Context, next cluster.Spec, _ bool) error {
	if next.Network.Link.Interface == refusedInterface {
		return errors.New("there is no interface " + refusedInterface)
	}
	return nil
}

// StartPod fails with a runc that containerd accepts, which leaves the node Ready.
func (f fakeHostTester) StartPod(ctx context.Context) error {
	if err := session.Sleep(ctx, 11*time.Second); err != nil {
		return err
	}
	if wrongRuncPath.isIn(f.s.agent().Cluster) {
		return errors.New("failed to create shim task")
	}
	return nil
}

func (f fakeHostTester) PullImage(ctx context.Context) error {
	if deadProxy.isIn(f.s.agent().Cluster) {
		return cmp.Or(session.Sleep(ctx, 20*time.Second), errors.New("proxyconnect: i/o timeout"))
	}
	return session.Sleep(ctx, time.Second)
}
