package plan

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/encryption"
)

// Node is what this server is to Kubernetes.
type Node struct {
	Name     string
	Private  netip.Addr // advertiseAddress, the first node-ip, and where muster's own ports are
	Second   netip.Addr // the second node-ip, of the other address family; invalid in a cluster of one
	Endpoint string     // host:port that clients use
	Tags     []string   // of the platform's metadata
}

// Join is how this server joins.
type Join struct {
	ControlPlane bool
	Server       string // https URL for the discovery file
	Token        string // bootstrap token, 15 minutes
	CA           []byte // PEM of the cluster CA
	EtcdGone     bool   // etcd's majority knows no member at this server's address
	// Encryption are the keys of Secrets, for a control plane of a cluster that encrypts them.
	Encryption encryption.Keys
}

// NodeFor is MemberFor for a server that makes a cluster: an error too where one of its
// networks lies in a range of pods or Services, while the ranges can still be changed.
func NodeFor(c cluster.Cluster, d device.Device, leader netip.Addr) (Node, error) {
	if err := RangesApart(c.Spec.Kubernetes, d); err != nil {
		return Node{}, err
	}
	return MemberFor(c, d, leader)
}

// MemberFor names the node and its addresses. leader is the private address of the
// first control plane: without an endpoint in the cluster file (K = 1) clients
// use that.
func MemberFor(c cluster.Cluster, d device.Device, leader netip.Addr) (Node, error) {
	name, err := device.NodeName(d.Hostname)
	if err != nil {
		return Node{}, fmt.Errorf("determining the node name: %w", err)
	}
	private, second, err := nodeAddresses(c.Spec.Kubernetes, d)
	if err != nil {
		return Node{}, err
	}
	endpoint := c.Spec.Kubernetes.Endpoint.Address
	if endpoint == "" && leader.IsValid() {
		endpoint = netip.AddrPortFrom(leader, APIServerPort).String()
	}
	return Node{Name: name, Private: private, Second: second, Endpoint: endpoint, Tags: d.Tags}, nil
}

// nodeAddresses are a server's addresses in the order of the cluster's families.
// The first is private. The second may be public where the platform gives no private
// one, as Packet's shape does for IPv6: pods need an address of the node in each
// family, and the kubelet and muster listen at the first only.
func nodeAddresses(k cluster.Kubernetes, d device.Device) (first, second netip.Addr, err error) {
	families := k.Families()
	private, ok := d.Private(families[0])
	switch other, has := d.Private(10 - families[0]); {
	case ok:
	case !has:
		return first, second, fmt.Errorf("device %s has no private address: assign a private address at the provider, or set spec.network.nodeAddress: public", d.ID)
	default:
		return first, second, fmt.Errorf("device %s has no private IPv%d address, only %s, but spec.kubernetes.serviceSubnets starts with %s: "+
			"assign a private address of that family at the provider, or list the servers' address family first in podSubnets and serviceSubnets", d.ID, families[0], other.Prefix, rangesOf(k))
	}
	first = private.Prefix.Addr()
	for _, f := range families[1:] {
		a, ok := d.Any(f)
		if !ok {
			return first, second, fmt.Errorf("device %s has no IPv%d address, but spec.kubernetes.serviceSubnets contains %s: "+
				"assign an address of that family at the provider, or remove the ranges of that family from podSubnets and serviceSubnets", d.ID, f, rangesOf(k))
		}
		second = a.Prefix.Addr()
	}
	if a, isIP := k.Endpoint.Addr(); isIP {
		if _, ok := d.Any(map[bool]int{true: 4, false: 6}[a.Is4()]); !ok {
			return first, second, fmt.Errorf("device %s cannot reach the endpoint %s because it has no address in the same family: assign one at the provider, or choose another endpoint", d.ID, k.Endpoint.Address)
		}
	}
	return first, second, nil
}

// rangesOf are the ranges of Services as a sentence names them.
func rangesOf(k cluster.Kubernetes) string {
	var words []string
	for _, p := range k.ServiceSubnets {
		words = append(words, p.String())
	}
	return cmp.Or(strings.Join(words, " and "), "an IPv4 range")
}

// ServerURL is the API server at an address, for a discovery file.
func ServerURL(at netip.Addr) string {
	return "https://" + netip.AddrPortFrom(at, APIServerPort).String()
}

// RangesApart checks that pods and Services share no address with what the server reaches
// directly: its own networks, their gateways, and the routers that it speaks BGP with. It
// is for who makes a cluster: one that has formed goes on with its ranges, and takes in
// servers that lie in them.
func RangesApart(k cluster.Kubernetes, d device.Device) error {
	type network struct {
		what   string
		prefix netip.Prefix
	}
	var own []network
	single := func(what string, a netip.Addr) {
		if a.IsValid() {
			own = append(own, network{what, netip.PrefixFrom(a, a.BitLen())})
		}
	}
	for _, a := range d.Addresses {
		own = append(own, network{"this server's network", a.Prefix.Masked()})
		single("this server's gateway", a.Gateway)
	}
	for _, n := range d.BGPNeighbors {
		for _, peer := range n.PeerIPs {
			single("this server's BGP peer", peer.Unmap())
		}
	}
	for _, list := range []struct {
		key, what string
		ranges    []netip.Prefix
	}{{"podSubnets", "pods", k.PodSubnets}, {"serviceSubnets", "Services", k.ServiceSubnets}} {
		for _, r := range list.ranges {
			for _, n := range own {
				if r.Overlaps(n.prefix) {
					return fmt.Errorf("%s %s overlaps %s, the range for %s: their routes would conflict, and the range cannot be changed once the cluster has formed; "+
						"set spec.kubernetes.%s to a range that no server's network uses, and render the user-data again", n.what, n.prefix, r, list.what, list.key)
				}
			}
		}
	}
	return nil
}
