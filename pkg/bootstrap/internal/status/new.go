package status

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/probes"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Deps are the sources of a server's status.
type Deps struct {
	Network    seam.Network
	System     seam.System
	Etcd       seam.EtcdData
	Doctor     seam.Doctor
	Kubernetes kubernetesAPI
	Speaker    speakerControl
	Roles      roleProblems
	Spec       *rollout.SpecState
	Upkeep     *turns.Service
	Probes     *probes.Prober

	JoinPolicy     func() *member.DoorStatus
	RestoreProblem func() string
	SystemPods     func() []member.Check // the failed checks of system pods
	// Removed reports whether the cluster has removed this server.
	Removed func(context.Context, election.Decree) (bool, error)
	// Expired names an expired certificate that explains a failed request, or returns "".
	Expired func(requestErr error) string
}

// kubernetesAPI reads this server's node, and registers it again if it was deleted.
type kubernetesAPI interface {
	NodeCA() string
	NodeState(ctx context.Context, name string) (plan.NodeState, error)
	EtcdMembers(ctx context.Context) ([]plan.EtcdMember, error)
	Return(ctx context.Context, n plan.Node, controlPlane bool) error
	Mark(ctx context.Context, n plan.Node, controlPlane bool) error
	MarkWorkers(ctx context.Context, failed func(error))
}

type speakerControl interface {
	Refresh(ctx context.Context)
	Disable(ctx context.Context)
}

// roleProblems explain why servers did not get the role that was expected.
type roleProblems interface {
	SurplusProblems() []string
	EligibleProblems(status member.Status) []string
}

// Components are the components of this package.
type Components struct {
	Reporter *Reporter    // reports the status of this server and the others
	Monitor  *Monitor     // diagnoses problems and records the timeline
	Node     *NodeWatcher // watches this server's Node
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	r := &Reporter{
		Session: s, network: d.Network, kubernetes: d.Kubernetes, system: d.System, etcd: d.Etcd,
		spec: d.Spec, roles: d.Roles, joinPolicy: d.JoinPolicy, restoreProblem: d.RestoreProblem, systemPods: d.SystemPods,
	}
	return Components{
		Reporter: r,
		Monitor:  &Monitor{Session: s, status: r, doctor: d.Doctor, speaker: d.Speaker, upkeep: d.Upkeep, probes: d.Probes},
		Node:     &NodeWatcher{Session: s, nodes: d.Kubernetes, speaker: d.Speaker, removed: d.Removed, expired: d.Expired},
	}
}
