package machine

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/network"
	"github.com/mustermetal/muster/pkg/plan"
)

// kernelNetwork is the network as the kernel has it.
type kernelNetwork struct{ *network.Reconciler }

// RPFilterWarning asks the kernel.
func (kernelNetwork) RPFilterWarning(private netip.Addr) (string, error) {
	return network.RPFilterWarning(private)
}

const (
	// routesTimeout is for a private address that comes a moment late.
	routesTimeout = 10 * time.Second
	routesRetry   = 500 * time.Millisecond
)

// LayRoutes tries until the routes are there, for 10 s. The Elastic IPs that an agent
// holds stay: their time is its to judge. state is the file that lists our IPv6 addresses.
func LayRoutes(ctx context.Context, state string, routes []plan.Route, log *slog.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, routesTimeout)
	defer cancel()
	r := network.New(state, log)
	tick := time.NewTicker(routesRetry)
	defer tick.Stop()
	for {
		held, err := r.Addresses()
		if err == nil {
			err = r.Apply(ctx, plan.Network{Addresses: held, Routes: routes})
		}
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("adding routes to the BGP peers: %w (the agent will keep retrying)", err)
		case <-tick.C:
		}
	}
}
