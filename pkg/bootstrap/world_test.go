package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// world is a set of servers in memory, each running the real flow and the real
// election over fakes that keep state. It outlives the agents: what a server
// wrote stays on its disk through a power loss.
type world struct {
	t       *testing.T
	cluster cluster.Cluster
	// watchEvery is for tests of hours, where the person who watches status costs most.
	watchEvery time.Duration

	mu            sync.Mutex
	servers       map[string]*testServer // by inst
	inits         []string               // the ledger: who ran kubeadm init
	joins         []string
	rows          []member.Member
	bound         map[string]string // inst -> key
	approved      map[string]bool   // hardware
	holder        string            // of the turn to join
	token         int64
	renewed       time.Time     // when the holder last did
	joinTurnLasts time.Duration // without a renewal; 0 means no limit
	releaseFails  bool
	clockUnsynced bool
	book          book
	applying      []string // who is there to apply the add-ons
	addonsSlow    bool
	graves        graves
	shelf         *shelf      // the agents' programs, where they count
	seals         *seals      // Kubernetes' certificates, where they count
	learner       *testServer // of etcd, which takes one
	did           []string    // by upkeep, in order
	removed       string      // instance that was removed from the directory
	turns         turnsWorld

	// onStart and onJoin, if set, are called when an agent starts and when a control plane runs kubeadm join.
	onStart func(*testServer, cluster.Cluster)
	onJoin  func(*testServer)
}

// testServer is one server with its disk.
type testServer struct {
	database fakeDatabase

	// A server reaches no peer while a switch has failed, or while its own settings cut it off.
	partitioned, cutOff atomic.Bool
	released            bool        // its agent cannot try a revision, as in 15ca649
	diskFull            atomic.Bool // nothing can be written to /var/lib/muster

	world   *world
	heard   chan struct{} // a change of gossip, until it is read
	inst    string
	name    string
	address netip.Addr
	device  device.Device

	skew        atomic.Int64 // of its clock, in nanoseconds
	state       election.State
	journal     map[string]string // step -> start or done
	epoch       uint64            // of the journal
	nodeCA      string            // of the node on the disk
	down        atomic.Bool       // what ran was stopped because it is void
	stands      bool
	standsEpoch uint64
	ca          []byte         // its own, or the cluster's
	agentCA     string         // that signed its leaf
	expect      int            // of this server's own user-data, if it is another
	joinCA      string         // of joining user-data
	invitation  cluster.Secret // in it
	tpm         string         // its endorsement key
	keys        fakeKeys
	doctor      fakeDoctor
	ownCAs      int    // times that it made or read CAs to lead with
	origin      string // what is said of this instance's beginning
	traces      string // of a cluster on its disk
	buried      string // why nothing on its disk may start

	directoryDown atomic.Bool // as down, of the directory
	outside       outside
	kept          member.Spec // revision of the spec on its disk
	upkept        upkept
	starts        int // of its agent

	running    bool
	currentRun atomic.Pointer[Agent]
	connected  atomic.Pointer[Server]
	stop       context.CancelFunc
	done       chan error
	healthy    bool
	promoted   bool // its etcd votes
	etcdData   bool // on its disk
	outlived   bool // kubeadm join runs on from a former agent
	// behind is a voter whose vote its etcd has not heard of; knowsLearner: it calls it a learner.
	behind       string
	knowsLearner bool
	health       chan bool
	addresses    []netip.Prefix
	joinedWith   plan.Join
	signs        atomic.Bool
	enrolled     atomic.Bool
	key          string // of its certificate requests
	flags        Flags
	twin         netip.Addr // where a copy of this disk answers
	// initFails makes that many kubeadm inits fail; initBlocks holds one.
	initFails  int
	joinFails  int // each loses the turn to another
	joinNever  bool
	initBlocks chan struct{}
	// These many attempts fail before one goes well.
	settleFails, connectFails, prepareFails int

	prepareHangs bool
	prepareError error // returned by every attempt

	resumed                   int // times
	installFails              int
	saveFails, directoryFails bool
	notReady                  bool
	nodeDeleted               bool         // from Kubernetes
	etcdFull                  bool         // it takes no writes
	returned                  []string     // what its node was made again as
	marks                     []plan.Marks // that its node was given
	prepare                   func(context.Context, func(member.Preparation)) error
	firewall                  member.FirewallStatus
	guarded                   plan.Firewall   // as Firewall was told
	allowlist                 agent.Allowlist // as stored
	allowlistCalls            atomic.Int64
	filter                    string            // the sentence about the reverse path filter
	directoryPeers            []netip.Addr      // as Directory.Start was last told
	generation                uint64            // that Directory.Start was last told
	pods                      map[string]string // static ones, by manifest
	speaking                  speaking
	link                      linkProcess
	localEndpoint             fakeLocalEndpoint
	strays                    []plan.Stray
	balancers                 balancers
}

func newWorld(t *testing.T, controlPlanes, workers int) *world {
	w := &world{t: t, servers: map[string]*testServer{}, bound: map[string]string{}, approved: map[string]bool{}, book: book{mirror: map[string]member.Record{}, tpms: map[string]string{}, founded: time.Now()}}
	n := controlPlanes + workers
	w.cluster.Spec = cluster.Spec{
		ID:      "0123456789abcdef0123456789abcdef",
		Servers: cluster.Servers{Expect: n, ControlPlanes: controlPlanes, Quorum: cluster.QuorumSafe, Eligible: cluster.Eligible{Hostname: "cp*"}},
		Time:    cluster.TimePolicy{Require: cluster.TimeSync},
		Network: cluster.Network{ElasticIPs: []cluster.ElasticIP{{Address: netip.MustParsePrefix("203.0.113.10/32"), On: "control-planes"}},
			BGP: cluster.BGP{ControlPlane: cluster.SpeakerBuiltin}},
		Kubernetes: cluster.Kubernetes{Endpoint: cluster.Endpoint{Address: "203.0.113.10:6443"}},
	}
	for i := range n {
		name := fmt.Sprintf("cp%d", i+1)
		if i >= controlPlanes {
			name = fmt.Sprintf("w%d", i+1-controlPlanes)
		}
		w.add(name, i)
	}
	return w
}

func (w *world) add(name string, i int) {
	address := netip.AddrFrom4([4]byte{10, 0, byte(i / 128), byte(2*i + 1)})
	s := &testServer{
		world: w, heard: make(chan struct{}, 1), inst: fmt.Sprintf("%032x", 100+i), name: name, address: address,
		journal: map[string]string{}, key: "key-of-" + name, ca: makeTestCA(),
		device: device.Device{ID: "dev-" + name, Hostname: name, Addresses: []device.Address{
			{Prefix: netip.PrefixFrom(address, 31), Gateway: address.Prev()}}},
	}
	hw := fmt.Sprintf("%032x", 500+i)
	s.state, _, _ = election.Settle(nil, election.FromSpec(w.cluster.Spec), election.Hardware{HW: hw}, s.inst)
	w.servers[s.inst] = s
}

func (w *world) named(name string) *testServer {
	for _, s := range w.servers {
		if s.name == name {
			return s
		}
	}
	w.t.Fatalf("no server %s", name)
	return nil
}

// agent is the run of this server's agent, nil before the first.
func (s *testServer) agent() *Agent { return s.currentRun.Load() }

// server is what peers last reached at this address. It is atomic because tests read it
// while an agent starts.
func (s *testServer) server() *Server { return s.connected.Load() }

func (s *testServer) isolated() bool { return s.partitioned.Load() || s.cutOff.Load() }

func (s *testServer) reaches(p *testServer) bool { return s == p || !s.isolated() && !p.isolated() }

// gossip wakes whoever watches the roll call.
func (w *world) gossip() {
	if w.turns.quiet.Load() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.servers {
		select {
		case s.heard <- struct{}{}:
		default: // one is waiting to be read
		}
	}
}

func (w *world) ledger() (inits, joins []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.inits), slices.Clone(w.joins)
}

// Metadata, Host, Clock, Journal, StateStore.

func (s *testServer) Device(context.Context, func(error)) (device.Device, error) {
	d := s.device
	d.EventsURL = "http://10.0.0.1/events"
	return d, nil
}
func (s *testServer) Prepare(ctx context.Context, report func(member.Preparation)) error {
	if s.prepare != nil {
		return s.prepare(ctx, report)
	}
	report(member.Preparation{Step: "containerd"})
	if s.prepareHangs {
		return session.Sleep(ctx, 24*time.Hour)
	}
	if s.prepareError != nil {
		return s.prepareError
	}
	if s.prepareFails > 0 {
		s.prepareFails--
		return errors.New("swap is on")
	}
	return session.Sleep(ctx, time.Second)
}

// now is this server's clock, which may be wrong and may jump.
func (s *testServer) now() time.Time { return time.Now().Add(time.Duration(s.skew.Load())) }

func (s *testServer) Synchronised() (bool, error) { return !s.world.clockUnsynced, nil }
func (s *testServer) Save(st election.State) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	if s.saveFails {
		return errors.New("the disk is full")
	}
	s.state = st
	return nil
}
func (s *testServer) Done(step string) bool {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	return s.journal[step] == "done"
}
func (s *testServer) Enter(epoch uint64) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	if s.epoch != epoch {
		s.epoch = epoch
		clear(s.journal)
	}
	return nil
}
func (s *testServer) Finish(step string) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	s.journal[step] = "done"
	return nil
}

// outside hears what a server tells listeners outside.
type outside struct {
	mu    sync.Mutex
	heard []member.Notice
	aims  []string
}

func (o *outside) Tell(n member.Notice) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.heard = append(o.heard, n)
}

func (o *outside) Aim(at string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.aims = append(o.aims, at)
}

func (o *outside) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// noSearch is for servers that gossip brings together.
type noSearch struct{}

func (noSearch) Report() member.Discovery { return member.Discovery{} }

// Gossip.

func (s *testServer) Peers() []Peer {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	out := make([]Peer, 0, len(s.world.servers))
	for _, p := range s.world.servers {
		if p.running && s.reaches(p) && (p == s || p.Enrolled() || !s.keys.State().Shut()) {
			f := p.flags
			f.Eligible = p.name[0] == 'c'
			out = append(out, Peer{Inst: p.inst, HW: p.state.Hardware.HW, Address: p.address, Switch: p.device.Switch, Flags: f})
		}
		if p == s && s.twin.IsValid() {
			out = append(out, Peer{Inst: s.inst, HW: s.state.Hardware.HW, Address: s.twin})
		}
	}
	return out
}

func (s *testServer) Changes() <-chan struct{} { return s.heard }

func (s *testServer) SetFlags(f Flags) {
	s.world.mu.Lock()
	s.flags = f
	s.world.mu.Unlock()
	s.world.gossip()
}

// Trust.

func (s *testServer) EnsureAgentCA() (string, error)       { return "agent-ca-of-" + s.name, nil }
func (s *testServer) AgentCA() ([]byte, error)             { return []byte("agent-ca"), nil }
func (s *testServer) AdoptAgentCA([]byte, string) error    { s.signs.Store(true); return nil }
func (s *testServer) CanSign() bool                        { return s.signs.Load() }
func (s *testServer) CSR() ([]byte, error)                 { return []byte(s.inst + "/" + s.key), nil }
func (s *testServer) Enrolled() bool                       { return s.enrolled.Load() }
func (s *testServer) Receiver() ([]byte, error)            { return []byte(s.inst), nil }
func (s *testServer) Seal(_, plain []byte) ([]byte, error) { return plain, nil }
func (s *testServer) Open(sealed []byte) ([]byte, error)   { return sealed, nil }
func (s *testServer) Lead(pinned string) error {
	if pinned != "agent-ca-of-"+s.name && !s.signs.Load() { // else it has adopted that CA
		return errors.New("another server's agent CA")
	}
	s.signs.Store(true)
	return nil
}
func (s *testServer) KeyOf(csr []byte) (string, error) {
	_, key, ok := strings.Cut(string(csr), "/")
	if !ok {
		return "", errors.New("no certificate request")
	}
	return key, nil
}
func (s *testServer) Sign(from agent.Caller, csr []byte) (agent.Enrolment, error) {
	if !strings.HasPrefix(string(csr), from.Inst+"/") {
		return agent.Enrolment{}, errors.New("request of another instance")
	}
	return agent.Enrolment{Leaf: csr, CA: []byte("agent-ca")}, nil
}
func (s *testServer) Install(e agent.Enrolment, pinned string) error {
	s.agentCA = pinned
	if s.installFails > 0 {
		s.installFails--
		return errors.New("the answer was lost")
	}
	s.enrolled.Store(string(e.Leaf) == s.inst+"/"+s.key)
	return nil
}
