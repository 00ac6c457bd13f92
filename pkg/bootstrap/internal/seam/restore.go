package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// RestoreVote is this server's participant in the vote on etcd restores.
type RestoreVote interface {
	State() (election.RestoreState, error)
	// Learn asks the given peers which restores were decided.
	Learn(ctx context.Context, peers []agent.Peer) error
	// Order describes the effect of a restore request, even if it returns an error. If yes is set, it also
	// puts the request to the vote.
	Order(ctx context.Context, o agent.RestoreOrder, yes bool) ([]string, error)
	// Members returns the cached member list, for use when the directory is unavailable.
	Members() []member.Record
	KeepMembers(all []member.Record) error
}

// Restorer carries out a decided restore on this server. All methods are idempotent.
type Restorer interface {
	// Stop stops the kubelet and the control plane components.
	Stop(ctx context.Context) error
	// SetAside renames the etcd data to the given name.
	SetAside(ctx context.Context, name string) error
	// Restore sets the etcd data aside and replaces it with the data of the given restore.
	Restore(ctx context.Context, life election.Life, aside string) error
	// Saved returns the state that a new server takes from the snapshot.
	Saved(life election.Life) (Saved, error)
	// Rebuild turns that new server into a control plane.
	Rebuild(ctx context.Context, n plan.Node, life election.Life) error
	// Discard removes unpacked snapshots, except one that is being restored.
	Discard() error
}

// RestoreReconciler is a Restorer that also repairs what a restore rewinds besides the cluster's objects.
// All methods are idempotent.
type RestoreReconciler interface {
	// Reopen makes the restored etcd writable, and returns the CA certificates if they were renewed after
	// the snapshot.
	Reopen(ctx context.Context, life election.Life) (renewedCAs []byte, err error)
	// Reconcile returns kubeadm's ClusterConfiguration with the settings of this server, and with
	// version unless that is empty. life is zero outside a restore.
	Reconcile(configuration, version string, life election.Life) (string, error)
	// AdoptKeys sets the Secrets encryption keys of an API server that may be stopped.
	AdoptKeys(keys encryption.Keys) error
}

// Saved is a control plane's state at the time that it saved a snapshot.
type Saved struct {
	Fence      election.State
	AgentCA    []byte       // certificate and key
	Keys       []byte       // the member keys, if they were rotated
	Spec       *member.Spec // nil before the first apply
	Members    []member.Record
	Kubernetes string // version
}
