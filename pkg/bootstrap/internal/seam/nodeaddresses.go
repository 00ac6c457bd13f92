package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/services"
)

// NodeAddresses returns a copy of the nodes with their verified addresses.
type NodeAddresses = func(ctx context.Context, nodes []services.Node) ([]services.Node, error)

// NodeAssigner is an Assigner that also serves pools with `via: nodes`.
type NodeAssigner interface {
	// RunWithNodes is like Assigner.Run.
	RunWithNodes(ctx context.Context, self Self, addresses NodeAddresses, report func(member.AssigningStatus))
}
