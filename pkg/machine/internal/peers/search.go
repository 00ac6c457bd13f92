package peers

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/discovery"
	"github.com/mustermetal/muster/pkg/internal/egress"
)

// discoveryMethods returns one method per element of spec.discovery. All static lists are merged
// into one.
func discoveryMethods(c cluster.Cluster, self bootstrap.Self, seen discovery.Gossip, settled func() bool) []discovery.Way {
	at := self.Node.Private
	spec := c.Spec
	internal := slices.Concat(spec.Kubernetes.ServiceSubnets, spec.Kubernetes.PodSubnets)
	var listed discovery.Static
	var methods []discovery.Way
	for _, d := range spec.Discovery {
		switch {
		case len(d.Static) > 0:
			listed = append(listed, d.Static...)
		case d.Subnet != "":
			methods = append(methods, discovery.Subnet{Range: d.Subnet, Self: at, Device: self.Device, OnLink: linkPrefixes, Gossip: seen, Settled: settled})
		case d.DNS != "":
			methods = append(methods, discovery.DNS{Host: d.DNS, Self: at, Resolver: net.DefaultResolver})
		case d.Multicast:
			methods = append(methods, discovery.Multicast{Self: at, Label: spec.ID[:16], Inst: self.Inst, Port: spec.Ports.Gossip})
		case d.PacketAPI != (cluster.PacketAPI{}):
			methods = append(methods, discovery.PacketAPI{API: d.PacketAPI, Token: c.APIToken, Self: at, Client: egress.Client(spec, &http.Client{Timeout: apiTimeout})})
		case d.EIP:
			methods = append(methods, discovery.Endpoint{Address: spec.Kubernetes.Endpoint.Address, Self: at, Internal: slices.Concat(internal, spec.Network.ElasticIPsVia(cluster.ViaLink))})
		}
	}
	if len(listed) > 0 {
		methods = slices.Insert(methods, 0, discovery.Way(listed))
	}
	return methods
}

// apiTimeout bounds the request for one page of the device list.
const apiTimeout = 10 * time.Second

// linkPrefixes returns this server's interface addresses with their prefix lengths.
func linkPrefixes() ([]netip.Prefix, error) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("listing interface addresses: %w", err)
	}
	var out []netip.Prefix
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out = append(out, p)
		}
	}
	return out, nil
}
