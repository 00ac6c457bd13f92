package main

import (
	"context"
	"slices"

	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
)

// restoreFirewall protects a server with a public node address before the kubelet starts.
func restoreFirewall(ctx context.Context, d device.Device) error {
	if !slices.ContainsFunc(d.Addresses, func(a device.Address) bool { return a.Node }) {
		return nil
	}
	c, err := readEffective(layout.ClusterFile)
	if err != nil {
		return err
	}
	return machine.RestoreFirewall(ctx, c.Spec, d)
}
