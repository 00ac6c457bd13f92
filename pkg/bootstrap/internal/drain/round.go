package drain

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/plan"
)

// Evictor asks the API server to evict a pod. The error explains what prevents the eviction.
type Evictor interface {
	Evict(ctx context.Context, p plan.Pod) error
}

// roundTimeout is the time after which a round starts no more evictions. One eviction may take 10 s, and
// the caller waits 20 s for the reply.
const roundTimeout = 5 * time.Second

// Round evicts the pods that the caller lists in evict, in that order.
func Round(ctx context.Context, api Evictor, pods []plan.Pod, evict []agent.PodRef) agent.DrainReply {
	var reply agent.DrainReply
	pods = slices.DeleteFunc(slices.Clone(pods), staysOnNode)
	for _, p := range pods {
		reply.Pods = append(reply.Pods, agent.DrainPod{
			PodRef: agent.PodRef{Name: p.String(), UID: p.UID},
			Ended:  p.Ended, Terminating: p.Terminating, Protected: Protected(p), Detail: detail(p), Loss: Loss(p),
		})
	}
	began := time.Now()
	for _, ref := range evict {
		i := slices.IndexFunc(reply.Pods, func(p agent.DrainPod) bool { return p.PodRef == ref })
		if i < 0 || reply.Pods[i].Ended || reply.Pods[i].Detail != "" {
			continue
		}
		if err := api.Evict(ctx, pods[i]); err != nil {
			reply.Pods[i].Detail, reply.Throttled = err.Error(), errors.Is(err, plan.ErrThrottled)
		} else {
			reply.Pods[i].Detail, reply.Pods[i].Terminating = terminating, true
		}
		if reply.Throttled || time.Since(began) > roundTimeout {
			break
		}
	}
	return reply
}

// RoundWithoutList serves a caller of an earlier release, which keeps no list and repeats its request
// until the reply lists no pods.
//
// Pods that tolerate the cordon may be replaced on the same node, so they are evicted last and are not
// waited for. They are evicted oldest first, and the first refusal ends the round, so that a replacement
// is never evicted while an older pod is blocked.
func RoundWithoutList(ctx context.Context, api Evictor, pods []plan.Pod) []string {
	pods = Evictable(pods)
	var evict []agent.PodRef
	var waitFor, tolerant []plan.Pod
	for _, p := range pods {
		if p.ToleratesCordon && !Protected(p) {
			tolerant = append(tolerant, p)
		} else {
			waitFor, evict = append(waitFor, p), append(evict, agent.PodRef{Name: p.String(), UID: p.UID})
		}
	}
	if slices.ContainsFunc(pods, Protected) {
		evict = nil
	}
	if len(waitFor) > 0 {
		return describe(Round(ctx, api, waitFor, evict).Pods)
	}
	slices.SortStableFunc(tolerant, func(a, b plan.Pod) int { return a.Created.Compare(b.Created) })
	for _, p := range tolerant {
		if p.Terminating {
			continue
		}
		if err := api.Evict(ctx, p); err != nil {
			return []string{p.String() + ": " + err.Error()}
		}
	}
	return nil
}

// describe returns one line for each pod. Messages are truncated, so the pods that block come first.
func describe(pods []agent.DrainPod) []string {
	var blocked, ending, queued []string
	for _, p := range pods {
		switch {
		case p.Terminating:
			ending = append(ending, p.Name+": "+p.Detail)
		case p.Detail != "":
			blocked = append(blocked, p.Name+": "+p.Detail)
		default:
			queued = append(queued, p.Name+": not evicted yet")
		}
	}
	return slices.Concat(blocked, ending, queued)
}
