package turns

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Deps are what granting and requesting turns needs.
type Deps struct {
	Kubernetes upkeepAPI
	Etcd       etcdLister
	Manifests  manifestEdits
	Ledger     ledgerStore
	Disk       seam.DiskSpace // nil is never full
}

// upkeepAPI is what a control plane does in Kubernetes for a server in its turn.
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
	Service *Service
	Gate    *Gate
}

// New wires both sides.
func New(s *session.Session, d Deps) Components {
	server := &Service{Session: s, kubernetes: d.Kubernetes, upgrades: d.Manifests, turns: newCoordinator(s, d.Ledger)}
	return Components{Service: server, Gate: &Gate{run: s, planes: server, etcd: d.Etcd, disk: d.Disk, fallback: newCoordinator(s, nil)}}
}
