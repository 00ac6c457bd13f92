package bootstrap

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// fakeReconfigurer takes a minute, and fails with an API server flag named "broken".
type fakeReconfigurer struct{ f fakeUpkeep }

func (r fakeReconfigurer) revision() int { return r.f.s.agent().Cluster.ConfigurationRevision }

func (r fakeReconfigurer) desired() cluster.Kubernetes {
	a := r.f.s.agent()
	if !a.session.IsControlPlane() {
		return cluster.Kubernetes{Kubelet: a.Cluster.Spec.Kubernetes.Kubelet}
	}
	return a.Cluster.Spec.Kubernetes.Components()
}

func (r fakeReconfigurer) enter(what string, stage plan.ReconfigurationStage) error {
	revision := r.revision()
	return r.f.do(what, func(u *upkept) {
		if u.configuration = (plan.Reconfiguration{Revision: revision, Stage: stage}); stage == plan.ReconfigureDone {
			r.publish(revision)
		}
	})
}

func (r fakeReconfigurer) Preview(context.Context, plan.Node, cluster.Kubernetes, cluster.Kubernetes) (reply agent.DriftReply, _ error) {
	if r.f.get().configured.Kubelet["byHand"] != nil {
		reply.Drift = []agent.Drift{{Object: "/config.yaml", Diff: []string{"- byHand: 1\x1b"}}}
	}
	return reply, nil
}

func (r fakeReconfigurer) State() (plan.Reconfiguration, error) { return r.f.get().configuration, nil }

func (r fakeReconfigurer) Published(context.Context) (revision int, err error) {
	err = r.f.do("", func(*upkept) { revision = r.f.s.world.named("cp1").upkept.published })
	return revision, err
}

func (r fakeReconfigurer) Plan(context.Context, plan.Node) (plan.Disruption, error) {
	return plan.Disruption{Changes: !reflect.DeepEqual(r.f.get().configured, r.desired())}, nil
}

func (r fakeReconfigurer) Skip(context.Context, plan.Node) error {
	return r.enter("", plan.ReconfigureDone)
}

func (r fakeReconfigurer) Start(context.Context, plan.Node) error {
	desired := r.desired()
	_ = r.f.do("", func(u *upkept) { u.configuring = desired })
	return r.enter("configure", plan.ReconfigureApplying)
}

// Continue finishes the revision that Start recorded, even if the spec has changed since.
func (r fakeReconfigurer) Continue(ctx context.Context, _ plan.Node) error {
	if err := session.Sleep(ctx, time.Minute); err != nil {
		return err
	}
	return r.f.do("", func(u *upkept) {
		if args := u.configuring.APIServer.ExtraArgs; len(args) > 0 && args[0].Name == "broken" {
			u.configuration.Stage = plan.ReconfigureRolledBack
			return
		}
		u.configured, u.configuration.Stage = u.configuring, plan.ReconfigureDone
		r.publish(u.configuration.Revision)
	})
}

func (r fakeReconfigurer) Republish(ctx context.Context, _ plan.Node) error {
	if err := r.f.s.Healthy(ctx); err != nil {
		return err
	}
	return r.f.do("", func(u *upkept) {
		if u.configuration.Stage == plan.ReconfigureDone {
			r.publish(max(u.configuration.Revision, r.f.s.world.named("cp1").upkept.published))
		}
	})
}

// publish writes kubeadm's ConfigMaps, which only a control plane can do. The world is locked.
func (r fakeReconfigurer) publish(revision int) {
	if r.f.s.name[0] == 'c' {
		r.f.s.world.named("cp1").upkept.published = revision
	}
}

func (r fakeReconfigurer) JoinUpgrade(context.Context, plan.Node, string) error {
	return r.enter("combine", plan.ReconfigureUpgrading)
}
func (fakeReconfigurer) CheckUpgrade(context.Context, plan.Node, string) error { return nil }
func (r fakeReconfigurer) LeaveUpgrade(context.Context) error {
	return r.f.do("separate", func(*upkept) {})
}

func (w *keptCluster) setAPIServerFlag(name string) {
	w.file.Spec.Kubernetes.APIServer.ExtraArgs = []cluster.ExtraArg{{Name: name, Value: "1"}}
}

const planesConfigured = "configure cp1, configure cp2, configure cp3"

func TestBrokenConfigurationStopsAtFirstControlPlane(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.setAPIServerFlag("broken")
		w.file.Spec.Kubernetes.Kubelet = map[string]any{"maxPods": 200}
		w.save(cluster.Upkeep{Paused: true})
		w.says(2*time.Minute, "cp1", "reconfiguration waiting: upkeep is paused")
		w.save(cluster.Upkeep{})
		w.says(3*time.Minute, "w1", "cp1 rolled back a configuration change")
		w.save(cluster.Upkeep{MaxUnavailable: "1"}) // restarts the agents, and is no reason to try again
		w.says(3*time.Minute, "cp1", "reconfiguration rolled-back")
		w.setAPIServerFlag("v")
		w.save(cluster.Upkeep{})
		w.does("configure cp1, " + planesConfigured + ", configure w1, configure w2")
		w.says(2*time.Minute, "w2", atRest)

		w.on("cp1", func(u *upkept) { u.published = 0 }) // a restore
		if w.pass(time.Minute); (fakeUpkeep{w.named("cp1")}).get().published != 4 {
			t.Error("kubeadm's ConfigMaps were not repaired")
		}
	})
}

func TestCorrectedConfigurationRetriesUpgrade(t *testing.T) {
	inUpkeep(t, func(_ *testing.T, w *keptCluster) {
		w.on("cp1", func(u *upkept) { u.bad = "v1.37.1" })
		w.setAPIServerFlag("broken")
		w.order("v1.37.1")
		w.does("combine cp1, upgrade cp1, separate cp1")
		w.says(2*time.Minute, "cp1", "upgrade rolled-back")
		w.on("cp1", func(u *upkept) { u.bad = "" })
		w.setAPIServerFlag("v")
		w.save(cluster.Upkeep{})
		w.does("upgrade cp1, " + allUpgraded + ", " + planesConfigured)
	})
}

func TestDriftIsOverwrittenOnlyOnRequest(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		for _, name := range []string{"cp2", "w2"} {
			w.on(name, func(u *upkept) { u.configured.Kubelet = map[string]any{"byHand": 1} })
		}
		w.save(cluster.Upkeep{MaxUnavailable: "1"})
		w.says(3*time.Minute, "cp2", atRest)
		spec, err := rollout.SpecOf(0, w.file)
		if err != nil {
			t.Fatal(err)
		}
		r, err := w.server("cp1").Apply(t.Context(), false, spec.Text, nil)
		if text := strings.Join(r.Next, "\n"); r.Is != r.Was || !strings.Contains(text, "/config.yaml on cp2, w2\n    - byHand: 1") || strings.Contains(text, "\x1b") {
			t.Fatalf("%+v, %v", r, err)
		}
		w.file.ConfigurationRevision = 1
		w.save(w.file.Spec.Upkeep)
		w.does("configure cp2, configure w2")
	})
}
