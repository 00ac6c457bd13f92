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

// Deps are what checking and storing a new revision need.
type Deps struct {
	Revisions  seam.Revisions
	Assigner   seam.Assigner
	Kubernetes applyAPI
	Spec       *rollout.SpecState
	Servers    func(context.Context) []member.Status
}

// applyAPI is what a dry run reads from Kubernetes.
type applyAPI interface {
	drain.PodLister
	DeprecatedAPIs(ctx context.Context, server netip.Addr) ([]plan.DeprecatedAPI, error)
}

// New returns the server of bootstrap apply.
func New(s *session.Session, d Deps) *applier {
	return &applier{
		Session: s, revisions: d.Revisions, known: d.Spec, assigner: d.Assigner,
		outlook: upgradeOutlook{Session: s, servers: d.Servers, apis: d.Kubernetes},
	}
}
