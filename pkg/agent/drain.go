package agent

// The evict step cordons the caller's node, evicts the pods that the caller names, and lists
// the pods that are left. It replaces the drain step, which remains for callers of earlier
// releases. It has its own name because control planes of those releases must refuse it: they
// would ignore the list and evict every pod.
const (
	UpkeepEvict UpkeepStep = "evict"
	LeaveEvict  LeaveStep  = "evict"
)

// PodRef identifies a pod. A replacement may have the same name, but not the same UID.
type PodRef struct {
	Name string `json:"name"` // namespace/name
	UID  string `json:"uid,omitempty"`
}

// DrainRequest is one round of a drain. The caller remembers which pods it waits for, so any
// control plane can serve any round.
type DrainRequest struct {
	Evict []PodRef `json:"evict,omitempty"`
}

// DrainReply lists the pods on the caller's node, except static pods and those of DaemonSets.
type DrainReply struct {
	Pods []DrainPod `json:"pods,omitempty"`
	// Throttled is set when the API server was overloaded and the round ended early.
	Throttled bool `json:"throttled,omitempty"`
}

// DrainPod is the state of a pod after a round.
type DrainPod struct {
	PodRef
	Ended       bool   `json:"ended,omitempty"`       // succeeded or failed
	Terminating bool   `json:"terminating,omitempty"` // its deletion has begun
	Protected   bool   `json:"protected,omitempty"`   // muster does not evict it
	Detail      string `json:"detail,omitempty"`      // why it is still there; empty if it was not tried
	Loss        string `json:"loss,omitempty"`        // what its eviction destroys
}
