package plan

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

// StaticDevices are the devices that spec.static describes completely. Entries that
// only correct what a platform says are left out.
func StaticDevices(servers []cluster.StaticServer) []device.Device {
	return staticDevices(servers, func(d device.Device) device.Device { return d })
}

func staticDevices(servers []cluster.StaticServer, adapt func(device.Device) device.Device) []device.Device {
	// Only the last entry for all servers that has tags, and the last that has neighbours, count.
	var common cluster.StaticServer
	for _, s := range servers {
		if s.Match.All && len(s.Tags) > 0 {
			common.Tags = s.Tags
		}
		if s.Match.All && len(s.BGPNeighbors) > 0 {
			common.BGPNeighbors = s.BGPNeighbors
		}
	}
	var out []device.Device
	for _, own := range servers {
		if own.Match.All {
			continue
		}
		d := ApplyStatic(ApplyStatic(device.Device{}, own), common) // what is for all needs the addresses
		if d = adapt(ApplyStatic(d, own)); len(d.Missing()) == 0 {
			out = append(out, d)
		}
	}
	return out
}

// ApplyStatic returns a device with the values of an entry of spec.static, which win.
func ApplyStatic(d device.Device, s cluster.StaticServer) device.Device {
	d.Hostname = cmp.Or(s.Hostname, d.Hostname)
	d.ID = cmp.Or(s.ID, d.ID, s.Hostname)
	if len(s.Tags) > 0 {
		d.Tags = slices.Clone(s.Tags)
	}
	if len(s.Addresses) > 0 {
		d.Addresses = nil
	}
	for _, a := range s.Addresses {
		d.Addresses = append(d.Addresses, device.Address{Prefix: a.Address, Gateway: a.Gateway, Public: a.Public})
	}
	if len(s.BGPNeighbors) > 0 {
		d.BGPNeighbors = nil
	}
	for _, n := range s.BGPNeighbors {
		if len(n.PeerIPs) == 0 {
			continue
		}
		neighbor := device.Neighbor{
			Family: 6, CustomerAS: n.CustomerAS, CustomerIP: n.CustomerIP, PeerAS: n.PeerAS,
			PeerIPs: slices.Clone(n.PeerIPs), Multihop: n.Multihop, MD5: n.MD5.Reveal(),
		}
		if n.PeerIPs[0].Is4() {
			neighbor.Family = 4
		}
		slices.SortFunc(neighbor.PeerIPs, netip.Addr.Compare)
		if private, ok := d.Private(neighbor.Family); ok && !neighbor.CustomerIP.IsValid() {
			neighbor.CustomerIP = private.Prefix.Addr()
		}
		d.BGPNeighbors = append(d.BGPNeighbors, neighbor)
	}
	d.Settle()
	return d
}
