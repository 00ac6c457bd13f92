package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// Trials lets a server try a revision's host settings before Revisions stores the revision.
type Trials interface {
	// Merge returns the cluster file that this server would use with a spec.
	Merge(text string) (cluster.Cluster, error)
	// LastTrial returns the zero value if there was none.
	LastTrial() (plan.Trial, error)
	SaveTrial(t plan.Trial) error
	// Trying reports whether this run of the agent started with the host settings of the last trial.
	Trying() bool
}

// HostTester tests what Host has prepared.
type HostTester interface {
	// CheckSettings returns an error if the next settings cannot work here. It changes nothing.
	CheckSettings(ctx context.Context, next cluster.Spec, controlPlane bool) error
	// StartPod starts a pod and removes it again.
	StartPod(ctx context.Context) error
	// PullImage pulls an image and removes it again.
	PullImage(ctx context.Context) error
}
