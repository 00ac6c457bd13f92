package onlink

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
)

// Deps are the dependencies for holding addresses on the link.
type Deps struct {
	Link   seam.Link // nil disables the feature
	Health seam.Health
	// EtcdDiverged reports whether this member's data differs from the majority's.
	EtcdDiverged func(context.Context) bool
}

// New returns the controller of this server's muster-link.service.
func New(s *session.Session, d Deps) *Controller {
	return &Controller{
		Session: s, link: d.Link, health: d.Health, etcdDiverged: d.EtcdDiverged,
		wake: make(chan struct{}, 1), unfit: make(chan struct{}, 1), turn: make(chan struct{}, 1),
	}
}
