package drain

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/plan"
)

// Pods that belong to the node are not counted, and those that lose data or block the drain are listed.
func TestDescribeDrain(t *testing.T) {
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
		"Node cp2 will be cordoned and drained: 5 pods will be evicted.",
		"DANGER: pod default/bare has no controller and will be permanently deleted.",
		"DANGER: pod default/cache will lose its emptyDir data (data, tmp).",
		"Pod default/db is protected by spec.upkeep.drain.emptyDir, and blocks the drain until it is removed.",
	}
	if diff := cmp.Diff(want, DescribeDrain("cp2", pods)); diff != "" {
		t.Errorf("DescribeDrain (-want +got)\n%s", diff)
	}
}
