package machine

import (
	"context"

	"github.com/mustermetal/muster/pkg/machine/internal/teardown"
)

// The exported names that are implemented in internal packages.

type (
	// Reset returns this server to its state before the first boot.
	Reset = teardown.Reset
	// ResetUnits is what a Reset needs from systemd.
	ResetUnits = teardown.ResetUnits
	// Remains is what a Reset would remove.
	Remains = teardown.Remains
	// NetworkReset removes muster's addresses, routes and firewall from this server.
	NetworkReset = teardown.NetworkReset
	// NetworkRemains is what a NetworkReset would remove.
	NetworkRemains = teardown.NetworkRemains
)

// OpenReset returns the Reset for this server. done closes the connection to systemd.
func OpenReset(ctx context.Context) (r Reset, done func(), err error) { return teardown.OpenReset(ctx) }

// NewNetworkReset returns the NetworkReset for this server.
func NewNetworkReset() NetworkReset { return teardown.NewNetworkReset() }
