package drain

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/plan"
)

// Pods of the node itself stay, and those that lose something or block the drain are named.
func TestDrainTold(t *testing.T) {
	pods := []plan.Pod{
		{Namespace: "kube-system", Name: "etcd-cp2", Owner: "Node", Static: true},
		{Namespace: "kube-system", Name: "kube-proxy-x", Owner: "DaemonSet"},
		{Namespace: "default", Name: "done", Ended: true},
		{Namespace: "default", Name: "web", Owner: "ReplicaSet", Terminating: true},
		{Namespace: "default", Name: "bare"},
		{Namespace: "default", Name: "cache", Owner: "ReplicaSet", EmptyDirs: "data, tmp"},
		{Namespace: "default", Name: "scratch", EmptyDirs: "tmp", SafeToEvict: true},
		{Namespace: "default", Name: "db", Owner: "StatefulSet", EmptyDirs: "data", ProtectedBy: "spec.upkeep.drain.emptyDir"},
	}
	want := []string{
		"Its node cp2 is cordoned and drained: 5 pods move to other nodes.",
		"DANGER: no controller restarts the pod default/bare: it is permanently deleted.",
		"DANGER: the pod default/cache loses its emptyDir data (data, tmp).",
		"The pod default/db is protected by spec.upkeep.drain.emptyDir, and blocks the drain until it is gone.",
	}
	if diff := cmp.Diff(want, DescribeDrain("cp2", pods)); diff != "" {
		t.Errorf("what is said (-want +got)\n%s", diff)
	}
}
