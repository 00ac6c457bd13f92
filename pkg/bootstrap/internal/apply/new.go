package apply

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Deps are the dependencies of this package.
type Deps struct {
	Revisions  seam.Revisions
	Assigner   seam.Assigner
	Kubernetes kubernetesAPI
	Spec       *rollout.SpecState
	Servers    func(context.Context) []member.Status
}

// kubernetesAPI is what a dry run reads from Kubernetes.
type kubernetesAPI interface {
	drain.PodLister
	DeprecatedAPIs(ctx context.Context, server netip.Addr) ([]plan.DeprecatedAPI, error)
}

// New returns an Applier.
func New(s *session.Session, d Deps) *Applier {
	return &Applier{
		Session: s, revisions: d.Revisions, state: d.Spec, assigner: d.Assigner,
		planner: upgradePlanner{Session: s, servers: d.Servers, kubernetes: d.Kubernetes},
	}
}
