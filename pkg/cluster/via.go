package cluster

import (
	"cmp"
	"net/netip"
	"slices"
)

// Values of ElasticIP.Via and Pool.Via.
const (
	ViaBGP   = "bgp"
	ViaLink  = "link"
	ViaNodes = "nodes"
)

// Values of Network.NodeAddress and Pool.Of.
const (
	AddressPrivate = "private"
	AddressPublic  = "public"
)

// PodEncryptionWireGuard is the value of Network.PodEncryption that selects flannel's WireGuard backend.
const PodEncryptionWireGuard = "wireguard"

// defaultLinkPort is not written into rendered files, because earlier agents do not know the key.
const defaultLinkPort = 9765

// Link configures the addresses with `via: link`.
type Link struct {
	// Interface is the network interface that carries the addresses. Name the bond or the VLAN, not
	// its ports. Default: for each address, the interface whose subnet contains it.
	Interface string `yaml:"interface,omitempty" example:"bond0.20"`
}

// LinkPort returns ports.link, or its default.
func (p Ports) LinkPort() uint16 { return cmp.Or(p.Link, defaultLinkPort) }

// Reached returns Via, or its default.
func (e ElasticIP) Reached() string { return cmp.Or(e.Via, ViaBGP) }

// Reached returns Via, or its default.
func (p Pool) Reached() string { return cmp.Or(p.Via, ViaBGP) }

// ElasticIPsVia returns the Elastic IPs that are reached in the given way.
func (n Network) ElasticIPsVia(via string) (addresses []netip.Prefix) {
	for _, e := range n.ElasticIPs {
		if e.Reached() == via {
			addresses = append(addresses, e.Address)
		}
	}
	return addresses
}

// PoolsVia returns the pools that are reached in the given way.
func (l LoadBalancer) PoolsVia(via string) []Pool {
	return slices.DeleteFunc(slices.Clone(l.Pools), func(p Pool) bool { return p.Reached() != via })
}

// UsesLink reports whether any Elastic IP or pool has `via: link`.
func (n Network) UsesLink() bool {
	return len(n.ElasticIPsVia(ViaLink)) > 0 || len(n.LoadBalancer.PoolsVia(ViaLink)) > 0
}

// Assigned returns the load balancer settings with only the pools from which muster assigns
// addresses. BGP pools belong to another load balancer unless bgp.services is builtin.
func (n Network) Assigned() LoadBalancer {
	l := n.LoadBalancer
	if n.BGP.Services != ServicesBuiltin {
		l.Pools = slices.DeleteFunc(slices.Clone(l.Pools), func(p Pool) bool { return p.Reached() == ViaBGP })
	}
	return l
}

// AssignsAddresses reports whether muster assigns addresses to Services of type LoadBalancer.
func (n Network) AssignsAddresses() bool {
	return n.BGP.Services == ServicesBuiltin || len(n.Assigned().Pools) > 0
}

// withoutDefaultsWritten clears keys that are set to their defaults, so that earlier agents can read the file.
func (n Network) withoutDefaultsWritten() Network {
	unset := func(field *string, value string) {
		if *field == value {
			*field = ""
		}
	}
	n.ElasticIPs, n.LoadBalancer.Pools = slices.Clone(n.ElasticIPs), slices.Clone(n.LoadBalancer.Pools)
	for i := range n.ElasticIPs {
		unset(&n.ElasticIPs[i].Via, ViaBGP)
	}
	for i := range n.LoadBalancer.Pools {
		unset(&n.LoadBalancer.Pools[i].Via, ViaBGP)
	}
	unset(&n.NodeAddress, AddressPrivate)
	unset(&n.PodEncryption, "none")
	return n
}
