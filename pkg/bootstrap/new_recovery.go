package bootstrap

import "context"

// recoveryDeps are what restoring etcd and repairing a member need.
type recoveryDeps struct {
	Restorer   Restorer
	Etcd       EtcdData
	Journal    Journal
	Encryption Encryption
	Revisions  Revisions
	Upgrades   Upgrades
	Kubernetes restoreAPI
	// InstallVersion installs the Kubernetes version that a snapshot was taken with.
	InstallVersion func(ctx context.Context, version string, controlPlane bool) error
}

type restoreAPI interface {
	Resume(ctx context.Context) error
	Healthy(ctx context.Context) error
	DeleteNode(ctx context.Context, name string) error
}

// recoveryParts are the components of this package.
type recoveryParts struct {
	controller *lives
	rebuilder  *rebuilder
	roster     *roster
	repair     *etcdRepair
}

// newRecovery wires the components.
func newRecovery(s *session, d recoveryDeps) recoveryParts {
	c := recoveryParts{
		roster:    &roster{session: s},
		rebuilder: &rebuilder{session: s, hands: d.Restorer, journal: d.Journal, kubernetes: d.Kubernetes, revisions: d.Revisions, installVersion: d.InstallVersion},
	}
	c.controller = &lives{
		session: s, hands: d.Restorer, etcd: d.Etcd, journal: d.Journal, kubernetes: d.Kubernetes, encryption: d.Encryption,
		upgrades: d.Upgrades, rebuilder: c.rebuilder, ordered: make(chan struct{}, 1),
	}
	c.repair = &etcdRepair{session: s, etcd: d.Etcd, hands: d.Restorer, held: func() bool { return c.controller.holds() || c.roster.problem.Load() != nil }}
	return c
}
