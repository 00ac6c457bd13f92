package drain

import (
	"context"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// DescribeDrain says what a drain does and what it risks.
func DescribeDrain(node string, pods []plan.Pod) []string {
	pods = Evictable(pods)
	told := []string{fmt.Sprintf("Its node %s is cordoned and drained: %d pods move to other nodes.", node, len(pods))}
	for _, p := range pods {
		switch {
		case Protected(p):
			told = append(told, fmt.Sprintf("The pod %s is protected by %s, and blocks the drain until it is gone.", p, p.ProtectedBy))
		case Loss(p) == "":
		case p.Owner == "":
			told = append(told, fmt.Sprintf("DANGER: no controller restarts the pod %s: it is permanently deleted.", p))
		default:
			told = append(told, fmt.Sprintf("DANGER: the pod %s loses its emptyDir data (%s).", p, p.EmptyDirs))
		}
	}
	return told
}

// drainOutlookTime bounds the listing of pods for a dry run, because an operator is waiting.
const drainOutlookTime = 20 * time.Second

// Warnings names the pods that the drains of some nodes would destroy, or be blocked by.
func Warnings(ctx context.Context, k PodLister, policy cluster.Drain, nodes []string) (sentences []string) {
	ctx, cancel := context.WithTimeout(ctx, drainOutlookTime)
	defer cancel()
	var lost, protected []string
	for i, node := range nodes {
		pods, err := k.Pods(ctx, node)
		if err != nil {
			sentences = append(sentences, fmt.Sprintf("The pods on %s were not checked for data that a drain deletes: %s.", session.JoinNames(nodes[i:]), err))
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
		sentences = append(sentences, "WARNING: drains permanently delete emptyDir data and pods without a controller: "+session.JoinNames(lost)+". spec.upkeep.drain can protect such pods.")
	}
	if len(protected) > 0 {
		sentences = append(sentences, "These protected pods block the drain of their node until they are gone: "+session.JoinNames(protected)+".")
	}
	for i, s := range sentences {
		sentences[i] = cluster.Visible(s)
	}
	return sentences
}
