package drain

import (
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// staysOnNode reports whether a pod belongs to the node itself.
func staysOnNode(p plan.Pod) bool { return p.Static || p.Owner == "DaemonSet" }

// Evictable returns the pods that a drain waits for.
func Evictable(pods []plan.Pod) []plan.Pod {
	return slices.DeleteFunc(slices.Clone(pods), func(p plan.Pod) bool { return staysOnNode(p) || p.Ended })
}

// Protect returns the pods with the protection of the cluster file applied. A pod's own
// annotation takes precedence.
func Protect(pods []plan.Pod, policy cluster.Drain) []plan.Pod {
	pods = slices.Clone(pods)
	for i, p := range pods {
		switch {
		case p.SafeToEvict || p.ProtectedBy != "":
		case p.EmptyDirs != "" && policy.EmptyDir == cluster.DrainProtect:
			pods[i].ProtectedBy = "spec.upkeep.drain.emptyDir"
		case p.Owner == "" && policy.Unmanaged == cluster.DrainProtect:
			pods[i].ProtectedBy = "spec.upkeep.drain.unmanaged"
		}
	}
	return pods
}

// Protected reports whether a pod blocks a drain although Kubernetes might allow its eviction.
func Protected(p plan.Pod) bool { return p.ProtectedBy != "" && !p.Terminating }

// Loss describes what evicting a pod destroys. It is empty if nothing is lost.
func Loss(p plan.Pod) string {
	var lost []string
	if p.SafeToEvict || p.Terminating || Protected(p) {
		return ""
	}
	if p.Owner == "" {
		lost = append(lost, "no controller")
	}
	if p.EmptyDirs != "" {
		lost = append(lost, "emptyDir "+p.EmptyDirs)
	}
	return strings.Join(lost, "; ")
}

const terminating = "terminating"

// detail explains why a pod is not evicted: it is protected or already terminating. It is empty for all
// other pods.
func detail(p plan.Pod) string {
	if Protected(p) {
		return "protected by " + p.ProtectedBy + " (delete the pod, or annotate it with " + plan.AnnotationSafeToEvict + "=true)"
	}
	if !p.Terminating {
		return ""
	}
	text := terminating
	if !p.Deleted.IsZero() {
		text += " since " + p.Deleted.UTC().Format(time.DateTime) + " UTC"
	}
	if p.Finalizers != "" {
		text += " (finalizers: " + p.Finalizers + ")"
	}
	return text
}
