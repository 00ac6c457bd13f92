package bootstrap

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// upkeepDeps are what maintaining a running cluster needs.
type upkeepDeps struct {
	Host         Upkeep
	Certificates Certificates // nil renews nothing
	CAs          ClusterCAs
	Names        ServerNames
	Encryption   Encryption
	Revisions    Revisions
	Health       upkeepHealth
	Turns        turnsParts
	Servers      func(context.Context) []member.Status
	// SuspendIPs withdraws this server's Elastic IPs until resume is called.
	SuspendIPs func(context.Context) (resume func())
	// AgentOnTrial reports whether a new agent is in its trial period.
	AgentOnTrial func() bool
}

// upkeepHealth reports the health of this node, its API server and etcd.
type upkeepHealth interface {
	NodeState(ctx context.Context, name string) (plan.NodeState, error)
	Healthy(ctx context.Context) error
	EtcdMembers(ctx context.Context) ([]plan.EtcdMember, error)
	EtcdHas(ctx context.Context, node string, address netip.Addr) (bool, error)
}

// upkeepParts are the components of this package.
type upkeepParts struct {
	scheduler    *upkeeper
	certificates *certificateKeeper
	cas          *caRenewal
	snapshots    *snapshotKeeper
	encryption   *encryptionServer
}

// newUpkeep wires the components.
func newUpkeep(s *session, d upkeepDeps) upkeepParts {
	host, server := d.Host, d.Turns.server
	status := &upkeepStatus{session: s, upgrades: host.Upgrades}
	c := upkeepParts{
		certificates: &certificateKeeper{session: s, certificates: d.Certificates, cas: d.CAs, names: d.Names, revisions: d.Revisions, agentOnTrial: d.AgentOnTrial},
		cas:          &caRenewal{session: s, cas: host.CAs, server: server},
		snapshots:    &snapshotKeeper{session: s, store: host.Snapshots, etcd: host.Etcd, quorum: d.Health, server: server, servers: d.Servers},
		encryption:   &encryptionServer{session: s, encryption: d.Encryption},
	}
	c.scheduler = &upkeeper{
		session: s, turns: host.Turns, status: status, kubernetes: d.Health, server: server,
		suspendIPs: d.SuspendIPs, gate: d.Turns.gate, drainer: newDrainer(s, server),
		tasks: []task{
			&kubernetesUpgrade{session: s, status: status, programs: host.Programs, upgrades: host.Upgrades, snapshots: c.snapshots, renewer: c.certificates},
			c.cas,
			&defrag{session: s, status: status, etcd: host.Etcd, hands: host.Defragmenter},
			&reboot{session: s, status: status, system: host.System},
		},
	}
	return c
}
