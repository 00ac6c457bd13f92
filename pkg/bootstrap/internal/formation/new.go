package formation

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Deps are the dependencies of the election, kubeadm init and kubeadm join.
type Deps struct {
	Journal seam.Journal
	CAs     seam.ClusterCAs
	Kubeadm kubeadmRunner
	Etcd    etcdVoter
	Version versionInstaller
	Servers func(context.Context) []member.Status
}

type kubeadmRunner interface {
	session.NodeDisk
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

// Components are the parts of this package that the agent runs or serves.
type Components struct {
	// Voter takes part in the election.
	Voter *Voter
	// Fitness reports whether this server is fit to lead.
	Fitness *FitnessWatcher
	// Server handles fence messages from peers, and operator commands.
	Server *FenceServer
	// Node runs kubeadm init or kubeadm join.
	Node *NodeBuilder
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	fitness := &FitnessWatcher{Session: s, wake: make(chan struct{}, 1)}
	return Components{
		Voter:   &Voter{Session: s, cas: d.CAs, fitness: fitness},
		Fitness: fitness,
		Server:  &FenceServer{Session: s, servers: d.Servers},
		Node:    &NodeBuilder{Session: s, journal: d.Journal, kubernetes: d.Kubeadm, cas: d.CAs, etcd: d.Etcd, installVersion: d.Version},
	}
}
