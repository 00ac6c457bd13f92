package drain

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// Deps reaches the control planes, which evict pods on this server's behalf.
type Deps interface {
	Request(ctx context.Context, r agent.UpkeepRequest) (agent.UpkeepReply, error)
	Report(ctx context.Context, t member.Task, text string, failed bool)
}

// New returns a drainer for this server's node.
func New(s *session.Session, d Deps) *Drainer { return &Drainer{Session: s, deps: d} }
