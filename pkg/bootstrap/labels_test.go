package bootstrap

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/plan"
)

// Mark notes what a node was given by the cluster file that this server runs by.
func (s *testServer) Mark(ctx context.Context, n plan.Node, controlPlane bool) error {
	if err := s.Healthy(ctx); err != nil && controlPlane {
		return err
	}
	marks := plan.MarksOf(s.agent().Cluster.Spec, n, controlPlane)
	node := s.world.named(n.Name)
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	node.marks = append(node.marks, marks)
	return nil
}

func (s *testServer) MarkWorkers(ctx context.Context, _ func(error)) { <-ctx.Done() }

func (w *world) marksOf(name string) []plan.Marks {
	s := w.named(name)
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(s.marks)
}

// TestWorkloadsOnControlPlanes: an apply takes kubeadm's marks off a control plane that
// runs, and another one puts them back.
func TestWorkloadsOnControlPlanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newGrowing(t)
		defer w.shutdown()
		if r, err := w.apply("cp1", true, nil, "controlPlanes: 1", "controlPlanes: 1, workloads: all"); err != nil || r.Is != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		w.pass(time.Minute)
		if r, err := w.apply("cp1", true, nil); err != nil || r.Is != 2 {
			t.Fatalf("%+v, %v", r, err)
		}
		w.pass(time.Minute)
		usual := plan.KubeadmMarks(true)
		if diff := cmp.Diff([]plan.Marks{usual, {}, usual}, w.marksOf("cp1")); diff != "" {
			t.Errorf("cp1 was given (-want +got):\n%s", diff)
		}
	})
}
