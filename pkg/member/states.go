package member

import "strings"

// This file is the only place that infers a state from a message. Agents and speakers of releases
// 45a8af9 and 6396cf5 send the message without the value.

// Prefixes of the messages in those releases. They do not follow later changes of wording.
const (
	releasedNodeNotReady   = "Kubernetes to call this node Ready; kubectl describe node "
	releasedNodeUnreadable = "reading node "
	releasedSessionPending = "not up yet"
)

// States are the conditions that the messages of a Status describe.
type States struct {
	// Restoring is set while the server takes part in an etcd restore. See Status.Restore.
	Restoring bool `json:"restoring,omitempty"`
	// EtcdRejoining is set while its etcd member rejoins after losing its data. See Status.Etcd.
	EtcdRejoining bool `json:"etcdRejoining,omitempty"`
	// ScalingDown is set while it leaves as a surplus control plane. See Status.Spared.
	ScalingDown bool `json:"scalingDown,omitempty"`
	// NodeNotReady is set if Status.Waiting says only that Kubernetes reports the node as not Ready.
	NodeNotReady bool `json:"nodeNotReady,omitempty"`
	// NodeUnreadable is set if Status.Problem says only that the Node object cannot be read.
	NodeUnreadable bool `json:"nodeUnreadable,omitempty"`
}

// States returns the server's states, whichever release its agent is from.
func (s Status) States() States {
	r := s.Reported
	return States{
		Restoring:      r.Restoring || s.Restore != "",
		EtcdRejoining:  r.EtcdRejoining || s.Etcd != "",
		ScalingDown:    r.ScalingDown || s.Spared != "",
		NodeNotReady:   r.NodeNotReady || strings.HasPrefix(s.Waiting, releasedNodeNotReady),
		NodeUnreadable: r.NodeUnreadable || strings.HasPrefix(s.Problem, releasedNodeUnreadable) && !strings.Contains(s.Problem, "\n"),
	}
}

// IsPending reports whether the session is down only because no connection attempt has finished yet.
func (p PeerStatus) IsPending() bool {
	return p.Pending || strings.HasPrefix(p.Reason, releasedSessionPending)
}

// IsFailing reports whether the control plane is unable to assign addresses.
func (a AssigningStatus) IsFailing() bool { return a.Failing || a.Problem != "" }

// IsFailing reports whether the last attempt of this discovery method failed.
func (w Way) IsFailing() bool { return w.Failing || w.Problem != "" }

// IsPaused reports whether this discovery method is making no further attempts for now.
func (w Way) IsPaused() bool { return w.Paused || w.Resting != "" }
