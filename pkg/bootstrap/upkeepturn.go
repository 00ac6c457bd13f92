package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
)

// gate is what every disruptive step has to pass: upgrades of Kubernetes and of the agent, reboots,
// CA renewals and defragmentation.
type gate struct {
	run    *session
	planes *upkeepServer
	etcd   etcdLister
	disk   DiskSpace
	// fallback decides here while the control planes run 6396cf5 or earlier, which coordinate no turns.
	fallback *coordinator
}

// spaceFunc returns where a step writes, and how much.
type spaceFunc func(context.Context) (path string, bytes int64)

// admit says whether this server may go ahead. unsafe says that the obstacle is on this server.
func (g *gate) admit(ctx context.Context, r agent.TurnRequest, space spaceFunc) (v agent.TurnReply, unsafe bool) {
	spec := g.run.cluster.Spec
	if why := turns.Closed(spec.Upkeep, g.run.now()); why != "" {
		return agent.TurnReply{Why: why, Yield: true}, false
	}
	facts := turns.Safety{Spec: spec, Self: g.run.self.Node.Private}
	if g.disk != nil {
		facts.Disk = g.disk.CheckSpace(space(ctx))
	}
	if facts.Disk == nil {
		if v = g.ask(ctx, r); !v.Granted {
			return v, false
		}
	}
	if g.run.isControlPlane() {
		var err error
		if facts.Etcd, err = g.etcd.EtcdMembers(ctx); err != nil {
			return agent.TurnReply{Why: "checking the quorum of etcd: " + err.Error()}, false
		}
	}
	facts.Now = g.run.now()
	if why := facts.Why(); why != "" {
		return agent.TurnReply{Why: why, Yield: true}, true
	}
	return v, false
}

// ask asks a control plane for the turn.
func (g *gate) ask(ctx context.Context, r agent.TurnRequest) agent.TurnReply {
	reply, err := g.planes.ask(ctx, agent.UpkeepRequest{Step: agent.UpkeepTurn, Turn: r})
	v := reply.Turn
	if errors.Is(err, agent.ErrRefused) || errors.Is(err, agent.ErrNoSuchCall) {
		v, err = g.fallback.answer(ctx, g.run.self.Inst, r)
	}
	if err != nil {
		return agent.TurnReply{Why: "asking a control plane for the turn: " + err.Error()}
	}
	if !v.Granted {
		v.Why = cmp.Or(shortened(v.Why, 1000), "the control plane gave no reason")
	}
	return v
}

// How often a server asks for its turn.
const (
	claimedPoll = 3 * time.Second // it has claimed the turn
	waitingPoll = 5 * time.Second // it is next in line
	longestPoll = 5 * time.Minute
)

// askAgain is how long a server waits after a refusal. One that is far from its turn asks seldom.
func askAgain(v agent.TurnReply, claimed bool) time.Duration {
	if claimed {
		return claimedPoll
	}
	return min(waitingPoll+time.Duration(v.Ahead)*2*time.Second, longestPoll)
}

// upkeepOrder puts control planes first, then sorts by name.
func upkeepOrder(a, b member.Status) int {
	return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name))
}
