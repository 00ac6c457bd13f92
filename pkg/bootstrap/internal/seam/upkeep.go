package seam

import (
	"context"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Upkeep is what the flow uses of a server to keep a running cluster.
type Upkeep struct {
	Turns     Turns
	Programs  Programs
	Upgrades  Upgrades
	System    System
	CAs       CARenewal
	Etcd      EtcdData
	Snapshots Snapshots
	Restorer  Restorer
	Disk      DiskSpace // nil is never full

	Defragmenter Defragmenter
}

// DiskSpace knows the file systems of this server.
type DiskSpace interface {
	// CheckSpace returns an error if writing bytes below path would make the kubelet evict pods.
	CheckSpace(path string, bytes int64) error
}

// Turn is this server's turn for a task; empty when it has none.
type Turn struct {
	Task  member.Task `json:"task,omitempty"`
	Goal  string      `json:"goal,omitempty"`  // a version, the boot to end, or certificates
	Begun bool        `json:"begun,omitempty"` // from here on it is finished, whatever happens
}

// Turns keeps it across reboots.
type Turns interface {
	Load() (Turn, error)
	Save(t Turn) error
}

// Programs are the versions of Kubernetes on this server, those that do not run included.
type Programs interface {
	// Fetch returns when programs and images of a version are here, verified. It changes
	// nothing that runs.
	Fetch(ctx context.Context, u plan.Upgrade) error
	// Take fetches and installs them, on a server that is no node yet.
	Take(ctx context.Context, u plan.Upgrade) error
}

// Upgrades bring this node to another version of Kubernetes, or back.
type Upgrades interface {
	// Versions are those installed; a worker has no API server.
	Versions(ctx context.Context) (kubelet, apiServer string, err error)
	// Edits names what was changed by hand in the manifests, and would be lost.
	Edits(ctx context.Context) ([]string, error)
	// Begin notes the version and the way back. GoOn does the next stage, until Last says that
	// it is over; Forget removes the note.
	Begin(ctx context.Context, to string) error
	GoOn(ctx context.Context, n plan.Node) error
	Last() (plan.UpgradeState, error)
	Forget() error
}

// System is the operating system.
type System interface {
	Boot() string         // names this boot
	RebootReason() string // "" when it needs none
	FullDisk() string     // a path, "" when there is room
	Reboot(ctx context.Context) error
}

// CARenewal gives the CAs new certificates for the same keys.
type CARenewal interface {
	End() time.Time // of the first CA on this server
	Issue(now time.Time) (certificates []byte, until time.Time, err error)
	Newer(certificates []byte) bool
	// Install also restarts what has read the former ones.
	Install(ctx context.Context, certificates []byte, controlPlane bool) error
}

// EtcdData is the member of etcd on this server.
type EtcdData interface {
	Leads(ctx context.Context) bool
	// Ask is what the members at some addresses say of themselves.
	Ask(ctx context.Context, at ...netip.Addr) []member.EtcdStatus
	// Differs says why its data is certainly not that of the others; deep also compares hashes.
	Differs(ctx context.Context, own netip.Addr, others []netip.Addr, deep bool) string
	// Lost says that its data is gone. Hold keeps it from starting then, and Rejoin, called
	// until it succeeds, makes it a new member.
	Lost() bool
	Hold() error
	Rejoin(ctx context.Context, n plan.Node, through netip.Addr) error
}

// Snapshots are those of etcd on this server.
type Snapshots interface {
	List() []member.Snapshot // the newest first
	Save(ctx context.Context, by string, restored time.Time) (member.Snapshot, error)
	TestRestore(ctx context.Context, one member.Snapshot) error
	Fetch(ctx context.Context, from agent.Peer, one member.Snapshot) error
	// Upload sends to S3, if there is a bucket, what a server saved and has not sent yet.
	Upload(ctx context.Context, by string) error
}

// ClusterUpkeep is what upkeep needs of a control plane's API server.
type ClusterUpkeep interface {
	// CordonForUpkeep cordons a node, or takes that back; one that a person cordoned stays so.
	CordonForUpkeep(ctx context.Context, node string, cordon bool) error
	Report(ctx context.Context, node string, task member.Task, text string, failed bool) error
	// ReportProblem annotates a node and writes an event; without a text the problem is over.
	ReportProblem(ctx context.Context, node, text string) error
	// DeprecatedAPIs asks the API server of a control plane, since each counts its own
	// requests, from its start on.
	DeprecatedAPIs(ctx context.Context, server netip.Addr) ([]plan.DeprecatedAPI, error)
}

// Defragmenter returns the free space in the database of this server's etcd to the file system.
type Defragmenter interface {
	// Defragment returns when that is done. If it takes long, it restarts the local API server.
	Defragment(ctx context.Context) error
}

// Program is the agent's own program, and the way to another one.
type Program interface {
	// Running is the sha256 of the program that runs.
	Running() (string, error)
	// Pinned is that of the program that is to run on this server, "" when any may.
	Pinned() string
	// Last is the last exchange on this server; empty when there was none.
	Last() (Exchange, error)
	// Fetch returns when the pinned program lies on this server, verified.
	Fetch(ctx context.Context, sha256 string) error
	// Exchange begins an exchange for it; the agent is started anew by it.
	Exchange(ctx context.Context, sha256 string) error
	// Keep removes the fetched programs that are none of these.
	Keep(sha256 ...string) error
	// GoOn starts what carries an exchange out, where that does not run, and returns when
	// the exchange is over or cannot go on.
	GoOn(ctx context.Context) error
}

// Exchange is one of agents.
type Exchange struct {
	To       string // sha256
	UnderWay bool
	Returned string // why the former program is back
}
