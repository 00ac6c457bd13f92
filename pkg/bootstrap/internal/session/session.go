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

// Session holds what all features share during one run: this server's identity, its status, and the
// connections to its peers. Self, Fabric and Fence are valid once Connected is true; until then, only the
// boot sequence may read them.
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
	Registration     *Registration
	Clocks           *Clocks
	Preparation      *HostPreparation
	ControlPlaneLock *ControlPlaneLock
	Absences         *Absences
	disk             NodeDisk

	// AwaitsAgent is true if this server needs only the pinned agent before it can join. Agent upgrades
	// treat that as ready.
	AwaitsAgent atomic.Bool

	flagsMu sync.Mutex
	flags   seam.Flags // as last published through gossip
}

// NodeDisk reports what kubeadm has left on this server's disk.
type NodeDisk interface {
	Initialised() bool
	Joined() bool
}

// HasNode reports whether kubeadm has created a node on this disk.
func (s *Session) HasNode() bool { return s.disk.Joined() || s.disk.Initialised() }

// Joining reports whether this server booted with joining user-data. Such a server joins a formed cluster
// and never votes.
func (s *Session) Joining() bool { return s.Cluster.Spec.Join.CA != "" }

// IsControlPlane reports whether this server has the control plane role.
func (s *Session) IsControlPlane() bool { return s.Board.Read().Role == member.ControlPlane }

// ControlPlanes returns the control planes to call, in order. The decree's leader is first, because it is
// the first to become available, followed by those that gossip reports. If gossip does not see the leader,
// it is last, because each attempt to reach it takes seconds.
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

// CallControlPlane tries each control plane in order until a call succeeds.
func (s *Session) CallControlPlane(ctx context.Context, d election.Decree, call func(context.Context, agent.Peer) error) error {
	return CallFirst(ctx, s.ControlPlanes(d), call)
}

// CallFirst tries the given control planes in order until a call succeeds.
func CallFirst(ctx context.Context, planes []agent.Peer, call func(context.Context, agent.Peer) error) error {
	const timeout = 20 * time.Second
	var errs []error
	for _, p := range planes {
		one, cancel := context.WithTimeout(ctx, timeout)
		err := call(one, p)
		cancel()
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return errors.New("no control plane is reachable; power one on, or check that this server can reach a control plane's gossip port")
	}
	return errors.Join(slices.CompactFunc(errs, func(a, b error) bool { return a.Error() == b.Error() })...)
}

// Reply is one server's status, or the error from requesting it.
type Reply struct {
	Peer        seam.Peer
	Status      member.Status
	Err         error
	Sent        time.Time
	Took        time.Duration
	Unreachable bool // the server is a member, but gossip does not see it
	Details     agent.LookReply
}

// StatusTimeout bounds a status request to one server.
const StatusTimeout = 2 * time.Second

// QueryAll requests the status of all reachable servers concurrently.
func (s *Session) QueryAll(ctx context.Context) []Reply {
	return s.Query(ctx, s.Fabric.Gossip.Peers())
}

// Query requests the status of the given peers concurrently. The replies are in the same order.
func (s *Session) Query(ctx context.Context, peers []seam.Peer) []Reply {
	replies := make([]Reply, len(peers))
	var all sync.WaitGroup
	for i, p := range peers {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
			defer cancel()
			sent := s.Now()
			status, err := s.Fabric.Calls.Status(ctx, agent.Peer{Inst: p.Inst, Address: p.Address})
			replies[i] = Reply{Peer: p, Status: status, Err: err, Sent: sent, Took: s.Now().Sub(sent)}
		})
	}
	all.Wait()
	return replies
}

// Peer looks up an instance in gossip, falling back to the decree's leader.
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

// SetFlags updates this server's gossip flags. It publishes them under the lock, so that an older update
// cannot overwrite a newer one.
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

// AwaitDecree returns the first decree that good accepts. In the meantime, status shows the fence's wait
// reason.
func (s *Session) AwaitDecree(ctx context.Context, good func(election.Decree) bool) (election.Decree, error) {
	return s.Fence.Await(ctx, func(d election.Decree, explanation string) bool {
		if good(d) {
			s.Board.SetWaiting("")
			return true
		}
		if explanation != "" {
			explanation = "the cluster: " + explanation
		}
		s.Board.SetWaiting(explanation)
		return false
	})
}
