package turns

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// Gate admits disruptive steps: Kubernetes and agent upgrades, reboots, CA renewals and defragmentation.
type Gate struct {
	session *session.Session
	service *Service
	etcd    etcdLister
	disk    seam.DiskSpace
	// fallback decides locally while the control planes run 6396cf5 or earlier, which do not coordinate
	// turns. It also decides on host settings while the ledger is unavailable, which they may repair.
	fallback *coordinator
	// Probes decides when the turn may end.
	Probes *ProbeGate
}

// Space is where a step writes, and how much. The zero value passes on a full disk.
type Space struct {
	Path  string
	Bytes int64
}

// Admit decides whether this server may proceed. unsafe is true if the obstacle is on this server.
func (g *Gate) Admit(ctx context.Context, r agent.TurnRequest, space Space) (v agent.TurnReply, unsafe bool) {
	spec := g.session.Cluster.Spec
	if why := Closed(spec.Upkeep, g.session.Now()); why != "" {
		return agent.TurnReply{Why: why, Yield: true}, false
	}
	facts := Safety{Spec: spec, Self: g.session.Self.Node.Private}
	if g.disk != nil && space.Path != "" {
		facts.Disk = g.disk.CheckSpace(space.Path, space.Bytes)
	}
	if facts.Disk == nil {
		if v = g.RequestTurn(ctx, r); !v.Granted {
			return v, false
		}
	}
	if g.session.IsControlPlane() {
		var err error
		if facts.Etcd, err = g.etcd.EtcdMembers(ctx); err != nil {
			return agent.TurnReply{Why: "cannot check etcd quorum: " + err.Error()}, false
		}
	}
	facts.Now = g.session.Now()
	if why := facts.Why(); why != "" {
		return agent.TurnReply{Why: why, Yield: true}, true
	}
	return v, false
}

// RequestTurn requests the turn from a control plane, without the safety check.
func (g *Gate) RequestTurn(ctx context.Context, r agent.TurnRequest) agent.TurnReply {
	reply, err := g.service.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepTurn, Turn: r})
	v := reply.Turn
	if errors.Is(err, agent.ErrRefused) || errors.Is(err, agent.ErrNoSuchCall) || err != nil && r.Task == member.TaskHost {
		v, err = g.fallback.answer(ctx, g.session.Self.Inst, r)
	}
	if err != nil {
		return agent.TurnReply{Why: "cannot request the upkeep turn from a control plane: " + err.Error()}
	}
	if !v.Granted {
		v.Why = cmp.Or(session.Sanitise(v.Why, 1000), "the control plane denied the request for the upkeep turn without giving a reason")
	}
	return v
}

// Intervals at which a server polls for its turn.
const (
	ClaimedPoll = 3 * time.Second // the server has claimed the turn
	waitingPoll = 5 * time.Second // the server is next in line
	longestPoll = 5 * time.Minute
)

// RetryDelay returns how long a server waits after a refusal. Servers further back in the queue poll less
// often.
func RetryDelay(v agent.TurnReply, claimed bool) time.Duration {
	if claimed {
		return ClaimedPoll
	}
	return min(waitingPoll+time.Duration(v.Ahead)*2*time.Second, longestPoll)
}
