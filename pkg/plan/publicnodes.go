package plan

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

// SelectNodeAddress applies network.nodeAddress to a device. links is nil if the server's
// interfaces are unknown. It fails if the server has no suitable public address.
func SelectNodeAddress(spec cluster.Spec, d device.Device, links []device.Link) (device.Device, error) {
	if !spec.Network.PublicNodes() {
		return d, nil
	}
	d = d.WithPublicNode(func(a device.Address) bool { return links == nil || a.Assigned(links) })
	family := spec.Kubernetes.Families()[0]
	if a, _ := d.Private(family); !a.Node {
		return d, fmt.Errorf("spec.network.nodeAddress is public, but no interface of this server has a public IPv%d address: "+
			"configure the address on an interface; an address that the provider translates with NAT cannot be a node address", family)
	}
	return d, nil
}

// DescribedDevices is StaticDevices with network.nodeAddress applied.
func DescribedDevices(spec cluster.Spec) []device.Device {
	return staticDevices(spec.Static, func(d device.Device) device.Device {
		d, _ = SelectNodeAddress(spec, d, nil) // validation reports a server without such an address
		return d
	})
}

// MaxSourceAddresses limits the addresses of one member in the firewall.
const MaxSourceAddresses = 8

// SourceAddresses returns the addresses from which a server with a public node address may connect
// to other members: its node addresses, then its other public ones. It omits link-local addresses,
// because other servers reject a list that has one.
func SourceAddresses(n Node, d device.Device) []netip.Addr {
	all := []netip.Addr{n.Private}
	if n.Second.IsGlobalUnicast() {
		all = append(all, n.Second)
	}
	for _, a := range d.Addresses {
		if addr := a.Prefix.Addr(); a.Public && addr.IsGlobalUnicast() && len(all) < MaxSourceAddresses && !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all
}
