package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// turnsDeps are what granting and requesting turns needs.
type turnsDeps struct {
	Kubernetes upkeepAPI
	Etcd       etcdLister
	Manifests  manifestEdits
	Ledger     ledgerStore
	Disk       DiskSpace // nil is never full
}

// upkeepAPI is what a control plane does in Kubernetes for a server in its turn.
type upkeepAPI interface {
	podEvictor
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

// turnsParts are the two sides of a turn.
type turnsParts struct {
	server *upkeepServer
	gate   *gate
}

// newTurns wires both sides.
func newTurns(s *session, d turnsDeps) turnsParts {
	server := &upkeepServer{session: s, kubernetes: d.Kubernetes, upgrades: d.Manifests, turns: newCoordinator(s, d.Ledger)}
	return turnsParts{server: server, gate: &gate{run: s, planes: server, etcd: d.Etcd, disk: d.Disk, fallback: newCoordinator(s, nil)}}
}
