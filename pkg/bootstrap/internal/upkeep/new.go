package upkeep

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Deps are the dependencies of this package.
type Deps struct {
	Host         seam.Upkeep
	Certificates seam.Certificates // nil disables certificate renewal
	CAs          seam.ClusterCAs
	Names        seam.ServerNames
	Encryption   seam.Encryption
	Revisions    seam.Revisions
	Spec         *rollout.SpecState
	Trials       seam.Trials
	HostTester   seam.HostTester
	Health       healthChecker
	Turns        turns.Components
	Servers      func(context.Context) []member.Status
	// SuspendIPs withdraws this server's Elastic IPs until resume is called.
	SuspendIPs func(context.Context) (resume func())
	// Yield hands this server's addresses on the link over to other servers, or ends that handover.
	Yield func(ctx context.Context, yield bool)
	// AgentOnTrial reports whether a new agent is in its trial period.
	AgentOnTrial func() bool
}

// healthChecker reports the health of this node, its API server and etcd.
type healthChecker interface {
	NodeState(ctx context.Context, name string) (plan.NodeState, error)
	Healthy(ctx context.Context) error
	EtcdMembers(ctx context.Context) ([]plan.EtcdMember, error)
	EtcdHas(ctx context.Context, node string, address netip.Addr) (bool, error)
}

// Components are the components of this package.
type Components struct {
	Scheduler    *Scheduler          // runs the disruptive tasks
	HostTrial    *HostTrial          // tries host settings
	Certificates *CertificateRenewer // renews this server's certificates
	CAs          *CARenewer          // serves bootstrap rotate ca
	Snapshots    *Snapshotter        // saves and copies etcd snapshots
	Encryption   *EncryptionServer   // serves and rotates the Secrets encryption keys
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	host, server := d.Host, d.Turns.Service
	status := &upkeepStatus{Session: s, upgrades: host.Upgrades}
	c := Components{
		Certificates: &CertificateRenewer{Session: s, certificates: d.Certificates, cas: d.CAs, names: d.Names, revisions: d.Revisions, agentOnTrial: d.AgentOnTrial},
		CAs:          &CARenewer{Session: s, cas: host.CAs, server: server},
		Snapshots:    &Snapshotter{Session: s, store: host.Snapshots, etcd: host.Etcd, quorum: d.Health, server: server, servers: d.Servers},
		Encryption:   &EncryptionServer{Session: s, encryption: d.Encryption},
	}
	c.HostTrial = &HostTrial{
		Session: s, spec: d.Spec, revisions: d.Revisions, trials: d.Trials, status: status, gate: d.Turns.Gate, server: server, agentOnTrial: d.AgentOnTrial,
		checks: hostChecks{Session: s, host: d.HostTester, kubernetes: d.Health, probes: d.Turns.Gate.Probes},
	}
	configure := &reconfiguration{Session: s, status: status, host: host.Reconfigurer, publisher: host.Publisher, snapshots: c.Snapshots}
	c.Scheduler = &Scheduler{
		Session: s, turns: host.Turns, status: status, kubernetes: d.Health, server: server,
		suspendIPs: d.SuspendIPs, yield: d.Yield, gate: d.Turns.Gate, drainer: drain.New(s, server), host: c.HostTrial,
		Tasks: []Task{
			&kubernetesUpgrade{Session: s, status: status, programs: host.Programs, upgrades: host.Upgrades, snapshots: c.Snapshots, renewer: c.Certificates, configure: configure},
			configure,
			c.CAs,
			&defrag{Session: s, status: status, etcd: host.Etcd, defragmenter: host.Defragmenter},
			&reboot{Session: s, status: status, system: host.System},
		},
	}
	c.Scheduler.Tasks = withRuntime(c.Scheduler.Tasks, status, host)
	return c
}
