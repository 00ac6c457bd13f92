package agent

import (
	"context"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Upkeep is what servers ask of each other to keep a running cluster. Who is as in
// ControlPlane.
type Upkeep[Who any] interface {
	// Upkeep is answered by control planes.
	Upkeep(ctx context.Context, who Who, request UpkeepRequest) (UpkeepReply, error)
	// Snapshots lists those on any server, the newest first.
	Snapshots(ctx context.Context, who Who, request SnapshotsRequest) ([]member.Snapshot, error)
	// Look is for a person: any server checks itself before it answers.
	Look(ctx context.Context, who Who, request LookRequest) (LookReply, error)
}

// LookRequest says what is wanted beside the status.
type LookRequest struct {
	Person  bool     `json:"person,omitempty"` // asks, and not an agent by itself
	Marks   bool     `json:"marks,omitempty"`
	Reach   []uint16 `json:"reach,omitempty"`   // ports of the caller to try
	Support bool     `json:"support,omitempty"` // for control planes only
	// Sweep asks the server to probe every path once. The results replace those in its status.
	Sweep bool `json:"sweep,omitempty"`
}

// LookReply has it.
type LookReply struct {
	Status    member.Status `json:"status"`
	Marks     []member.Mark `json:"marks,omitempty"`
	Unreached []uint16      `json:"unreached,omitempty"`
	Support   []byte        `json:"support,omitempty"` // a compressed tar
}

// UpkeepStep is what a control plane does for a caller. Each may be asked for again.
type UpkeepStep string

// Steps.
const (
	UpkeepDrain    UpkeepStep = "drain"    // cordon the caller's node, and evict its pods
	UpkeepUncordon UpkeepStep = "uncordon" // unless a person cordoned it
	UpkeepReport   UpkeepStep = "report"   // tell people, in Kubernetes, what the caller did
	UpkeepProblem  UpkeepStep = "problem"  // the same of what is wrong with it; no text: nothing any more
	UpkeepCA       UpkeepStep = "ca"       // send the certificate of the cluster CA
	UpkeepEdits    UpkeepStep = "edits"    // name what was changed by hand in the manifests here
	UpkeepTurn     UpkeepStep = "turn"     // say whether the caller may do a task now
)

// UpkeepRequest asks for one step; Text is a report, or the spec for UpkeepCheckHost.
type UpkeepRequest struct {
	Step   UpkeepStep    `json:"step"`
	Task   member.Task   `json:"task,omitempty"`
	Text   string        `json:"text,omitempty"`
	Failed bool          `json:"failed,omitempty"`
	Turn   TurnRequest   `json:"turn,omitzero"`
	Drift  DriftRequest  `json:"drift,omitzero"`
	Drain  *DrainRequest `json:"drain,omitempty"` // evict
}

// TurnRequest asks whether the caller may do a task now.
type TurnRequest struct {
	Task member.Task `json:"task"`
	// Target is the version of an upgrade, or the sha256 of an agent.
	Target string `json:"target,omitempty"`
	// Revision is the spec revision whose host settings the caller wants to try.
	Revision uint64 `json:"revision,omitempty"`
	// Claimed says that the caller's status has claimed the turn for at least ClaimedFor.
	Claimed    bool          `json:"claimed,omitempty"`
	ClaimedFor time.Duration `json:"claimedFor,omitempty"`
}

// TurnReply answers a TurnRequest.
type TurnReply struct {
	Granted bool   `json:"granted,omitempty"`
	Why     string `json:"why,omitempty"`    // it is not granted, a sentence
	Yield   bool   `json:"yield,omitempty"`  // a claimed turn must be given back
	Halted  bool   `json:"halted,omitempty"` // the target was rolled back on another server
	Ahead   int    `json:"ahead,omitempty"`  // rounds of other servers that come first
}

// UpkeepReply says what came of a step.
type UpkeepReply struct {
	Pods  []string   `json:"pods,omitempty"` // drain: who is still there, and why
	CA    []byte     `json:"ca,omitempty"`   // PEM
	Edits []string   `json:"edits,omitempty"`
	Turn  TurnReply  `json:"turn,omitzero"`
	Drift DriftReply `json:"drift,omitzero"`
	Host  HostCheck  `json:"host,omitzero"`
	Drain DrainReply `json:"drain,omitzero"` // evict
}

// SnapshotsRequest asks for the list of snapshots.
type SnapshotsRequest struct {
	// Copy is one that the server fetches first, from the control plane that calls.
	Copy *member.Snapshot `json:"copy,omitempty"`
}
