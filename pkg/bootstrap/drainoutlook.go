package bootstrap

import (
	"context"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// drainOutlookTime bounds the listing of pods for a dry run, because an operator is waiting.
const drainOutlookTime = 20 * time.Second

// drainedBy returns the nodes that are drained as a result of a new revision.
func drainedBy(was, is cluster.Spec, upgrade bool, rows []member.Member) (nodes []string) {
	if len(rows) < 2 {
		return nil
	}
	reboots := is.Upkeep.Reboots == cluster.RebootsRequired && was.Upkeep.Reboots != cluster.RebootsRequired
	if reboots || upgrade && is.Servers.Workloads == cluster.WorkloadsAll {
		nodes = memberNames(rows, member.ControlPlane)
	} else {
		nodes = memberNames(surplusControlPlanes(rows, is.Servers.ControlPlanes), member.ControlPlane)
	}
	if reboots || upgrade {
		nodes = append(nodes, memberNames(rows, member.Worker)...)
	}
	return nodes
}

// drainOutlook names the pods that the drains of some nodes would destroy, or be blocked by.
func drainOutlook(ctx context.Context, k podLister, policy cluster.Drain, nodes []string) (sentences []string) {
	ctx, cancel := context.WithTimeout(ctx, drainOutlookTime)
	defer cancel()
	var lost, protected []string
	for i, node := range nodes {
		pods, err := k.Pods(ctx, node)
		if err != nil {
			sentences = append(sentences, fmt.Sprintf("The pods on %s were not checked for data that a drain deletes: %s.", enumerate(nodes[i:]), err))
			break
		}
		for _, p := range drain.Evictable(drain.Protect(pods, policy)) {
			if loss := drain.Loss(p); loss != "" {
				lost = append(lost, fmt.Sprintf("%s on %s (%s)", p, node, loss))
			} else if drain.Protected(p) {
				protected = append(protected, fmt.Sprintf("%s on %s (%s)", p, node, p.ProtectedBy))
			}
		}
	}
	if len(lost) > 0 {
		sentences = append(sentences, "WARNING: drains permanently delete emptyDir data and pods without a controller: "+enumerate(lost)+". spec.upkeep.drain can protect such pods.")
	}
	if len(protected) > 0 {
		sentences = append(sentences, "These protected pods block the drain of their node until they are gone: "+enumerate(protected)+".")
	}
	for i, s := range sentences {
		sentences[i] = cluster.Visible(s)
	}
	return sentences
}
