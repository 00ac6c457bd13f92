package bootstrap

import (
	"context"
	"fmt"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// drainCaller asks control planes for the rounds of this server's drain.
type drainCaller struct {
	*session
	// evict asks for the evict step. unknown says that a control plane does not know that step.
	evict func(context.Context, *agent.DrainRequest) (reply agent.DrainReply, unknown bool, err error)
	// evictAll asks for the drain step of earlier releases.
	evictAll func(context.Context) ([]string, error)
}

// advance lists the pods if that is still to do, and then does a round if one is due. Listing
// evicts nothing, so a lost reply cannot put replacement pods on the list. beforeEvicting is
// called before each round that evicts.
func (c drainCaller) advance(ctx context.Context, p *drain.Progress, beforeEvicting func()) error {
	if !p.Listed() {
		if err := c.round(ctx, p, nil); err != nil || len(p.Next(c.now())) == 0 {
			return err
		}
	}
	if !p.Due(c.now()) {
		return nil
	}
	pods := p.Next(c.now())
	if len(pods) > 0 {
		beforeEvicting()
	}
	return c.round(ctx, p, pods)
}

func (c drainCaller) round(ctx context.Context, p *drain.Progress, pods []agent.PodRef) error {
	reply, unknown, err := c.evict(ctx, &agent.DrainRequest{Evict: pods})
	if unknown {
		if c.cluster.Spec.Upkeep.Drain.Protects() || p.Protected() {
			return fmt.Errorf("only a control plane with an earlier agent answers, and it would evict protected pods; upgrade its agent: %w", err)
		}
		var lines []string
		lines, err = c.evictAll(ctx)
		reply = drain.ParseLines(lines)
	}
	if err != nil {
		return err
	}
	const longest = 400 // bytes; ten pods go into every status reply
	for i := range reply.Pods {
		pod := &reply.Pods[i]
		pod.Name, pod.Detail, pod.Loss = shortened(pod.Name, longest), shortened(pod.Detail, longest), shortened(pod.Loss, longest)
	}
	p.Note(reply, c.now())
	return nil
}

// podLister lists the pods of a node.
type podLister interface {
	Pods(ctx context.Context, node string) ([]plan.Pod, error)
}

// podEvictor lists and evicts the pods of a node.
type podEvictor interface {
	podLister
	Evict(ctx context.Context, p plan.Pod) error
}

// protectedNodes lists pods with the protection of spec.upkeep.drain applied.
type protectedNodes struct {
	podEvictor
	policy cluster.Drain
}

func (n protectedNodes) Pods(ctx context.Context, node string) ([]plan.Pod, error) {
	pods, err := n.podEvictor.Pods(ctx, node)
	return drain.Protect(pods, n.policy), err
}

// protecting applies the policy to the pods that k lists.
func protecting(k podEvictor, policy cluster.Drain) podEvictor { return protectedNodes{k, policy} }

// evictListed serves the evict step for a cordoned node.
func evictListed(ctx context.Context, k podEvictor, node string, r *agent.DrainRequest) (agent.DrainReply, error) {
	pods, err := k.Pods(ctx, node)
	if err != nil {
		return agent.DrainReply{}, err
	}
	if r == nil {
		r = &agent.DrainRequest{}
	}
	return drain.Round(ctx, k, pods, r.Evict), nil
}
