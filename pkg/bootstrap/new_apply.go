package bootstrap

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// applyDeps are what checking and storing a new revision need.
type applyDeps struct {
	Revisions  Revisions
	Assigner   Assigner
	Kubernetes applyAPI
	Spec       *specWatch
	Servers    func(context.Context) []member.Status
}

// applyAPI is what a dry run reads from Kubernetes.
type applyAPI interface {
	podLister
	DeprecatedAPIs(ctx context.Context, server netip.Addr) ([]plan.DeprecatedAPI, error)
}

// newApplier returns the server of bootstrap apply.
func newApplier(s *session, d applyDeps) *applier {
	return &applier{
		session: s, revisions: d.Revisions, known: d.Spec, assigner: d.Assigner,
		outlook: upgradeOutlook{session: s, servers: d.Servers, apis: d.Kubernetes},
	}
}
