package seam

import (
	"context"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// DirectoryRun specifies which directory a server runs and how it starts.
type DirectoryRun struct {
	plan.Directory
	Address netip.Addr
	Peers   []netip.Addr // the other control planes
	Make    bool         // the Lease allows this server to create this generation
}

// Directory is this server's dqlite directory, which runs in its own systemd unit.
type Directory interface {
	DirectoryUnit
	Rows
	JoinTurns
	Specs
	Admissions
}

// DirectoryUnit starts and stops the directory.
type DirectoryUnit interface {
	// Generation returns the highest generation that this server has started in the epoch.
	Generation(epoch uint64) (uint64, error)
	// Start starts the directory and blocks until it responds. Without peers, it starts only on the server
	// that may create it.
	Start(ctx context.Context, run DirectoryRun) error
	// Stop stops the directory on this server.
	Stop(ctx context.Context) error
}

// Rows reads and writes the directory's members.
type Rows interface {
	// BindKey binds an instance to the first key that it enrols with. For any other key, the error wraps
	// agent.ErrRefused.
	BindKey(ctx context.Context, inst, hw, keyHash string) error
	// ClaimRole assigns a role. Once the expected number of servers is listed, the error for any other
	// hardware wraps agent.ErrSurplus until it is approved; an Expect of 0 means no limit. For a removed
	// instance, the error wraps agent.ErrRefused.
	ClaimRole(ctx context.Context, claim member.Claim) (member.Role, error)
	Approve(ctx context.Context, hw string) error
	// Remove permanently removes the named member; if do is false, it is a dry run. The error wraps
	// agent.ErrRefused if the member must not be removed. An interrupted removal is resumed.
	Remove(ctx context.Context, name string, do bool) (member.Removal, error)
	Members(ctx context.Context) ([]member.Member, error)
	// SetPhase records the phase of an instance. The error wraps agent.ErrRefused if it is not listed.
	SetPhase(ctx context.Context, inst string, phase member.Phase, detail string) error
	// Records returns the data from which a lost directory can be rebuilt.
	Records(ctx context.Context) ([]member.Record, error)
	// Restore adds rows for the members that have none.
	Restore(ctx context.Context, records []member.Record) error
}

// JoinTurns lets one control plane at a time change the etcd membership.
type JoinTurns interface {
	AcquireJoin(ctx context.Context, inst string) (agent.JoinTurn, error)
	RenewJoin(ctx context.Context, inst string, token int64) error
	ReleaseJoin(ctx context.Context, inst string, token int64) error
}

// Specs stores the revisions of the cluster's spec.
type Specs interface {
	// Spec returns the latest revision, or nil if there is none yet. The text is omitted if the revision
	// equals known; pass -1 if no revision is known.
	Spec(ctx context.Context, known int64) (*member.Spec, error)
	// WriteSpec writes the revision after the expected one. The error wraps agent.ErrRefused on a
	// conflict.
	WriteSpec(ctx context.Context, spec member.Spec, expected uint64) error
	// RestoreSpec restores a revision, unless the same or a later one exists.
	RestoreSpec(ctx context.Context, spec member.Spec) error
}

// Revisions stores this server's active revision of the cluster's spec.
type Revisions interface {
	// Running returns the revision that this run started with, and an error if a stored revision cannot be
	// used. Revision 0 is the server's own cluster file.
	Running() (member.Spec, error)
	// Check returns an error if this server cannot use the spec.
	Check(text string) error
	// Keep persists a revision for the next start, and reports whether it differs from the active one.
	Keep(spec member.Spec) (differs bool, err error)
}

// Authority is this control plane's Kubernetes API as the source of truth for the directory. It records
// the current generation and the data from which a new one is built.
type Authority interface {
	Lease(ctx context.Context) (l plan.Lease, found bool, err error)
	// WriteLease creates the Lease if l has no version, and otherwise updates it if the version still
	// matches. written is false on a conflict.
	WriteLease(ctx context.Context, l plan.Lease) (written bool, err error)
	// Founded returns the cluster's creation time.
	Founded(ctx context.Context) (time.Time, error)
	Mirrored(ctx context.Context) ([]member.Record, error)
	// Mirror adds or updates records, and deletes those of the instances in gone.
	Mirror(ctx context.Context, records []member.Record, gone ...string) error
	// ConfigMap reads a ConfigMap in kube-system.
	ConfigMap(ctx context.Context, name string) (data map[string]string, version string, err error)
	// WriteConfigMap creates the ConfigMap if version is empty, and otherwise updates it if the version
	// still matches. next is empty on a conflict.
	WriteConfigMap(ctx context.Context, name string, data map[string]string, version string) (next string, err error)
}
