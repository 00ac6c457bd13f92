package membership

import (
	"context"
	"net/netip"
	"sync"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/joinpolicy"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
)

// Deps are the dependencies for admitting and removing servers.
type Deps struct {
	Journal   seam.Journal
	Policy    *joinpolicy.Policy
	Etcd      seam.Etcd
	Nodes     memberNodes
	Join      joinAPI
	Kubeadm   nodeResetter
	Addresses addressWithdrawer
	Spec      *rollout.SpecState
	Upkeep    *turns.Service
}

// memberNodes manages the members' Node objects.
type memberNodes interface {
	drain.PodEvictor
	NodeAt(ctx context.Context, node string) (netip.Addr, error)
	Cordon(ctx context.Context, node string) error
	DeleteNode(ctx context.Context, name string) error
}

// joinAPI provides the operations with which a control plane admits a server to Kubernetes.
type joinAPI interface {
	seam.Admission
	Healthy(ctx context.Context) error
	CA() ([]byte, error)
	Authorities() ([]byte, error)
}

type nodeResetter interface {
	Reset(ctx context.Context) error
}

// addressWithdrawer stops routing traffic to a server that is leaving.
type addressWithdrawer interface {
	Wait()
	Withdraw(ctx context.Context) error
}

// Components are the parts of this package that the agent runs or serves.
type Components struct {
	// Roles enrols other servers and assigns their roles.
	Roles *RoleServer
	// Joins grants the join turn, and issues CA keys and bootstrap tokens.
	Joins *JoinServer
	// Removals removes and replaces other members.
	Removals *Remover
	// Leaver removes this server from the cluster.
	Leaver *Leaver
	// ScaleDown makes this control plane leave when the spec requires fewer.
	ScaleDown *ScaleDown
	// Directory runs this control plane's replica of the directory.
	Directory *DirectoryRunner
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	remover := &Remover{Session: s, etcd: d.Etcd, nodes: d.Nodes}
	leaver := &Leaver{Session: s, journal: d.Journal, kubeadm: d.Kubeadm, removals: remover, ips: d.Addresses, ordered: make(chan struct{})}
	leaver.order = sync.OnceFunc(func() { close(leaver.ordered) })
	return Components{
		Roles:     &RoleServer{Session: s, nodes: d.Nodes, removals: remover, policy: d.Policy},
		Joins:     &JoinServer{Session: s, etcd: d.Etcd, nodes: d.Nodes, kubernetes: d.Join},
		Removals:  remover,
		Leaver:    leaver,
		ScaleDown: &ScaleDown{Session: s, journal: d.Journal, spec: d.Spec, leaver: leaver, upkeep: d.Upkeep, drainer: drain.New(s, d.Upkeep)},
		Directory: &DirectoryRunner{Session: s, spec: d.Spec, kubernetes: d.Join},
	}
}
