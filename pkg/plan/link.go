package plan

import (
	"net/netip"
	"path"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/layout"
)

// LinkVersion is the version of the link plan file.
const LinkVersion = 1

// Link is the configuration of muster-link.service: the addresses with `via: link` that this server
// may hold, and the health checks that decide whether it is fit to hold them.
type Link struct {
	Version  int    `json:"version"`
	Cluster  string `json:"cluster"`  // the cluster ID, 32 hex digits
	Instance string `json:"instance"` // this server's instance ID, 32 hex digits
	Node     string `json:"node"`     // this server's node name
	Port     uint16 `json:"port"`     // the UDP port for beats
	// Interface carries all addresses. If it is empty, each address uses the interface whose subnet contains it.
	Interface string `json:"interface,omitempty"`

	// ElasticIPs are added to the interface, and require HealthURL to succeed.
	ElasticIPs []netip.Addr `json:"elasticIPs,omitempty"`
	// HealthURL and HealthCA are the same as in an Announcement. If HealthURL ends in Alone, the
	// Elastic IPs do not expire.
	HealthURL string `json:"healthURL,omitempty"`
	HealthCA  string `json:"healthCA,omitempty"`

	// Services are not added to any interface. The unit answers ARP and neighbour solicitations for
	// them once ServiceURL has succeeded, and kube-proxy takes the packets.
	Services   []ServiceAddress `json:"services,omitempty"`
	ServiceURL string           `json:"serviceURL,omitempty"`
}

// HoldsOnLink reports which addresses with `via: link` a server may hold. It runs
// muster-link.service if it may hold either kind.
func HoldsOnLink(spec cluster.Spec, controlPlane bool) (elasticIPs, services bool) {
	n := spec.Network
	return controlPlane && len(n.ElasticIPsVia(cluster.ViaLink)) > 0, len(n.LoadBalancer.PoolsVia(cluster.ViaLink)) > 0
}

// LinkFor returns the link plan of a server. Service addresses outside the pools with `via: link`
// are left out.
func LinkFor(spec cluster.Spec, d device.Device, inst, node string, controlPlane bool, services []ServiceAddress) Link {
	l := Link{
		Version: LinkVersion, Cluster: spec.ID, Instance: inst, Node: node,
		Port: spec.Ports.LinkPort(), Interface: spec.Network.Link.Interface,
		HealthCA: path.Join(layout.KubernetesPKI, "ca.crt"),
	}
	holdsElasticIPs, holdsServices := HoldsOnLink(spec, controlPlane)
	if holdsElasticIPs {
		for _, p := range sortedPrefixes(spec.Network.ElasticIPsVia(cluster.ViaLink)) {
			l.ElasticIPs = append(l.ElasticIPs, p.Addr())
		}
		l.HealthURL = healthURL(spec, d)
	}
	if holdsServices {
		l.Services, l.ServiceURL = ServicesVia(spec, cluster.ViaLink, services), serviceURL(spec)
	}
	return l
}
