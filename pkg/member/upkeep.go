package member

import "time"

// UpkeepStatus is which Kubernetes a server runs, and what it has to do in its turn. Agents
// of the first release tell none.
type UpkeepStatus struct {
	Kubelet   string    `json:"kubelet,omitempty"`   // version
	APIServer string    `json:"apiServer,omitempty"` // version, on a control plane
	Ordered   string    `json:"ordered,omitempty"`   // version that the cluster's spec orders
	Task      Task      `json:"task,omitempty"`
	State     string    `json:"state,omitempty"`
	Since     time.Time `json:"since,omitzero"`   // of the state, by the server's clock
	Detail    string    `json:"detail,omitempty"` // what it does or waits for, a sentence
	// Deferred says that it waits for a reason of its own, so later servers go first.
	Deferred bool `json:"deferred,omitempty"`
	// Coordinated says that its agent asks a control plane for turns. Agents of 6396cf5 do not.
	Coordinated bool `json:"coordinated,omitempty"`
	// Revision is the spec revision that a host configuration task concerns.
	Revision uint64 `json:"revision,omitempty"`
	// Stalled is set while a running task only waits, or keeps failing.
	Stalled bool `json:"stalled,omitempty"`
}

// States of a task.
const (
	UpkeepFetching   = "fetching"    // programs and images
	UpkeepWaiting    = "waiting"     // for the window, or for another server
	UpkeepNext       = "next"        // it claims the turn, and may still give it back
	UpkeepRunning    = "running"     // it has begun, and is finished whatever happens
	UpkeepRolledBack = "rolled-back" // the ordered version failed here
)

// Snapshot describes a snapshot of etcd.
type Snapshot struct {
	Cluster    string    `json:"cluster"` // hash of the cluster CA
	Time       time.Time `json:"time"`
	By         string    `json:"by"` // the control plane that saved it
	Revision   int64     `json:"revision"`
	Etcd       string    `json:"etcd"`       // version
	Kubernetes string    `json:"kubernetes"` // version
	Size       int64     `json:"size"`       // of the encrypted file, in bytes
	SHA256     string    `json:"sha256"`     // of the same
	Recipients int       `json:"recipients"` // keys of operators that open it
	// Divergent are the members of etcd whose data differed from that of the majority.
	Divergent []string `json:"divergent,omitempty"`
	// Compared is the revision up to which the data was compared with another member's; 0 if it was not.
	Compared int64 `json:"compared,omitempty"`
	// Restored is when this snapshot, or an earlier one, last passed a test restore.
	Restored time.Time `json:"restored,omitzero"`
	Uploaded bool      `json:"uploaded,omitempty"` // to S3, as the server that saved it knows
}

// Name is that of its file. Names sort by time.
func (s Snapshot) Name() string {
	return "etcd-" + s.Time.UTC().Format("20060102T150405Z") + "-" + s.SHA256[:min(8, len(s.SHA256))] + ".tar.gz.age"
}

// SnapshotStatus is what a server has of snapshots.
type SnapshotStatus struct {
	Newest  Snapshot `json:"newest,omitzero"`
	Problem string   `json:"problem,omitempty"` // a sentence
	// Saving says that it is saving one now. The other control planes wait for that.
	Saving bool `json:"saving,omitempty"`
	// UploadFailingSince is set while uploads to S3 fail. Problem has the reason.
	UploadFailingSince time.Time `json:"uploadFailingSince,omitzero"`
}
