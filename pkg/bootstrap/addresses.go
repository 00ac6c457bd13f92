package bootstrap

import (
	"context"
	"sync"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/onlink"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/routing"
)

// addressUnits are the units that attract traffic to this server. They are called concurrently, so that
// an unresponsive unit does not delay the other.
type addressUnits struct {
	speaker *routing.Announcer
	link    *onlink.Controller
}

func (u addressUnits) Refresh(ctx context.Context) { both(ctx, u.speaker.Refresh, u.link.Refresh) }
func (u addressUnits) Disable(ctx context.Context) { both(ctx, u.speaker.Disable, u.link.Disable) }

func both(ctx context.Context, first, second func(context.Context)) {
	var other sync.WaitGroup
	other.Go(func() { second(ctx) })
	first(ctx)
	other.Wait()
}
