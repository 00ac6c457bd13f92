package announce

import (
	"context"

	"github.com/mustermetal/muster/pkg/internal/health"
	"github.com/mustermetal/muster/pkg/plan"
)

// checked returns the addresses in the form that the health checks use.
func checked(services []plan.ServiceAddress) []health.Address {
	out := make([]health.Address, len(services))
	for i, s := range services {
		out[i] = health.Address{Prefix: s.Prefix, HealthURL: s.HealthURL, Affinity: s.Affinity}
	}
	return out
}

// watchServices updates the routes after each round of the Services' health checks, until ctx ends.
func (a *announcer) watchServices(ctx context.Context) {
	a.services.Watch(ctx, func() {
		switch changed, err := a.announce(ctx); {
		case err != nil:
			a.log.Error("cannot update the announced routes", "err", err)
		case changed:
			a.sayStatus(ctx)
		}
	})
}
