package status

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/metrics"
	"github.com/mustermetal/muster/pkg/plan"
)

// NodeWatcher tracks whether this server's node is Ready, and recreates the node if it was deleted.
type NodeWatcher struct {
	*session.Session
	nodes   kubernetesAPI
	removed func(context.Context, election.Decree) (bool, error)
	expired func(requestErr error) string
	speaker speakerControl
}

// Run watches the node until ctx is cancelled. Node readiness is the last thing that a server waits
// for. A Ready node must fail several checks before the phase changes, so that a briefly slow API
// server goes unreported.
func (w *NodeWatcher) Run(ctx context.Context) error {
	const readyInterval, pollInterval, maxMissed = 15 * time.Second, time.Second, 3
	var missingAt time.Time // when the node was first seen missing
	for missed := 0; ; missed++ {
		node, err := w.nodes.NodeState(ctx, w.Self.Node.Name)
		missingAt = missingSince(missingAt, node, err)
		if err == nil && node.Cordoned != w.Board.Read().Cordoned {
			w.Board.Update(func(s *member.Status) { s.Cordoned = node.Cordoned })
		}
		pause := pollInterval
		switch was := w.Board.Read().Phase == member.Ready; {
		case node.EtcdFull:
			if was {
				w.Board.Enter(member.Waiting)
			}
			w.Board.SetWaiting(membership.EtcdFull)
		case node.Missing || node.Incomplete:
			if was {
				w.Board.Enter(member.Waiting)
			}
			if err := w.recreate(ctx, missingAt); err != nil && ctx.Err() == nil {
				w.Board.SetProblem(err)
			}
			pause = recreateDelay // a removed server polls forever
		case node.Ready:
			w.Board.Enter(member.Ready)
			missed, pause = 0, readyInterval
		case was && missed < maxMissed:
		default:
			if was {
				w.Board.Enter(member.Waiting)
			}
			if reason, known := w.NotReady(ctx, err); known {
				w.Board.SetWaiting(reason)
			} else {
				w.Board.SetWaitingForNode(reason)
			}
			if errors.Is(err, plan.ErrNodeRequest) {
				w.Board.SetNodeUnreadable(err)
			} else if err != nil {
				w.Board.SetProblem(err)
			}
		}
		if err := session.Sleep(ctx, pause); err != nil {
			return nil
		}
	}
}

// NotReady describes what a node that is not Ready is waiting for, and what the operator can do.
// problem is the error from reading the node.
func (w *NodeWatcher) NotReady(ctx context.Context, problem error) (reason string, causeKnown bool) {
	if expiry := w.expired(problem); expiry != "" {
		return "this node to become Ready: " + expiry, true
	}
	if problem != nil && w.Board.Read().Role == member.ControlPlane {
		if members, err := w.nodes.EtcdMembers(ctx); err == nil {
			if lost := membership.EtcdQuorumLost(members); lost != "" {
				return lost, true
			}
		}
	}
	if problem != nil {
		return WaitingForAPI, true
	}
	return "this node to become Ready (see kubectl describe node " + w.Self.Node.Name + ")", false
}

// WaitingForAPI is the wait that is shown while the node cannot be read from the Kubernetes API.
const WaitingForAPI = `the Kubernetes API to respond; see docs/runbook.md, "kubectl cannot reach the API server"`

// recreateDelay is how long this server's node must be continuously missing before it is recreated,
// because an operator may delete a node in order to replace the object.
const recreateDelay = 5 * time.Second

// deletion is what a server knows about its deleted node.
type deletion struct {
	For     time.Duration // how long the node has been continuously missing
	Removed bool          // the server was removed from the cluster
	Unknown error         // why Removed could not be determined
}

// decide reports whether to recreate the node now, and what the server is waiting for.
func (d deletion) decide(name string) (due bool, waitingFor string) {
	switch {
	case d.Removed:
		return false, "an operator to reset this server, which was removed from the cluster; to rejoin as a new server, run bootstrap reset --yes and reboot"
	case d.Unknown != nil:
		return false, fmt.Sprintf("a control plane to confirm that this server is still a member before its deleted node %s is recreated; if no control plane is running, power one on", name)
	}
	return d.For >= recreateDelay, fmt.Sprintf("node %s to be recreated after it was deleted; to remove a server permanently, run bootstrap leave on it", name)
}

// recreate registers this server's node again once that is due. since is when the node was first seen
// missing, or zero if it exists but is incomplete.
func (w *NodeWatcher) recreate(ctx context.Context, since time.Time) error {
	if !since.IsZero() {
		d := deletion{For: time.Since(since)}
		d.Removed, d.Unknown = w.removed(ctx, w.Fence.Decree())
		if d.Removed {
			w.speaker.Disable(ctx)
		}
		due, waitingFor := d.decide(w.Self.Node.Name)
		w.Board.SetWaiting(waitingFor)
		if !due {
			return d.Unknown
		}
		w.Log.Warn("node was deleted from Kubernetes; recreating it", "node", w.Self.Node.Name, "event", metrics.NodeRecreated)
	}
	return w.nodes.Return(ctx, w.Self.Node, w.Board.Read().Role == member.ControlPlane)
}

// CheckRemoved retries until it learns whether this server was removed while its agent was down. If
// so, it disables the speaker, which may still be announcing the former member's addresses.
func (w *NodeWatcher) CheckRemoved(ctx context.Context, d election.Decree) error {
	for {
		removed, err := w.removed(ctx, d)
		if removed {
			w.speaker.Disable(ctx)
		}
		if err == nil || session.Sleep(ctx, session.MaxRetryDelay) != nil {
			return nil
		}
	}
}

// missingSince returns when the node was first seen missing, or zero if it is not known to be missing.
func missingSince(since time.Time, node plan.NodeState, err error) time.Time {
	switch {
	case err != nil || !node.Missing:
		return time.Time{}
	case since.IsZero():
		return time.Now()
	}
	return since
}
