package member

import (
	"slices"
)

// Task is a kind of upkeep.
type Task string

// Tasks. Their traits are in the table below.
const (
	TaskUpgrade   Task = "upgrade"
	TaskConfigure Task = "reconfiguration"    // of the control plane and the kubelet
	TaskRuntime   Task = "runtime-upgrade"    // of containerd, runc and the CNI plugins
	TaskHost      Task = "host-configuration" // of containerd, the firewall, addresses and routes
	TaskAgent     Task = "agent-upgrade"      // its state is in AgentStatus
	TaskReboot    Task = "reboot"
	TaskRenewCA   Task = "ca-renewal"
	TaskDefrag    Task = "defragmentation"
	TaskSnapshot  Task = "snapshot"
	TaskScaleDown Task = "scale-down" // the removal of a surplus control plane
)

// TaskTraits describe a kind of task.
type TaskTraits struct {
	Task Task
	// Rollout is set if a spec revision starts the task, and a server can roll it back. It is the
	// name of the change in "rolled back ...".
	Rollout   string
	Turn      bool // it needs an upkeep turn
	Reported  bool // its outcome is recorded in Kubernetes
	Parallel  bool // it can run on up to maxUnavailable workers at once
	MovesPods bool // it can move pods to other workers, so unavailable workers can delay it
	Probed    bool // its turn ends only when the probes pass
}

// Tasks returns all kinds of task, the most significant first.
func Tasks() []TaskTraits { return slices.Clone(tasks) }

var tasks = []TaskTraits{
	{Task: TaskUpgrade, Rollout: "an upgrade", Turn: true, Reported: true, Parallel: true, MovesPods: true, Probed: true},
	{Task: TaskAgent, Turn: true, Probed: true},
	{Task: TaskRuntime, Rollout: "a runtime upgrade", Turn: true, Reported: true, Parallel: true, MovesPods: true, Probed: true},
	{Task: TaskConfigure, Rollout: "a configuration change", Turn: true, Reported: true, Parallel: true, MovesPods: true, Probed: true},
	{Task: TaskHost, Rollout: "a change of its host settings", Turn: true, Reported: true, Parallel: true, Probed: true},
	{Task: TaskReboot, Turn: true, Reported: true, Parallel: true, MovesPods: true, Probed: true},
	{Task: TaskRenewCA, Turn: true, Reported: true, MovesPods: true, Probed: true},
	// etcd must not fill up because of a worker or the pod network.
	{Task: TaskDefrag, Turn: true, Reported: true},
	{Task: TaskSnapshot, Reported: true},
	{Task: TaskScaleDown, Reported: true},
}

// Traits returns the traits of a task, or the zero value if this release does not know it.
func (t Task) Traits() TaskTraits {
	for _, traits := range tasks {
		if traits.Task == t {
			return traits
		}
	}
	return TaskTraits{}
}

// IsRollout reports whether a spec revision starts the task, and a server can roll it back.
func (t Task) IsRollout() bool { return t.Traits().Rollout != "" }
