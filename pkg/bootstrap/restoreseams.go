package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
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

// Saved is what a control plane knew when it saved a snapshot.
type Saved struct {
	Fence      election.State
	AgentCA    []byte       // certificate and key
	Keys       []byte       // the members', where they have changed
	Spec       *member.Spec // nil before the first apply
	Members    []member.Record
	Kubernetes string // version
}
