package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// RestoreVote is this server's part in the vote on restores of etcd.
type RestoreVote interface {
	State() (election.RestoreState, error)
	// Learn asks some servers what was decided.
	Learn(ctx context.Context, peers []agent.Peer) error
	// Order says what an order would do, also with an error, and with yes has it decided.
	Order(ctx context.Context, o agent.RestoreOrder, yes bool) ([]string, error)
	// Members are those that were last kept, for when the directory does not answer.
	Members() []member.Record
	KeepMembers(all []member.Record) error
}

// Restorer does on this server what was decided. Each method may be called again.
type Restorer interface {
	// Stop ends the kubelet and the control plane.
	Stop(ctx context.Context) error
	// SetAside moves the data of etcd to a name; Restore also gives it that of a life.
	SetAside(ctx context.Context, name string) error
	Restore(ctx context.Context, life election.Life, aside string) error
	// Saved is what a new server takes from the snapshot, and Rebuild makes it a control plane.
	Saved(life election.Life) (Saved, error)
	Rebuild(ctx context.Context, n plan.Node, life election.Life) error
	// Discard removes unpacked snapshots, but for one that is being restored.
	Discard() error
}

// RestoreReconciler is a Restorer that also repairs what a restore rewinds besides the cluster's
// objects. Each method may be called again.
type RestoreReconciler interface {
	// Reopen lets the restored etcd take writes, and returns the CA certificates if they were
	// renewed after the snapshot.
	Reopen(ctx context.Context, life election.Life) (renewedCAs []byte, err error)
	// Reconcile returns kubeadm's ClusterConfiguration with the settings of this server, and with
	// version unless that is empty. life is zero outside a restore.
	Reconcile(configuration, version string, life election.Life) (string, error)
	// AdoptKeys sets the Secrets encryption keys of an API server that may be stopped.
	AdoptKeys(keys encryption.Keys) error
}

// Saved is what a control plane knew when it saved a snapshot.
type Saved struct {
	Fence      election.State
	AgentCA    []byte       // certificate and key
	Keys       []byte       // the members', where they have changed
	Spec       *member.Spec // nil before the first apply
	Members    []member.Record
	Kubernetes string // version
}
