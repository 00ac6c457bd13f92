package bootstrap

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// session is what all parts of a run share: who this server is, what it reports, and how
// it reaches the others. self, fabric and fence are there once connected; until then only
// the boot itself reads them.
type session struct {
	cluster   cluster.Cluster
	log       *slog.Logger
	now       func() time.Time
	board     *statusBoard
	self      Self
	fabric    Fabric
	fence     *fence
	connected atomic.Bool

	directory    *ownDirectory
	registration *registration
	clocks       *clocks
	preparation  *hostPreparation
	planeTurn    *planeTurn
	absences     *absences
	disk         nodeDisk

	// awaitsAgent says that this server lacks only the pinned agent to join. For the exchange
	// that counts as ready.
	awaitsAgent atomic.Bool

	flagsMu sync.Mutex
	flags   Flags // as gossip was last told
}

// nodeDisk reports what kubeadm has left on this server's disk.
type nodeDisk interface {
	Initialised() bool
	Joined() bool
}

// hasNode reports whether kubeadm has created a node on this disk.
func (s *session) hasNode() bool { return s.disk.Joined() || s.disk.Initialised() }

// joining says that this server booted with joining user-data: it has no vote,
// and comes to a cluster that has formed.
func (s *session) joining() bool { return s.cluster.Spec.Join.CA != "" }

func (s *session) isControlPlane() bool { return s.board.read().Role == member.ControlPlane }

// controlPlanes are the servers to ask: the leader of the decree first, because
// it is the first that can answer, then whoever gossip says can. A leader that
// gossip does not see comes last: each attempt there takes seconds.
func (s *session) controlPlanes(d election.Decree) []agent.Peer {
	var out []agent.Peer
	seen := false
	for _, p := range s.fabric.Gossip.Peers() {
		switch {
		case p.Inst == d.Leader.Inst:
			seen = true
		case p.ControlPlane && p.Inst != s.self.Inst:
			out = append(out, agent.Peer{Inst: p.Inst, Address: p.Address})
		}
	}
	if d.Mine || !d.Leader.Address.IsValid() {
		return out
	}
	at := len(out)
	if seen {
		at = 0
	}
	return slices.Insert(out, at, agent.Peer{Inst: d.Leader.Inst, Address: d.Leader.Address})
}

// askControlPlane asks one control plane after the other until one answers.
func (s *session) askControlPlane(ctx context.Context, d election.Decree, ask func(context.Context, agent.Peer) error) error {
	return askOne(ctx, s.controlPlanes(d), ask)
}

func askOne(ctx context.Context, planes []agent.Peer, ask func(context.Context, agent.Peer) error) error {
	const each = 20 * time.Second
	var errs []error
	for _, p := range planes {
		one, cancel := context.WithTimeout(ctx, each)
		err := ask(one, p)
		cancel()
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return errors.New("no control plane is visible; power one on, or check that this server can reach its gossip port")
	}
	return errors.Join(slices.CompactFunc(errs, func(a, b error) bool { return a.Error() == b.Error() })...)
}

// answer is one server's status, or why there is none.
type answer struct {
	peer   Peer
	status member.Status
	err    error
	asked  time.Time
	took   time.Duration
	unseen bool // it is a member that gossip does not see
	more   agent.LookReply
}

// askEach bounds one server's answer to status.
const askEach = 2 * time.Second

// askAll asks every server in sight at once.
func (s *session) askAll(ctx context.Context) []answer {
	return s.askEvery(ctx, s.fabric.Gossip.Peers())
}

func (s *session) askEvery(ctx context.Context, peers []Peer) []answer {
	answers := make([]answer, len(peers))
	var all sync.WaitGroup
	for i, p := range peers {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, askEach)
			defer cancel()
			asked := s.now()
			status, err := s.fabric.Calls.Status(ctx, agent.Peer{Inst: p.Inst, Address: p.Address})
			answers[i] = answer{peer: p, status: status, err: err, asked: asked, took: s.now().Sub(asked)}
		})
	}
	all.Wait()
	return answers
}

// peer finds an instance by gossip, or the leader by the decree.
func (s *session) peer(inst string) (agent.Peer, bool) {
	for _, p := range s.fabric.Gossip.Peers() {
		if p.Inst == inst {
			return agent.Peer{Inst: inst, Address: p.Address}, true
		}
	}
	if d := s.fence.read(); d.Leader.Inst == inst && d.Leader.Address.IsValid() {
		return agent.Peer{Inst: inst, Address: d.Leader.Address}, true
	}
	return agent.Peer{}, false
}

// setFlags changes what this server says of itself. Gossip hears of it under the
// lock: the last to speak must be the one that knows most.
func (s *session) setFlags(change func(*Flags)) {
	s.flagsMu.Lock()
	defer s.flagsMu.Unlock()
	next := s.flags
	next.Eligible, next.Joining = s.self.Eligible, s.joining()
	change(&next)
	if next != s.flags {
		s.flags = next
		s.fabric.Gossip.SetFlags(next)
	}
}

// awaitDecree returns the first decree that is good enough. Meanwhile this server
// waits for what the fence waits for.
func (s *session) awaitDecree(ctx context.Context, good func(election.Decree) bool) (election.Decree, error) {
	return s.fence.await(ctx, func(d election.Decree, explanation string) bool {
		if good(d) {
			s.board.wait("")
			return true
		}
		s.board.wait(explanation)
		return false
	})
}
