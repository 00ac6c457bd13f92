package session

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Session is what all parts of a run share: who this server is, what it reports, and how
// it reaches the others. self, fabric and fence are there once connected; until then only
// the boot itself reads them.
type Session struct {
	Cluster   cluster.Cluster
	Log       *slog.Logger
	Now       func() time.Time
	Board     *Board
	Self      seam.Self
	Fabric    seam.Fabric
	Fence     *Fence
	Connected atomic.Bool

	Directory        *LocalDirectory
	Registration     *registration
	Clocks           *clocks
	Preparation      *hostPreparation
	ControlPlaneLock *ControlPlaneLock
	Absences         *absences
	disk             NodeDisk

	// AwaitsAgent says that this server lacks only the pinned agent to join. For the exchange
	// that counts as ready.
	AwaitsAgent atomic.Bool

	flagsMu sync.Mutex
	flags   seam.Flags // as gossip was last told
}

// NodeDisk reports what kubeadm has left on this server's disk.
type NodeDisk interface {
	Initialised() bool
	Joined() bool
}

// HasNode reports whether kubeadm has created a node on this disk.
func (s *Session) HasNode() bool { return s.disk.Joined() || s.disk.Initialised() }

// Joining says that this server booted with joining user-data: it has no vote,
// and comes to a cluster that has formed.
func (s *Session) Joining() bool { return s.Cluster.Spec.Join.CA != "" }

func (s *Session) IsControlPlane() bool { return s.Board.Read().Role == member.ControlPlane }

// ControlPlanes are the servers to ask: the leader of the decree first, because
// it is the first that can answer, then whoever gossip says can. A leader that
// gossip does not see comes last: each attempt there takes seconds.
func (s *Session) ControlPlanes(d election.Decree) []agent.Peer {
	var out []agent.Peer
	seen := false
	for _, p := range s.Fabric.Gossip.Peers() {
		switch {
		case p.Inst == d.Leader.Inst:
			seen = true
		case p.ControlPlane && p.Inst != s.Self.Inst:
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

// CallControlPlane asks one control plane after the other until one answers.
func (s *Session) CallControlPlane(ctx context.Context, d election.Decree, ask func(context.Context, agent.Peer) error) error {
	return CallFirst(ctx, s.ControlPlanes(d), ask)
}

func CallFirst(ctx context.Context, planes []agent.Peer, ask func(context.Context, agent.Peer) error) error {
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

// Reply is one server's status, or why there is none.
type Reply struct {
	Peer        seam.Peer
	Status      member.Status
	Err         error
	Sent        time.Time
	Took        time.Duration
	Unreachable bool // it is a member that gossip does not see
	Details     agent.LookReply
}

// StatusTimeout bounds one server's answer to status.
const StatusTimeout = 2 * time.Second

// QueryAll asks every server in sight at once.
func (s *Session) QueryAll(ctx context.Context) []Reply {
	return s.Query(ctx, s.Fabric.Gossip.Peers())
}

func (s *Session) Query(ctx context.Context, peers []seam.Peer) []Reply {
	answers := make([]Reply, len(peers))
	var all sync.WaitGroup
	for i, p := range peers {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
			defer cancel()
			asked := s.Now()
			status, err := s.Fabric.Calls.Status(ctx, agent.Peer{Inst: p.Inst, Address: p.Address})
			answers[i] = Reply{Peer: p, Status: status, Err: err, Sent: asked, Took: s.Now().Sub(asked)}
		})
	}
	all.Wait()
	return answers
}

// Peer finds an instance by gossip, or the leader by the decree.
func (s *Session) Peer(inst string) (agent.Peer, bool) {
	for _, p := range s.Fabric.Gossip.Peers() {
		if p.Inst == inst {
			return agent.Peer{Inst: inst, Address: p.Address}, true
		}
	}
	if d := s.Fence.Decree(); d.Leader.Inst == inst && d.Leader.Address.IsValid() {
		return agent.Peer{Inst: inst, Address: d.Leader.Address}, true
	}
	return agent.Peer{}, false
}

// SetFlags changes what this server says of itself. Gossip hears of it under the
// lock: the last to speak must be the one that knows most.
func (s *Session) SetFlags(change func(*seam.Flags)) {
	s.flagsMu.Lock()
	defer s.flagsMu.Unlock()
	next := s.flags
	next.Eligible, next.Joining = s.Self.Eligible, s.Joining()
	change(&next)
	if next != s.flags {
		s.flags = next
		s.Fabric.Gossip.SetFlags(next)
	}
}

// AwaitDecree returns the first decree that is good enough. Meanwhile this server
// waits for what the fence waits for.
func (s *Session) AwaitDecree(ctx context.Context, good func(election.Decree) bool) (election.Decree, error) {
	return s.Fence.Await(ctx, func(d election.Decree, explanation string) bool {
		if good(d) {
			s.Board.SetWaiting("")
			return true
		}
		s.Board.SetWaiting(explanation)
		return false
	})
}
