package drain

import (
	"context"
	"fmt"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// Caller requests the rounds of this server's drain from the control planes.
type Caller struct {
	*session.Session
	// Evict requests the evict step. unknown is true if a control plane does not support that step.
	Evict func(context.Context, *agent.DrainRequest) (reply agent.DrainReply, unknown bool, err error)
	// EvictAll requests the drain step of earlier releases.
	EvictAll func(context.Context) ([]string, error)
}

// Advance lists the pods if necessary, and then runs a round if one is due. Listing evicts nothing, so a
// lost reply cannot put replacement pods on the list. beforeEvicting is called before each round that
// evicts.
func (c Caller) Advance(ctx context.Context, p *Progress, beforeEvicting func()) error {
	if !p.Listed() {
		if err := c.round(ctx, p, nil); err != nil || len(p.Next(c.Now())) == 0 {
			return err
		}
	}
	if !p.Due(c.Now()) {
		return nil
	}
	pods := p.Next(c.Now())
	if len(pods) > 0 {
		beforeEvicting()
	}
	return c.round(ctx, p, pods)
}

func (c Caller) round(ctx context.Context, p *Progress, pods []agent.PodRef) error {
	reply, unknown, err := c.Evict(ctx, &agent.DrainRequest{Evict: pods})
	if unknown {
		if c.Cluster.Spec.Upkeep.Drain.Protects() || p.Protected() {
			return fmt.Errorf("the only reachable control plane runs an older agent, which would evict protected pods; upgrade its agent: %w", err)
		}
		var lines []string
		lines, err = c.EvictAll(ctx)
		reply = ParseLines(lines)
	}
	if err != nil {
		return err
	}
	const longest = 400 // bytes; ten pods go into every status reply
	for i := range reply.Pods {
		pod := &reply.Pods[i]
		pod.Name, pod.Detail, pod.Loss = session.Sanitise(pod.Name, longest), session.Sanitise(pod.Detail, longest), session.Sanitise(pod.Loss, longest)
	}
	p.Note(reply, c.Now())
	return nil
}

// PodLister lists the pods of a node.
type PodLister interface {
	Pods(ctx context.Context, node string) ([]plan.Pod, error)
}

// PodEvictor lists and evicts the pods of a node.
type PodEvictor interface {
	PodLister
	Evict(ctx context.Context, p plan.Pod) error
}

// protectedNodes lists pods with the protection of spec.upkeep.drain applied.
type protectedNodes struct {
	PodEvictor
	policy cluster.Drain
}

func (n protectedNodes) Pods(ctx context.Context, node string) ([]plan.Pod, error) {
	pods, err := n.PodEvictor.Pods(ctx, node)
	return Protect(pods, n.policy), err
}

// Protecting applies the policy to the pods that k lists.
func Protecting(k PodEvictor, policy cluster.Drain) PodEvictor { return protectedNodes{k, policy} }

// EvictListed serves the evict step for a cordoned node.
func EvictListed(ctx context.Context, k PodEvictor, node string, r *agent.DrainRequest) (agent.DrainReply, error) {
	pods, err := k.Pods(ctx, node)
	if err != nil {
		return agent.DrainReply{}, err
	}
	if r == nil {
		r = &agent.DrainRequest{}
	}
	return Round(ctx, k, pods, r.Evict), nil
}

// EvictAll serves the drain step, which only agents of earlier releases request.
func EvictAll(ctx context.Context, k PodEvictor, node string) ([]string, error) {
	pods, err := k.Pods(ctx, node)
	if err != nil {
		return nil, err
	}
	return RoundWithoutList(ctx, k, pods), nil
}
