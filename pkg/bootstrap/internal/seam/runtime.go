package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/member"
)

// RuntimeUpgrader moves the container runtime or the pod network to the pins in the cluster's spec.
type RuntimeUpgrader interface {
	// Installed returns what this server runs. It is cheap while nothing changes.
	Installed(ctx context.Context) []member.Component
	// Plan compares that with the pins, and forgets a rollback from other pins.
	Plan(ctx context.Context) (member.RuntimePlan, error)
	// Fetch downloads what Upgrade needs, and checks that it can start. It affects nothing that is running.
	Fetch(ctx context.Context) error
	// Upgrade installs and tests the pins, and rolls them back if the test fails; Plan then has the
	// reason. After an error or an interruption, call it again.
	Upgrade(ctx context.Context, progress func(string)) error
}
