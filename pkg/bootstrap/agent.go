package bootstrap

import (
	"context"
	"log/slog"
	"sync"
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

// Agent is one run of the flow. Each part owns one concern, with what it remembers.
type Agent struct {
	Machine
	*session
	server *Server

	network      *hostNetwork
	host         *hostPreparation
	voter        *voter
	fitness      *fitnessWatch
	registration *registration
	keeper       *directoryKeeper
	elasticIPs   *elasticIPs
	announcer    *announcer
	services     *serviceFollower
	node         *nodeBuilder
	nodeWatch    *nodeWatch
	spec         *specFollower
	exchange     *agentExchange
	certificates *certificateKeeper
	leaving      *leaving
	scaleDown    *scaleDown
	upkeeper     *upkeeper
	etcdRepair   *etcdRepair
}

// New prepares a run.
func New(m Machine) *Agent {
	if m.Outward == nil {
		m.Outward = silent{}
	}
	s := &session{cluster: m.Cluster, log: m.Log, now: m.Now, board: newStatusBoard(m.Log, m.Notify, m.Now)}
	s.board.entered = func() { m.Outward.Tell(member.NoticeOf(m.Cluster.Metadata.Name, s.board.read())) }

	absences, surplus, known := &absences{}, &surplus{}, &specWatch{}
	host := &hostPreparation{session: s, host: m.Host, done: make(chan struct{})}
	clocks := &clocks{session: s, own: m.Clock}
	fitness := &fitnessWatch{session: s, host: host, clocks: clocks, again: make(chan struct{}, 1)}
	directory := &ownDirectory{session: s, db: m.Directory, authority: m.Authority, news: make(chan struct{}, 1)}
	registration := &registration{session: s, journal: m.Journal, directory: directory, knocker: &knocker{session: s, tpm: m.TPM}}
	announcer := &announcer{session: s, speaker: m.Speaker, pods: m.Kubernetes, wake: make(chan struct{}, 1), heard: lastHeard{}}
	ips := &elasticIPs{session: s, network: m.Network, speaker: m.Speaker, announcer: announcer, health: m.Health, pods: m.Kubernetes}
	leaving := &leaving{session: s, journal: m.Journal, kubeadm: m.Kubernetes, directory: directory, registration: registration, ips: ips, ordered: make(chan struct{})}
	leaving.order = sync.OnceFunc(func() { close(leaving.ordered) })
	removals := &removals{session: s, directory: directory, kubernetes: m.Kubernetes, absences: absences}
	status := &statusServer{session: s, network: m.Network, kubernetes: m.Kubernetes, directory: directory, known: known, surplus: surplus, absences: absences, hands: m.Upkeep}
	announcer.servers = status.Servers
	exchange := &agentExchange{session: s, program: m.Program, servers: status.Servers, heard: lastHeard{}}
	certificates := &certificateKeeper{session: s, certificates: m.Certificates, cas: m.Kubernetes, names: m.Kubernetes, revisions: m.Revisions, clocks: clocks,
		turn: &planeTurn{session: s, directory: directory}, registration: registration, exchange: exchange}
	a := &Agent{
		Machine: m, session: s,
		server: &Server{
			statusServer: status,
			fenceServer:  &fenceServer{session: s, servers: status.Servers},
			ownDirectory: directory,
			roleServer:   &roleServer{session: s, directory: directory, nodes: m.Kubernetes, removals: removals, surplus: surplus},
			joinServer:   &joinServer{session: s, directory: directory, kubernetes: m.Kubernetes},
			specServer:   &specServer{session: s, revisions: m.Revisions, known: known, directory: directory, program: m.Program, assigner: m.Assigner},
			leaving:      leaving,
			removals:     removals,

			encryptionServer: &encryptionServer{session: s, encryption: m.Encryption, directory: directory},
		},
		network:      &hostNetwork{session: s, network: m.Network, firewall: m.Firewall, speaker: m.Speaker, journal: m.Journal, kubeadm: m.Kubernetes},
		host:         host,
		voter:        &voter{session: s, cas: m.Kubernetes, fitness: fitness, absences: absences},
		fitness:      fitness,
		registration: registration,
		keeper:       &directoryKeeper{session: s, directory: directory, registration: registration, spec: known, authority: m.Authority, kubernetes: m.Kubernetes},
		elasticIPs:   ips,
		announcer:    announcer,
		services:     &serviceFollower{session: s, watch: m.Kubernetes, announcer: announcer, network: m.Network},
		node:         &nodeBuilder{session: s, journal: m.Journal, kubernetes: m.Kubernetes, host: host, clocks: clocks, directory: directory, registration: registration},
		nodeWatch:    &nodeWatch{session: s, nodes: m.Kubernetes, etcd: m.Kubernetes, directory: directory, leaving: leaving, removals: removals, certificates: certificates, announcer: announcer},
		spec:         &specFollower{session: s, revisions: m.Revisions, known: known, directory: directory, registration: registration, exchange: exchange},
		exchange:     exchange,
		certificates: certificates,
		leaving:      leaving,
		scaleDown:    &scaleDown{session: s, journal: m.Journal, known: known, directory: directory, leaving: leaving},
	}
	addUpkeep(a)
	addRestore(a)
	addDoor(a)
	a.server.lookout = &lookout{session: s, status: status, doctor: m.Doctor, announcer: announcer, upkeep: a.server.upkeepServer}
	return a
}

// addUpkeep adds the parts that keep a running cluster.
func addUpkeep(a *Agent) {
	s, hands, server, turn := a.session, a.Upkeep, a.server, a.certificates.turn
	status := &upkeepStatus{session: s, upgrades: hands.Upgrades}
	server.upkeepServer = &upkeepServer{session: s, directory: server.ownDirectory, kubernetes: a.Kubernetes, upgrades: hands.Upgrades}
	server.turns = newCoordinator(s, server.statusServer.members, a.Authority)
	gate := newGate(s, server.upkeepServer, server.statusServer.members, a.Kubernetes, hands.Disk)
	a.exchange.gate = gate
	server.snapshotKeeper = &snapshotKeeper{session: s, store: hands.Snapshots, etcd: hands.Etcd, server: server.upkeepServer, rows: server.knownRows}
	server.caRenewal = &caRenewal{session: s, cas: hands.CAs, directory: server.ownDirectory, server: server.upkeepServer}
	a.node.version = &joinVersion{session: s, programs: hands.Programs, upgrades: hands.Upgrades, members: server.statusServer.members}
	a.scaleDown.drainer = &drainer{session: s, server: server.upkeepServer}
	a.upkeeper = &upkeeper{
		session: s, turns: hands.Turns, status: status, kubernetes: a.Kubernetes, server: server.upkeepServer,
		planeTurn: turn, ips: a.elasticIPs, gate: gate, drainer: &drainer{session: s, server: server.upkeepServer},
		tasks: []task{
			&kubernetesUpgrade{session: s, status: status, programs: hands.Programs, upgrades: hands.Upgrades, snapshots: server.snapshotKeeper, renewer: a.certificates},
			server.caRenewal,
			&defrag{session: s, status: status, etcd: hands.Etcd, hands: hands.Defragmenter},
			&reboot{session: s, status: status, system: hands.System},
		},
	}
}

// addRestore adds the parts that bring etcd back, one member or all.
func addRestore(a *Agent) {
	s, hands, server := a.session, a.Upkeep, a.server
	server.roster = &roster{session: s, directory: server.ownDirectory, rows: server.knownRows}
	server.lives = &lives{
		session: s, hands: hands.Restorer, etcd: hands.Etcd, journal: a.Journal, kubernetes: a.Kubernetes, encryption: a.Encryption,
		directory: server.ownDirectory, registration: a.registration, node: a.node, ordered: make(chan struct{}, 1),
		rebuilder: &rebuilder{session: s, hands: hands.Restorer, journal: a.Journal, kubernetes: a.Kubernetes, revisions: a.Revisions,
			directory: server.ownDirectory, registration: a.registration, node: a.node},
	}
	a.etcdRepair = &etcdRepair{session: s, etcd: hands.Etcd, hands: hands.Restorer, kubeadm: a.Kubernetes, turn: a.certificates.turn, held: func() bool { return server.holds() || server.roster.problem.Load() != nil }}
	a.elasticIPs.differs = a.etcdRepair.differsNow
}

// addDoor adds the parts that decide who may join, and keep the members' keys.
func addDoor(a *Agent) {
	server := a.server
	door := &doorServer{session: a.session, directory: server.ownDirectory, absences: a.voter.absences, tpm: a.TPM}
	server.doorServer, server.roleServer.door, server.statusServer.door = door, door, door
	server.keyKeeper = &keyKeeper{session: a.session, door: door, registration: a.registration, members: server.statusServer.members, begun: make(chan struct{}, 1)}
}

// silent tells nobody.
type silent struct{}

func (silent) Tell(member.Notice)        {}
func (silent) Aim(string)                {}
func (silent) Run(context.Context) error { return nil }
