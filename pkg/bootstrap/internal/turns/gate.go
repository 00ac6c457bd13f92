package turns

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
)

// Gate is what every disruptive step has to pass: upgrades of Kubernetes and of the agent, reboots,
// CA renewals and defragmentation.
type Gate struct {
	run    *session.Session
	planes *Service
	etcd   etcdLister
	disk   seam.DiskSpace
	// fallback decides here while the control planes run 6396cf5 or earlier, which coordinate no turns.
	fallback *coordinator
}

// SpaceFunc returns where a step writes, and how much.
type SpaceFunc func(context.Context) (path string, bytes int64)

// Admit says whether this server may go ahead. unsafe says that the obstacle is on this server.
func (g *Gate) Admit(ctx context.Context, r agent.TurnRequest, space SpaceFunc) (v agent.TurnReply, unsafe bool) {
	spec := g.run.Cluster.Spec
	if why := Closed(spec.Upkeep, g.run.Now()); why != "" {
		return agent.TurnReply{Why: why, Yield: true}, false
	}
	facts := Safety{Spec: spec, Self: g.run.Self.Node.Private}
	if g.disk != nil {
		facts.Disk = g.disk.CheckSpace(space(ctx))
	}
	if facts.Disk == nil {
		if v = g.ask(ctx, r); !v.Granted {
			return v, false
		}
	}
	if g.run.IsControlPlane() {
		var err error
		if facts.Etcd, err = g.etcd.EtcdMembers(ctx); err != nil {
			return agent.TurnReply{Why: "checking the quorum of etcd: " + err.Error()}, false
		}
	}
	facts.Now = g.run.Now()
	if why := facts.Why(); why != "" {
		return agent.TurnReply{Why: why, Yield: true}, true
	}
	return v, false
}

// ask asks a control plane for the turn.
func (g *Gate) ask(ctx context.Context, r agent.TurnRequest) agent.TurnReply {
	reply, err := g.planes.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepTurn, Turn: r})
	v := reply.Turn
	if errors.Is(err, agent.ErrRefused) || errors.Is(err, agent.ErrNoSuchCall) {
		v, err = g.fallback.answer(ctx, g.run.Self.Inst, r)
	}
	if err != nil {
		return agent.TurnReply{Why: "asking a control plane for the turn: " + err.Error()}
	}
	if !v.Granted {
		v.Why = cmp.Or(session.Sanitise(v.Why, 1000), "the control plane gave no reason")
	}
	return v
}

// How often a server asks for its turn.
const (
	ClaimedPoll = 3 * time.Second // it has claimed the turn
	waitingPoll = 5 * time.Second // it is next in line
	longestPoll = 5 * time.Minute
)

// RetryDelay is how long a server waits after a refusal. One that is far from its turn asks seldom.
func RetryDelay(v agent.TurnReply, claimed bool) time.Duration {
	if claimed {
		return ClaimedPoll
	}
	return min(waitingPoll+time.Duration(v.Ahead)*2*time.Second, longestPoll)
}
