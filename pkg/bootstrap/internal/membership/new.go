package membership

import (
	"context"
	"net/netip"
	"sync"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
)

// Deps are what admitting and removing servers need.
type Deps struct {
	Journal   seam.Journal
	TPM       seam.TPM
	Etcd      seam.Etcd
	Nodes     memberNodes
	Join      joinAPI
	Kubeadm   nodeResetter
	Addresses addressWithdrawer
	Spec      *rollout.SpecState
	Upkeep    *turns.Service
}

// memberNodes are the members' nodes in Kubernetes.
type memberNodes interface {
	drain.PodEvictor
	NodeAt(ctx context.Context, node string) (netip.Addr, error)
	Cordon(ctx context.Context, node string) error
	DeleteNode(ctx context.Context, name string) error
}

// joinAPI is what a control plane needs to let a server join Kubernetes.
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

// Components are the components of this package.
type Components struct {
	Policy    *JoinPolicy
	Roles     *roleServer
	Joins     *joinServer
	Keys      *KeyManager
	Removals  *Remover
	Leaver    *Leaver
	ScaleDown *scaleDown
	Directory *DirectoryRunner
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	policy := &JoinPolicy{Session: s, tpm: d.TPM}
	remover := &Remover{Session: s, etcd: d.Etcd, nodes: d.Nodes}
	leaver := &Leaver{Session: s, journal: d.Journal, kubeadm: d.Kubeadm, removals: remover, ips: d.Addresses, ordered: make(chan struct{})}
	leaver.order = sync.OnceFunc(func() { close(leaver.ordered) })
	return Components{
		Policy:    policy,
		Roles:     &roleServer{Session: s, nodes: d.Nodes, removals: remover, door: policy},
		Joins:     &joinServer{Session: s, etcd: d.Etcd, nodes: d.Nodes, kubernetes: d.Join},
		Keys:      &KeyManager{Session: s, door: policy, begun: make(chan struct{}, 1)},
		Removals:  remover,
		Leaver:    leaver,
		ScaleDown: &scaleDown{Session: s, journal: d.Journal, known: d.Spec, leaving: leaver, server: d.Upkeep, drainer: drain.New(s, d.Upkeep)},
		Directory: &DirectoryRunner{Session: s, spec: d.Spec, kubernetes: d.Join},
	}
}
