package turns

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Deps are the dependencies for granting and requesting turns.
type Deps struct {
	Kubernetes    upkeepAPI
	Etcd          etcdLister
	Manifests     manifestEdits
	Configuration previewer // nil reports no drift
	CheckHost     HostCheckFunc
	Ledger        ledgerStore
	Disk          seam.DiskSpace // nil disables disk space checks
	Verify        VerifyFunc     // nil disables the wait for probes after a task
}

// upkeepAPI holds the Kubernetes operations that a control plane performs for a server during its turn.
type upkeepAPI interface {
	drain.PodEvictor
	CA() ([]byte, error)
	CordonForUpkeep(ctx context.Context, node string, cordon bool) error
	Report(ctx context.Context, node string, task member.Task, text string, failed bool) error
	ReportProblem(ctx context.Context, node, text string) error
}

type etcdLister interface {
	EtcdMembers(ctx context.Context) ([]plan.EtcdMember, error)
}

type manifestEdits interface {
	Edits(ctx context.Context) ([]string, error)
}

// Components are the two sides of a turn.
type Components struct {
	// Service grants turns and runs upkeep steps on control planes, and is the client for them on every
	// server.
	Service *Service
	// Gate checks the preconditions of a disruptive step on this server and requests its turn.
	Gate *Gate
}

// New wires both sides.
func New(s *session.Session, d Deps) Components {
	server := &Service{Session: s, kubernetes: d.Kubernetes, manifests: d.Manifests, configuration: d.Configuration, checkHost: d.CheckHost, coordinator: newCoordinator(s, d.Ledger)}
	return Components{Service: server, Gate: &Gate{
		session: s, service: server, etcd: d.Etcd, disk: d.Disk, fallback: newCoordinator(s, nil), Probes: &ProbeGate{session: s, Probe: d.Verify},
	}}
}
