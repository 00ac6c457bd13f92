package bootstrap

import (
	"context"
	"net/netip"
	"sync"
)

// membershipDeps are what admitting and removing servers need.
type membershipDeps struct {
	Journal   Journal
	TPM       TPM
	Etcd      Etcd
	Nodes     memberNodes
	Join      joinAPI
	Kubeadm   nodeResetter
	Addresses addressWithdrawer
	Spec      *specWatch
	Upkeep    *upkeepServer
}

// memberNodes are the members' nodes in Kubernetes.
type memberNodes interface {
	podEvictor
	NodeAt(ctx context.Context, node string) (netip.Addr, error)
	Cordon(ctx context.Context, node string) error
	DeleteNode(ctx context.Context, name string) error
}

// joinAPI is what a control plane needs to let a server join Kubernetes.
type joinAPI interface {
	Admission
	Healthy(ctx context.Context) error
	CA() ([]byte, error)
	Authorities() ([]byte, error)
}

type nodeResetter interface {
	Reset(ctx context.Context) error
}

// addressWithdrawer stops routing traffic to a server that is leaving.
type addressWithdrawer interface {
	wait()
	yield(ctx context.Context) error
}

// membershipParts are the components of this package.
type membershipParts struct {
	policy    *doorServer
	roles     *roleServer
	joins     *joinServer
	keys      *keyKeeper
	removals  *removals
	leaver    *leaving
	scaleDown *scaleDown
	directory *directoryKeeper
}

// newMembership wires the components.
func newMembership(s *session, d membershipDeps) membershipParts {
	policy := &doorServer{session: s, tpm: d.TPM}
	remover := &removals{session: s, etcd: d.Etcd, nodes: d.Nodes}
	leaver := &leaving{session: s, journal: d.Journal, kubeadm: d.Kubeadm, removals: remover, ips: d.Addresses, ordered: make(chan struct{})}
	leaver.order = sync.OnceFunc(func() { close(leaver.ordered) })
	return membershipParts{
		policy:    policy,
		roles:     &roleServer{session: s, nodes: d.Nodes, removals: remover, door: policy},
		joins:     &joinServer{session: s, etcd: d.Etcd, nodes: d.Nodes, kubernetes: d.Join},
		keys:      &keyKeeper{session: s, door: policy, begun: make(chan struct{}, 1)},
		removals:  remover,
		leaver:    leaver,
		scaleDown: &scaleDown{session: s, journal: d.Journal, known: d.Spec, leaving: leaver, server: d.Upkeep, drainer: newDrainer(s, d.Upkeep)},
		directory: &directoryKeeper{session: s, spec: d.Spec, kubernetes: d.Join},
	}
}
