package servingcerts

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

// Deps are the dependencies for approving serving certificates.
type Deps struct {
	// AdminAPI connects to the local API server as an administrator. nil disables approval.
	AdminAPI func() (*kubeapi.API, error)
}

// Service is the part of this package that the agent runs. It does nothing unless
// serverTLSBootstrap is set.
type Service struct {
	session *session.Session
	deps    Deps
}

// New creates the service.
func New(s *session.Session, d Deps) *Service { return &Service{session: s, deps: d} }

func (s *Service) enabled() bool {
	return s.session.Cluster.Spec.Kubernetes.Kubelet["serverTLSBootstrap"] == true
}

// Publish adds the addresses in this server's metadata to its status, where control planes read
// them. The directory stores only one address per member.
func (s *Service) Publish() {
	if !s.enabled() {
		return
	}
	var addresses []netip.Addr
	for _, a := range s.session.Self.Device.Addresses {
		addresses = append(addresses, a.Prefix.Addr())
	}
	s.session.Board.Update(func(st *member.Status) { st.MetadataAddresses = addresses })
}

// Run approves requests on a control plane until ctx is done.
func (s *Service) Run(ctx context.Context) error {
	if s.enabled() && s.deps.AdminAPI != nil {
		a := approver{spec: s.session.Cluster.Spec, log: s.session.Log, api: adminAPI(s.deps.AdminAPI), members: directory{s.session}}
		a.run(ctx)
	}
	return nil
}

// directory implements members with the local directory and calls to other agents.
type directory struct{ *session.Session }

func (d directory) records(ctx context.Context) ([]member.Record, error) {
	db, err := d.Directory.Open()
	if err != nil {
		return nil, err
	}
	// An obsolete directory may still list a member that was removed.
	if err := d.Directory.CheckCurrent(ctx); err != nil {
		return nil, err
	}
	return db.Records(ctx)
}

func (d directory) addresses(ctx context.Context, of []member.Record) [][]netip.Addr {
	peers := make([]seam.Peer, len(of))
	for i, m := range of {
		peers[i] = seam.Peer{Inst: m.Inst, Address: m.Address}
	}
	all := make([][]netip.Addr, len(of))
	for i, reply := range d.Query(ctx, peers) {
		if reply.Err == nil {
			all[i] = reply.Status.MetadataAddresses
		}
	}
	return all
}
