package plan

import "net/netip"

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
