package seam

import (
	"context"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// DirectoryRun says which directory a server runs, and how it starts.
type DirectoryRun struct {
	plan.Directory
	Address netip.Addr
	Peers   []netip.Addr // the other control planes
	Make    bool         // the Lease lets this server make this generation
}

// Directory is the dqlite directory of this server, a unit of its own.
type Directory interface {
	DirectoryUnit
	Rows
	JoinTurns
	Specs
	Admissions
}

// DirectoryUnit starts and stops it.
type DirectoryUnit interface {
	// Generation is the highest of an epoch that this server began to run.
	Generation(epoch uint64) (uint64, error)
	// Start brings it up and returns when it answers. Without peers only the one
	// who may make it has one that starts.
	Start(ctx context.Context, run DirectoryRun) error
	// Stop ends what runs of it here.
	Stop(ctx context.Context) error
}

// Rows are the members in it.
type Rows interface {
	// BindKey binds an instance to the first key it enrols with; another one
	// wraps agent.ErrRefused.
	BindKey(ctx context.Context, inst, hw, keyHash string) error
	// ClaimRole wraps agent.ErrSurplus for a server of other hardware than the
	// expect ones that have rows, until it is approved; expect 0 is no limit. It
	// wraps agent.ErrRefused for an instance that was removed.
	ClaimRole(ctx context.Context, claim member.Claim) (member.Role, error)
	Approve(ctx context.Context, hw string) error
	// Remove permanently removes a member, by its name; without do it only looks. It
	// wraps agent.ErrRefused when it must stay, and goes on where it was interrupted.
	Remove(ctx context.Context, name string, do bool) (member.Removal, error)
	Members(ctx context.Context) ([]member.Member, error)
	// SetPhase of an instance without a row wraps agent.ErrRefused.
	SetPhase(ctx context.Context, inst string, phase member.Phase, detail string) error
	// Records are what a lost directory is made again from; Restore gives rows to
	// members that have none.
	Records(ctx context.Context) ([]member.Record, error)
	Restore(ctx context.Context, records []member.Record) error
}

// JoinTurns let one control plane at a time change the members of etcd.
type JoinTurns interface {
	AcquireJoin(ctx context.Context, inst string) (agent.JoinTurn, error)
	RenewJoin(ctx context.Context, inst string, token int64) error
	ReleaseJoin(ctx context.Context, inst string, token int64) error
}

// Specs are the revisions of the cluster's spec.
type Specs interface {
	// Spec is the newest revision, nil when there is none yet; without its text when it
	// is the known one. -1 is none.
	Spec(ctx context.Context, known int64) (*member.Spec, error)
	// WriteSpec writes a revision that comes after the expected one, and wraps
	// agent.ErrRefused when somebody else was faster. RestoreSpec brings one back,
	// unless there is the same or a higher one.
	WriteSpec(ctx context.Context, spec member.Spec, expected uint64) error
	RestoreSpec(ctx context.Context, spec member.Spec) error
}

// Revisions keeps the revision of the cluster's spec that this server runs by.
type Revisions interface {
	// Running is the one that this run began with, and what hinders one that was kept;
	// revision 0 is the server's own cluster file.
	Running() (member.Spec, error)
	// Check says why this server could not run by a spec.
	Check(text string) error
	// Keep makes a revision durable, so that the next start runs by it, and says
	// whether that is anything else than what runs.
	Keep(spec member.Spec) (differs bool, err error)
}

// Authority is the Kubernetes API of this control plane, as the authority over the
// directory: which generation of it stands, and what a new one is made from.
type Authority interface {
	Lease(ctx context.Context) (l plan.Lease, found bool, err error)
	// WriteLease creates a Lease without version, and replaces one that still has
	// its version; written is false when another was faster.
	WriteLease(ctx context.Context, l plan.Lease) (written bool, err error)
	// Founded is when the cluster was made.
	Founded(ctx context.Context) (time.Time, error)
	Mirrored(ctx context.Context) ([]member.Record, error)
	// Mirror adds and changes records, and takes those of the instances gone away.
	Mirror(ctx context.Context, records []member.Record, gone ...string) error
	// ConfigMap reads one of kube-system; WriteConfigMap replaces one that still has
	// its version, or makes one without, and returns no version when another was faster.
	ConfigMap(ctx context.Context, name string) (data map[string]string, version string, err error)
	WriteConfigMap(ctx context.Context, name string, data map[string]string, version string) (next string, err error)
}
