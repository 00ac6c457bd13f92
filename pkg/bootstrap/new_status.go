package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// statusDeps are the sources of a server's status.
type statusDeps struct {
	Network    Network
	System     System
	Etcd       EtcdData
	Doctor     Doctor
	Kubernetes statusAPI
	Speaker    speakerControl
	Roles      roleProblems
	Spec       *specWatch
	Upkeep     *upkeepServer

	JoinPolicy     func() *member.DoorStatus
	RestoreProblem func() string
	// Removed reports whether the cluster has removed this server.
	Removed func(context.Context, election.Decree) (bool, error)
	// Expired names an expired certificate that explains a failed request, or returns "".
	Expired func(refused error) string
}

// statusAPI reads this server's node, and registers it again if it was deleted.
type statusAPI interface {
	NodeCA() string
	NodeState(ctx context.Context, name string) (plan.NodeState, error)
	EtcdMembers(ctx context.Context) ([]plan.EtcdMember, error)
	Return(ctx context.Context, n plan.Node, controlPlane bool) error
	Mark(ctx context.Context, n plan.Node, controlPlane bool) error
	MarkWorkers(ctx context.Context, failed func(error))
}

type speakerControl interface {
	look(ctx context.Context)
	end(ctx context.Context)
}

// roleProblems explain why servers did not get the role that was expected.
type roleProblems interface {
	surplusProblems() []string
	eligibleProblems(status member.Status) []string
}

// statusParts are the components of this package.
type statusParts struct {
	reporter *statusServer
	monitor  *lookout
	node     *nodeWatch
}

// newStatus wires the components.
func newStatus(s *session, d statusDeps) statusParts {
	r := &statusServer{
		session: s, network: d.Network, kubernetes: d.Kubernetes, system: d.System, etcd: d.Etcd,
		known: d.Spec, roles: d.Roles, joinPolicy: d.JoinPolicy, restoreProblem: d.RestoreProblem,
	}
	return statusParts{
		reporter: r,
		monitor:  &lookout{session: s, status: r, doctor: d.Doctor, speaker: d.Speaker, upkeep: d.Upkeep},
		node:     &nodeWatch{session: s, nodes: d.Kubernetes, speaker: d.Speaker, removed: d.Removed, expired: d.Expired},
	}
}
