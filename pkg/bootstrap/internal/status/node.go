package status

import (
	"context"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// nodeWatch watches that this server's node is Ready, and has it made again when somebody
// deleted it.
type nodeWatch struct {
	*session.Session
	nodes   statusAPI
	removed func(context.Context, election.Decree) (bool, error)
	expired func(refused error) string
	speaker speakerControl
}

// Run returns at the end of ctx. That the node is Ready is all that is left to wait for.
// A node that was is asked a few times before it is called anything else: an API server
// that is slow for a moment is no news.
func (n *nodeWatch) Run(ctx context.Context) error {
	const settled, watching, patience = 15 * time.Second, time.Second, 3
	var gone time.Time // since when there is no node
	for missed := 0; ; missed++ {
		node, err := n.nodes.NodeState(ctx, n.Self.Node.Name)
		gone = missingSince(gone, node, err)
		if err == nil && node.Cordoned != n.Board.Read().Cordoned {
			n.Board.Update(func(s *member.Status) { s.Cordoned = node.Cordoned })
		}
		pause := watching
		switch was := n.Board.Read().Phase == member.Ready; {
		case node.EtcdFull:
			if was {
				n.Board.Enter(member.Waiting)
			}
			n.Board.SetWaiting(membership.EtcdFull)
		case node.Missing || node.Incomplete:
			if was {
				n.Board.Enter(member.Waiting)
			}
			if err := n.bringBack(ctx, gone); err != nil && ctx.Err() == nil {
				n.Board.SetProblem(err)
			}
			pause = deletedFor // one that was removed asks for ever
		case node.Ready:
			n.Board.Enter(member.Ready)
			missed, pause = 0, settled
		case was && missed < patience:
		default:
			if was {
				n.Board.Enter(member.Waiting)
			}
			n.Board.SetWaiting(n.NotReady(ctx, err))
			if err != nil {
				n.Board.SetProblem(err)
			}
		}
		if err := session.Sleep(ctx, pause); err != nil {
			return nil
		}
	}
}

// NotReady says what a node waits for that is not Ready, and what a person may do. problem
// is what came of asking Kubernetes for it.
func (n *nodeWatch) NotReady(ctx context.Context, problem error) string {
	if ended := n.expired(problem); ended != "" {
		return "Kubernetes to call this node Ready: " + ended
	}
	if problem != nil && n.Board.Read().Role == member.ControlPlane {
		if members, err := n.nodes.EtcdMembers(ctx); err == nil {
			if lost := membership.EtcdQuorumLost(members); lost != "" {
				return lost
			}
		}
	}
	if problem != nil {
		return WaitingForAPI
	}
	return waitsForNode + n.Self.Node.Name + " says why it does not"
}

const waitsForNode = "Kubernetes to call this node Ready; kubectl describe node "

const WaitingForAPI = `the Kubernetes API to answer; see docs/runbook.md, "kubectl gets no answer"`

// deletedFor is how long Kubernetes must say, without a break, that this server's node
// is not there before it is made again: a node may be deleted to be written anew.
const deletedFor = 5 * time.Second

// deletion is what a server knows whose node somebody deleted.
type deletion struct {
	For     time.Duration // Kubernetes has said so without a break
	Removed bool          // the cluster took this server out
	Unknown error         // why nobody says whether it did
}

// decide says whether the node comes back now, and what the server waits for.
func (d deletion) decide(name string) (back bool, waits string) {
	switch {
	case d.Removed:
		return false, "nothing: this server was removed from the cluster; to bring it back as a new server, run bootstrap reset --yes and reboot"
	case d.Unknown != nil:
		return false, fmt.Sprintf("a control plane to say whether this server is still a member; its node %s was deleted, and is created again if so; power one on if none answers", name)
	}
	return d.For >= deletedFor, fmt.Sprintf("its node %s to be created again, because somebody deleted it; to remove a server permanently, run bootstrap leave on it", name)
}

// bringBack has the node of this server made again, once it is time for that. since is
// when it was first seen to be missing; zero says that it is there, half made.
func (n *nodeWatch) bringBack(ctx context.Context, since time.Time) error {
	if !since.IsZero() {
		d := deletion{For: time.Since(since)}
		d.Removed, d.Unknown = n.removed(ctx, n.Fence.Decree())
		if d.Removed {
			n.speaker.Disable(ctx)
		}
		back, waits := d.decide(n.Self.Node.Name)
		n.Board.SetWaiting(waits)
		if !back {
			return d.Unknown
		}
		n.Log.Warn("this server's node was deleted from Kubernetes and is created again", "node", n.Self.Node.Name)
	}
	return n.nodes.Return(ctx, n.Self.Node, n.Board.Read().Role == member.ControlPlane)
}

// CheckRemoved asks until somebody knows whether the cluster took this server out while its
// agent was down: the speaker may still run by the plan of the member that it was.
func (n *nodeWatch) CheckRemoved(ctx context.Context, d election.Decree) error {
	for {
		removed, err := n.removed(ctx, d)
		if removed {
			n.speaker.Disable(ctx)
		}
		if err == nil || session.Sleep(ctx, session.MaxRetryDelay) != nil {
			return nil
		}
	}
}

// missingSince keeps since when a node is missing.
func missingSince(since time.Time, node plan.NodeState, err error) time.Time {
	switch {
	case err != nil || !node.Missing:
		return time.Time{}
	case since.IsZero():
		return time.Now()
	}
	return since
}
