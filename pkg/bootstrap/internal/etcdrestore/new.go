package etcdrestore

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
)

// Deps are the dependencies of this package.
type Deps struct {
	Restorer   seam.Restorer
	Etcd       seam.EtcdData
	Journal    seam.Journal
	Encryption seam.Encryption
	Revisions  seam.Revisions
	Upgrades   seam.Upgrades
	Publisher  seam.Publisher // may be nil
	Kubernetes kubernetesAPI
	// InstallVersion installs the Kubernetes version that a snapshot was taken with.
	InstallVersion func(ctx context.Context, version string, controlPlane bool) error
}

type kubernetesAPI interface {
	Resume(ctx context.Context) error
	Healthy(ctx context.Context) error
	DeleteNode(ctx context.Context, name string) error
}

// Components are the components of this package.
type Components struct {
	Controller *Controller // performs this server's part of a restore
	Rebuilder  *Rebuilder  // builds a control plane from a snapshot
	Roster     *Roster     // stores the member list, and learns of restores
	Repair     *EtcdRepair // repairs this server's etcd member
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	c := Components{
		Roster:    &Roster{Session: s},
		Rebuilder: &Rebuilder{Session: s, restorer: d.Restorer, journal: d.Journal, kubernetes: d.Kubernetes, revisions: d.Revisions, installVersion: d.InstallVersion},
	}
	c.Controller = &Controller{
		Session: s, restorer: d.Restorer, etcd: d.Etcd, journal: d.Journal, kubernetes: d.Kubernetes, encryption: d.Encryption,
		upgrades: d.Upgrades, publisher: d.Publisher, rebuilder: c.Rebuilder, ordered: make(chan struct{}, 1),
	}
	c.Repair = &EtcdRepair{Session: s, etcd: d.Etcd, restorer: d.Restorer, paused: func() bool { return c.Controller.inProgress() || c.Roster.failure.Load() != nil }}
	return c
}
