package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// Reconfigurer gives this node's Kubernetes components the configuration in the spec, or rolls it back.
type Reconfigurer interface {
	// Preview returns the manual changes that the proposed settings would overwrite.
	Preview(ctx context.Context, n plan.Node, spec, proposed cluster.Kubernetes) (agent.DriftReply, error)
	State() (plan.Reconfiguration, error)
	// Published returns the revision in kubeadm's ConfigMaps. It works only on control planes.
	Published(ctx context.Context) (int, error)
	Plan(ctx context.Context, n plan.Node) (plan.Disruption, error)
	// Skip completes a reconfiguration that changes nothing.
	Skip(ctx context.Context, n plan.Node) error
	Start(ctx context.Context, n plan.Node) error
	// Continue runs the next step. Call it while State is active.
	Continue(ctx context.Context, n plan.Node) error

	// JoinUpgrade makes a pending configuration part of an upgrade. CheckUpgrade is its dry run, and
	// LeaveUpgrade undoes it after a rollback.
	JoinUpgrade(ctx context.Context, n plan.Node, version string) error
	CheckUpgrade(ctx context.Context, n plan.Node, version string) error
	LeaveUpgrade(ctx context.Context) error
}

// Publisher repairs kubeadm's ConfigMaps after a restore.
type Publisher interface {
	// Republish gives them the configuration that this control plane runs, if they have an older one.
	Republish(ctx context.Context, n plan.Node) error
}
