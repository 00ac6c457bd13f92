package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// formationDeps are what the election, kubeadm init and kubeadm join need.
type formationDeps struct {
	Journal Journal
	CAs     ClusterCAs
	Kubeadm kubeadmRunner
	Etcd    etcdVoter
	Version versionInstaller
	Servers func(context.Context) []member.Status
}

type kubeadmRunner interface {
	nodeDisk
	Init(ctx context.Context, n plan.Node) error
	Join(ctx context.Context, n plan.Node, j plan.Join) error
	JoinUnderway(ctx context.Context) (bool, error)
	Resume(ctx context.Context) error
}

type etcdVoter interface {
	Votes(ctx context.Context) (bool, error)
}

// versionInstaller installs the Kubernetes version that the cluster runs.
type versionInstaller func(ctx context.Context, version string, controlPlane bool) error

// formationParts are the components of this package.
type formationParts struct {
	voter   *voter
	fitness *fitnessWatch
	server  *fenceServer
	node    *nodeBuilder
}

// newFormation wires the components.
func newFormation(s *session, d formationDeps) formationParts {
	fitness := &fitnessWatch{session: s, again: make(chan struct{}, 1)}
	return formationParts{
		voter:   &voter{session: s, cas: d.CAs, fitness: fitness},
		fitness: fitness,
		server:  &fenceServer{session: s, servers: d.Servers},
		node:    &nodeBuilder{session: s, journal: d.Journal, kubernetes: d.Kubeadm, cas: d.CAs, etcd: d.Etcd, installVersion: d.Version},
	}
}
