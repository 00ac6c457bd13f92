package seam

import (
	"context"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Upkeep holds the adapters that the agent uses to maintain a running cluster.
type Upkeep struct {
	Turns     Turns
	Programs  Programs
	Upgrades  Upgrades
	System    System
	CAs       CARenewal
	Etcd      EtcdData
	Snapshots Snapshots
	Restorer  Restorer
	Disk      DiskSpace // nil disables disk space checks

	Defragmenter Defragmenter

	Runtime, PodNetwork RuntimeUpgrader // nil disables their upgrades
	Reconfigurer        Reconfigurer    // nil disables reconfiguration
	Publisher           Publisher       // nil if Reconfigurer is
}

// DiskSpace checks the free space on this server's file systems.
type DiskSpace interface {
	// CheckSpace returns an error if writing bytes below path would make the kubelet evict pods.
	CheckSpace(path string, bytes int64) error
}

// Turn is this server's upkeep turn. It is empty if the server has none.
type Turn struct {
	Task  member.Task `json:"task,omitempty"`
	Goal  string      `json:"goal,omitempty"`  // a version, the ID of the boot to end, or certificates
	Begun bool        `json:"begun,omitempty"` // once set, the task always runs to completion
	// Verify is set if the probes must pass after the task.
	Verify bool `json:"verify,omitempty"`
	// Exempt lists the kinds of path that failed before the task, separated by commas.
	Exempt string `json:"exempt,omitempty"`
	// Orders identifies the versions and the configuration that the spec ordered when the turn began.
	Orders string `json:"orders,omitempty"`
	// VerifyAgent, the sha256 of the new agent, and ExemptAgent are the same for an agent upgrade, which
	// has no Task.
	VerifyAgent string `json:"verifyAgent,omitempty"`
	ExemptAgent string `json:"exemptAgent,omitempty"`
}

// Turns persists the turn across reboots.
type Turns interface {
	Load() (Turn, error)
	Save(t Turn) error
}

// Programs manages the Kubernetes versions on this server, including inactive ones.
type Programs interface {
	// Fetch downloads and verifies the binaries and images of a version. It does not affect anything that
	// is running.
	Fetch(ctx context.Context, u plan.Upgrade) error
	// Take fetches and installs a version on a server that is not a node yet.
	Take(ctx context.Context, u plan.Upgrade) error
}

// Upgrades upgrades this node to another Kubernetes version, or rolls it back.
type Upgrades interface {
	// Versions returns the installed versions. A worker has no API server.
	Versions(ctx context.Context) (kubelet, apiServer string, err error)
	// Edits lists manual changes to the manifests that an upgrade would overwrite.
	Edits(ctx context.Context) ([]string, error)
	// Begin records the target version and what a rollback needs.
	Begin(ctx context.Context, to string) error
	// GoOn runs the next stage. Call it until Last reports that the upgrade has finished.
	GoOn(ctx context.Context, n plan.Node) error
	Last() (plan.UpgradeState, error)
	// Forget deletes the record that Begin wrote.
	Forget() error
}

// System is the operating system.
type System interface {
	Boot() string         // identifies the current boot
	RebootReason() string // "" if no reboot is required
	FullDisk() string     // the path of a full file system, or ""
	Reboot(ctx context.Context) error
}

// CARenewal issues new CA certificates for the existing keys.
type CARenewal interface {
	End() time.Time // earliest expiry of a CA on this server
	Issue(now time.Time) (certificates []byte, until time.Time, err error)
	Newer(certificates []byte) bool
	// Install installs the certificates and restarts the components that loaded the old ones.
	Install(ctx context.Context, certificates []byte, controlPlane bool) error
}

// EtcdData inspects and repairs this server's etcd member.
type EtcdData interface {
	Leads(ctx context.Context) bool
	// Ask returns the status that the members at the given addresses report.
	Ask(ctx context.Context, at ...netip.Addr) []member.EtcdStatus
	// Differs returns a reason if the local data has definitely diverged from that of the other members.
	// If deep is set, it also compares hashes.
	Differs(ctx context.Context, own netip.Addr, others []netip.Addr, deep bool) string
	// Lost reports whether the member's data is missing.
	Lost() bool
	// Hold prevents a member that has lost its data from starting.
	Hold() error
	// Rejoin adds this server as a new member. Call it until it succeeds.
	Rejoin(ctx context.Context, n plan.Node, through netip.Addr) error
}

// Snapshots manages the etcd snapshots on this server.
type Snapshots interface {
	List() []member.Snapshot // newest first
	Save(ctx context.Context, by string, restored time.Time) (member.Snapshot, error)
	TestRestore(ctx context.Context, one member.Snapshot) error
	Fetch(ctx context.Context, from agent.Peer, one member.Snapshot) error
	// Upload sends the pending snapshots that the given server saved to S3, if a bucket is configured.
	Upload(ctx context.Context, by string) error
}

// ClusterUpkeep is the part of a control plane's Kubernetes API that upkeep uses.
type ClusterUpkeep interface {
	// CordonForUpkeep cordons or uncordons a node. A node that an operator cordoned stays cordoned.
	CordonForUpkeep(ctx context.Context, node string, cordon bool) error
	Report(ctx context.Context, node string, task member.Task, text string, failed bool) error
	// ReportProblem annotates a node and records an event. An empty text clears the problem.
	ReportProblem(ctx context.Context, node, text string) error
	// DeprecatedAPIs queries one specific API server, because each counts only the requests that it has
	// served since it started.
	DeprecatedAPIs(ctx context.Context, server netip.Addr) ([]plan.DeprecatedAPI, error)
}

// Defragmenter releases the free space in the local etcd database to the file system.
type Defragmenter interface {
	// Defragment blocks until defragmentation has finished. If it is slow, it restarts the local API
	// server.
	Defragment(ctx context.Context) error
}

// Program manages the agent's own binary and its upgrades.
type Program interface {
	// Running returns the sha256 of the running binary.
	Running() (string, error)
	// Pinned returns the sha256 of the binary that this server should run, or "" if none is pinned.
	Pinned() string
	// Last returns the latest agent upgrade on this server, or the zero value if there was none.
	Last() (Exchange, error)
	// Fetch downloads and verifies the pinned binary.
	Fetch(ctx context.Context, sha256 string) error
	// Exchange starts an upgrade to that binary, which restarts the agent.
	Exchange(ctx context.Context, sha256 string) error
	// Keep deletes all fetched binaries except the given ones.
	Keep(sha256 ...string) error
	// GoOn starts the process that performs the upgrade if it is not running, and blocks until the upgrade
	// has finished or cannot continue.
	GoOn(ctx context.Context) error
}

// Exchange is the state of an agent upgrade.
type Exchange struct {
	To       string // sha256
	UnderWay bool
	Returned string // why the upgrade was rolled back
}
