package recovery

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
)

// Deps are what restoring etcd and repairing a member need.
type Deps struct {
	Restorer   seam.Restorer
	Etcd       seam.EtcdData
	Journal    seam.Journal
	Encryption seam.Encryption
	Revisions  seam.Revisions
	Upgrades   seam.Upgrades
	Kubernetes restoreAPI
	// InstallVersion installs the Kubernetes version that a snapshot was taken with.
	InstallVersion func(ctx context.Context, version string, controlPlane bool) error
}

type restoreAPI interface {
	Resume(ctx context.Context) error
	Healthy(ctx context.Context) error
	DeleteNode(ctx context.Context, name string) error
}

// Components are the components of this package.
type Components struct {
	Controller *Controller
	Rebuilder  *rebuilder
	Roster     *roster
	Repair     *etcdRepair
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	c := Components{
		Roster:    &roster{Session: s},
		Rebuilder: &rebuilder{Session: s, hands: d.Restorer, journal: d.Journal, kubernetes: d.Kubernetes, revisions: d.Revisions, installVersion: d.InstallVersion},
	}
	c.Controller = &Controller{
		Session: s, hands: d.Restorer, etcd: d.Etcd, journal: d.Journal, kubernetes: d.Kubernetes, encryption: d.Encryption,
		upgrades: d.Upgrades, rebuilder: c.Rebuilder, ordered: make(chan struct{}, 1),
	}
	c.Repair = &etcdRepair{Session: s, etcd: d.Etcd, hands: d.Restorer, held: func() bool { return c.Controller.holds() || c.Roster.failure.Load() != nil }}
	return c
}
