package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// drainDeps reaches the control planes, which evict pods on this server's behalf.
type drainDeps interface {
	ask(ctx context.Context, r agent.UpkeepRequest) (agent.UpkeepReply, error)
	report(ctx context.Context, t member.Task, text string, failed bool)
}

// newDrainer returns a drainer for this server's node.
func newDrainer(s *session, d drainDeps) *drainer { return &drainer{session: s, server: d} }
