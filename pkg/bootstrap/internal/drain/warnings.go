package drain

import (
	"context"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// DescribeDrain describes the effects and risks of draining a node.
func DescribeDrain(node string, pods []plan.Pod) []string {
	pods = Evictable(pods)
	lines := []string{fmt.Sprintf("Node %s will be cordoned and drained: %d pods will be evicted.", node, len(pods))}
	for _, p := range pods {
		switch {
		case Protected(p):
			lines = append(lines, fmt.Sprintf("Pod %s is protected by %s, and blocks the drain until it is removed.", p, p.ProtectedBy))
		case Loss(p) == "":
		case p.Owner == "":
			lines = append(lines, fmt.Sprintf("DANGER: pod %s has no controller and will be permanently deleted.", p))
		default:
			lines = append(lines, fmt.Sprintf("DANGER: pod %s will lose its emptyDir data (%s).", p, p.EmptyDirs))
		}
	}
	return lines
}

// dryRunTimeout bounds the listing of pods for a dry run, because an operator is waiting.
const dryRunTimeout = 20 * time.Second

// Warnings lists the pods that draining the given nodes would destroy, and those that would block a drain.
func Warnings(ctx context.Context, k PodLister, policy cluster.Drain, nodes []string) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, dryRunTimeout)
	defer cancel()
	var lost, protected []string
	for i, node := range nodes {
		pods, err := k.Pods(ctx, node)
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("Could not check the pods on %s for data that a drain would delete: %s.", session.JoinNames(nodes[i:]), err))
			break
		}
		for _, p := range Evictable(Protect(pods, policy)) {
			if loss := Loss(p); loss != "" {
				lost = append(lost, fmt.Sprintf("%s on %s (%s)", p, node, loss))
			} else if Protected(p) {
				protected = append(protected, fmt.Sprintf("%s on %s (%s)", p, node, p.ProtectedBy))
			}
		}
	}
	if len(lost) > 0 {
		warnings = append(warnings, "WARNING: draining permanently deletes emptyDir data and pods without a controller: "+session.JoinNames(lost)+". Use spec.upkeep.drain to protect these pods.")
	}
	if len(protected) > 0 {
		warnings = append(warnings, "These protected pods block the drain of their node until they are removed: "+session.JoinNames(protected)+".")
	}
	for i, s := range warnings {
		warnings[i] = cluster.Visible(s)
	}
	return warnings
}
