package bootstrap

import (
	"context"
	"log/slog"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/allowlist"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/apply"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/elasticip"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/endpoint"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/etcdrestore"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/formation"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/joinpolicy"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/kubeprobes"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/onlink"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/probes"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/routing"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/servingcerts"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/status"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/systempods"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/upkeep"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

// Machine holds the adapters through which the agent uses the server that it runs on.
type Machine struct {
	Cluster cluster.Cluster
	Log     *slog.Logger
	Notify  func(status string) // sets systemd's STATUS=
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
	Link       Link // nil disables addresses with `via: link`
	Health     Health
	Clock      Clock
	Outward    Outward // nil disables progress notifications
	Program    Program // nil disables agent upgrades
	Assigner   Assigner
	// Certificates may be nil, which disables certificate renewal.
	Certificates Certificates
	Encryption   Encryption
	Revisions    Revisions
	Upkeep       Upkeep
	TPM          TPM
	Doctor       Doctor
	Allowlist    AllowlistStore // used only with public node addresses
	Probes       ProbeHost      // the zero value disables probes

	// Settle determines the hardware ID and the instance from the state on disk.
	Settle func(d device.Device) (Settled, error)
	// Connect opens the connections to peers, which require that identity.
	Connect func(ctx context.Context, self Self, server *Server) (Fabric, error)
	// AdminAPI connects to this control plane's API server as an administrator. It may be nil, which
	// disables the approval of kubelet serving certificates.
	AdminAPI func() (*kubeapi.API, error)
	// LocalEndpoint is used only if the cluster has a local endpoint.
	LocalEndpoint seam.LocalEndpoint
	// KubeHost may be nil, which disables the checks of system pods, kubelets and LoadBalancer addresses.
	KubeHost seam.KubeHost
	// Trials and HostTester may both be nil. The server then adopts every revision at once.
	Trials     seam.Trials
	HostTester seam.HostTester
}

// Agent is one run of the agent. Each feature is a package under internal/.
type Agent struct {
	Machine
	session *session.Session
	server  *Server

	turns      turns.Components
	rollout    rollout.Components
	routing    routing.Components
	elasticIPs *elasticip.Holder
	link       *onlink.Controller
	allowlist  *allowlist.Keeper
	endpoint   *endpoint.Follower
	systemPods *systempods.Watcher
	joinPolicy joinpolicy.Components
	membership membership.Components
	formation  formation.Components
	upkeep     upkeep.Components
	restore    etcdrestore.Components
	serving    *servingcerts.Service
	prober     *probes.Prober
	kubeProbes *kubeprobes.Probes
	status     status.Components
}

// New wires the features together for one run.
func New(m Machine) *Agent {
	if m.Outward == nil {
		m.Outward = noopOutward{}
	}
	k, host := m.Kubernetes, m.Upkeep
	s := session.New(session.Deps{
		Cluster: m.Cluster, Log: m.Log, Now: m.Now, Notify: m.Notify, Tell: m.Outward.Tell,
		Host: m.Host, Clock: m.Clock, Journal: m.Journal, Directory: m.Directory, Authority: m.Authority, TPM: m.TPM, Disk: k,
	})
	a := &Agent{Machine: m, session: s}

	// These refer to features that are constructed further down.
	servers := func(ctx context.Context) []member.Status { return a.status.Reporter.Servers(ctx) }
	checkHost := func(ctx context.Context, text string) (agent.HostCheck, error) {
		return a.rollout.Host.Check(ctx, text)
	}
	etcdDiverged := func(ctx context.Context) bool { return a.restore.Repair.Diverged(ctx) }

	a.kubeProbes = kubeprobes.New(s, kubeprobes.Deps{Host: m.KubeHost, Services: k, Prober: func() kubeprobes.Prober { return a.prober }})
	a.prober = probes.New(s, probes.Deps{Host: m.Probes, Sources: []probes.Source{a.kubeProbes}, Kubelet: a.kubeProbes.Kubelet, Leaving: func() bool { return m.Journal.Done(StepLeaving) }})
	a.turns = turns.New(s, turns.Deps{Kubernetes: k, Etcd: k, Manifests: host.Upgrades, Configuration: host.Reconfigurer, Ledger: m.Authority, Disk: host.Disk, Verify: a.prober.Verify, CheckHost: checkHost})
	a.rollout = rollout.New(s, rollout.Deps{
		Revisions: m.Revisions, Program: m.Program, Programs: host.Programs, Upgrades: host.Upgrades, Gate: a.turns.Gate, Servers: servers,
		Turns: host.Turns, Trials: m.Trials, Host: m.HostTester,
	})
	a.link = onlink.New(s, onlink.Deps{Link: m.Link, Health: m.Health, EtcdDiverged: etcdDiverged})
	a.routing = routing.New(s, routing.Deps{
		Network: m.Network, Firewall: m.Firewall, Speaker: m.Speaker, Link: a.link, Journal: m.Journal,
		Pods: k, Services: a.kubeProbes.SharedWatch(), Assigner: m.Assigner, Servers: servers,
	})
	a.elasticIPs = elasticip.New(s, elasticip.Deps{
		Network: m.Network, Speaker: m.Speaker, Health: m.Health, Pods: k, StopSpeaker: a.routing.Announcer.Stop, StopLink: a.link.Stop, EtcdDiverged: etcdDiverged,
	})
	a.endpoint = endpoint.New(s, endpoint.Deps{Host: m.LocalEndpoint})
	a.systemPods = systempods.New(s, systempods.Deps{Host: m.KubeHost})
	a.joinPolicy = joinpolicy.New(s, joinpolicy.Deps{TPM: m.TPM})
	a.membership = membership.New(s, membership.Deps{
		Journal: m.Journal, Policy: a.joinPolicy.Policy, Etcd: k, Nodes: k, Join: k, Kubeadm: k,
		Addresses: a.elasticIPs, Spec: a.rollout.Spec, Upkeep: a.turns.Service,
	})
	a.formation = formation.New(s, formation.Deps{Journal: m.Journal, CAs: k, Kubeadm: k, Etcd: k, Version: a.rollout.Version.Install, Servers: servers})
	a.upkeep = upkeep.New(s, upkeep.Deps{
		Host: host, Certificates: m.Certificates, CAs: k, Names: k, Encryption: m.Encryption, Revisions: m.Revisions, Health: k,
		Turns: a.turns, Servers: servers, SuspendIPs: a.elasticIPs.Suspend, Yield: a.link.Yield, AgentOnTrial: a.rollout.Agent.OnTrial,
		Spec: a.rollout.Spec, Trials: m.Trials, HostTester: m.HostTester,
	})
	applier := apply.New(s, apply.Deps{Revisions: m.Revisions, Assigner: m.Assigner, Kubernetes: k, Spec: a.rollout.Spec, Servers: servers})
	a.restore = etcdrestore.New(s, etcdrestore.Deps{
		Restorer: host.Restorer, Etcd: host.Etcd, Journal: m.Journal, Encryption: m.Encryption, Revisions: m.Revisions,
		Upgrades: host.Upgrades, Kubernetes: k, InstallVersion: a.rollout.Version.Install, Publisher: host.Publisher,
	})
	a.allowlist = allowlist.New(s, allowlist.Deps{Firewall: m.Firewall, Store: m.Allowlist})
	a.serving = servingcerts.New(s, servingcerts.Deps{AdminAPI: m.AdminAPI})
	a.status = status.New(s, status.Deps{
		Network: m.Network, System: host.System, Etcd: host.Etcd, Doctor: m.Doctor, Kubernetes: k, SystemPods: a.systemPods.Failed,
		Speaker: addressUnits{a.routing.Announcer, a.link}, Roles: a.membership.Roles, Spec: a.rollout.Spec, Upkeep: a.turns.Service,
		JoinPolicy: a.joinPolicy.Policy.Status, RestoreProblem: a.restore.Roster.Problem,
		Removed: a.membership.Leaver.IsRemoved, Expired: a.upkeep.Certificates.Expired, Probes: a.prober,
	})
	a.server = newServer(a, applier)
	return a
}

// noopOutward discards progress notifications.
type noopOutward struct{}

func (noopOutward) Tell(member.Notice)        {}
func (noopOutward) Aim(string)                {}
func (noopOutward) Run(context.Context) error { return nil }
