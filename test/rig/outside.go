package rig

import (
	"context"
	"fmt"

	"github.com/mustermetal/muster/test/rig/machine"
)

// AddOutsideClient connects an IPv4 client to the routers of a routed rig. Unlike the routers'
// own addresses, its address is outside ServerRange. Close removes it.
func (r *Rig) AddOutsideClient(ctx context.Context) (Client, error) {
	c, tor, gateway := r.BehindRouter(), r.torName(), lanHost(remoteSubnet, 1)
	for _, argv := range [][]string{
		{"ip", "netns", "add", c.netns},
		{"ip", "-n", tor, "link", "add", "uplink", "up", "type", "veth", "peer", "name", clientLink, "netns", c.netns},
		addAddress(tor, "uplink", gateway),
		{"ip", "-n", c.netns, "link", "set", "lo", "up"},
		{"ip", "-n", c.netns, "link", "set", clientLink, "up"},
		addAddress(c.netns, clientLink, lanHost(remoteSubnet, 2)),
		{"ip", "-n", c.netns, "route", "add", "default", "via", gateway.Addr().String()},
	} {
		if _, err := machine.Output(ctx, argv...); err != nil {
			return Client{}, fmt.Errorf("adding a client: %w", err)
		}
	}
	return Client{Addr: c.Addr, netns: c.netns}, nil
}
