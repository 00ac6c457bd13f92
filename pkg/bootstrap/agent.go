package bootstrap

import (
	"context"
	"log/slog"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Machine is everything the flow uses of the server it runs on.
type Machine struct {
	Cluster cluster.Cluster
	Log     *slog.Logger
	Notify  func(status string) // systemd's STATUS=
	Now     func() time.Time

	Metadata   Metadata
	Network    Network
	Firewall   Firewall
	Host       Host
	Journal    Journal
	Kubernetes Kubernetes
	Authority  Authority
	Addons     Addons
	Directory  Directory
	Speaker    Speaker
	Health     Health
	Clock      Clock
	Outward    Outward // nil tells nobody
	Program    Program // nil is never exchanged
	Assigner   Assigner
	// Certificates are renewed by nobody where it is nil.
	Certificates Certificates
	Encryption   Encryption
	Revisions    Revisions
	Upkeep       Upkeep
	TPM          TPM
	Doctor       Doctor

	// Settle finds out which hardware this is and which instance, from the state
	// on disk; Connect opens what needs to know.
	Settle  func(d device.Device) (Settled, error)
	Connect func(ctx context.Context, self Self, server *Server) (Fabric, error)
}

// Settled is this server's identity with the state it takes part with.
type Settled struct {
	Self
	State  election.State
	Origin election.Origin
	Text   string // for a person, when there is something to say
	// Evidence names traces of a cluster on the disk.
	Evidence string
	// Buried says why nothing on this disk may start, until a reset; a sentence.
	Buried string
	Boot   string // the kernel's boot id
	Stands bool   // GO was confirmed in this boot already
}

// Self is who this server is to its peers.
type Self struct {
	Inst, HW string
	Node     plan.Node
	Device   device.Device
	Eligible bool
}

// Fabric is what connects this server with the others.
type Fabric struct {
	Gossip  Gossip
	Search  Search
	Calls   Calls
	Trust   Trust
	Keys    MemberKeys
	State   StateStore
	Restore RestoreVote
	// GoStands leaves the mark that the units' checks look for: this GO was
	// confirmed in this boot.
	GoStands func(epoch uint64) error
	Run      func(ctx context.Context) error // serves both ports until ctx ends
}

// Agent is one run of the agent. Each feature is a package under internal/.
type Agent struct {
	Machine
	session *session
	server  *Server

	turns      turnsParts
	rollout    rolloutParts
	routing    routingParts
	membership membershipParts
	formation  formationParts
	upkeep     upkeepParts
	recovery   recoveryParts
	status     statusParts
}

// New wires the features together for one run.
func New(m Machine) *Agent {
	if m.Outward == nil {
		m.Outward = silent{}
	}
	k, host := m.Kubernetes, m.Upkeep
	s := newSession(sessionDeps{
		Cluster: m.Cluster, Log: m.Log, Now: m.Now, Notify: m.Notify, Tell: m.Outward.Tell,
		Host: m.Host, Clock: m.Clock, Journal: m.Journal, Directory: m.Directory, Authority: m.Authority, TPM: m.TPM, Disk: k,
	})
	a := &Agent{Machine: m, session: s}

	// These two refer to features that are constructed further down.
	servers := func(ctx context.Context) []member.Status { return a.status.reporter.Servers(ctx) }
	etcdDiverged := func(ctx context.Context) bool { return a.recovery.repair.differsNow(ctx) }

	a.turns = newTurns(s, turnsDeps{Kubernetes: k, Etcd: k, Manifests: host.Upgrades, Ledger: m.Authority, Disk: host.Disk})
	a.rollout = newRollout(s, rolloutDeps{
		Revisions: m.Revisions, Program: m.Program, Programs: host.Programs, Upgrades: host.Upgrades, Gate: a.turns.gate, Servers: servers,
	})
	a.routing = newRouting(s, routingDeps{
		Network: m.Network, Firewall: m.Firewall, Speaker: m.Speaker, Health: m.Health, Journal: m.Journal,
		Pods: k, Services: k, Assigner: m.Assigner, Servers: servers, EtcdDiverged: etcdDiverged,
	})
	a.membership = newMembership(s, membershipDeps{
		Journal: m.Journal, TPM: m.TPM, Etcd: k, Nodes: k, Join: k, Kubeadm: k,
		Addresses: a.routing.elasticIPs, Spec: a.rollout.known, Upkeep: a.turns.server,
	})
	a.formation = newFormation(s, formationDeps{Journal: m.Journal, CAs: k, Kubeadm: k, Etcd: k, Version: a.rollout.version.fit, Servers: servers})
	a.upkeep = newUpkeep(s, upkeepDeps{
		Host: host, Certificates: m.Certificates, CAs: k, Names: k, Encryption: m.Encryption, Revisions: m.Revisions, Health: k,
		Turns: a.turns, Servers: servers, SuspendIPs: a.routing.elasticIPs.standAside, AgentOnTrial: a.rollout.agent.onTrial,
	})
	applier := newApplier(s, applyDeps{Revisions: m.Revisions, Assigner: m.Assigner, Kubernetes: k, Spec: a.rollout.known, Servers: servers})
	a.recovery = newRecovery(s, recoveryDeps{
		Restorer: host.Restorer, Etcd: host.Etcd, Journal: m.Journal, Encryption: m.Encryption, Revisions: m.Revisions,
		Upgrades: host.Upgrades, Kubernetes: k, InstallVersion: a.rollout.version.fit,
	})
	a.status = newStatus(s, statusDeps{
		Network: m.Network, System: host.System, Etcd: host.Etcd, Doctor: m.Doctor, Kubernetes: k,
		Speaker: a.routing.announcer, Roles: a.membership.roles, Spec: a.rollout.known, Upkeep: a.turns.server,
		JoinPolicy: a.membership.policy.status, RestoreProblem: a.recovery.roster.lastProblem,
		Removed: a.membership.leaver.isRemoved, Expired: a.upkeep.certificates.ended,
	})
	a.server = newServer(a, applier)
	return a
}

// silent tells nobody.
type silent struct{}

func (silent) Tell(member.Notice)        {}
func (silent) Aim(string)                {}
func (silent) Run(context.Context) error { return nil }
