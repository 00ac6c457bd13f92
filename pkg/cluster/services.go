package cluster

import (
	"net/netip"
	"slices"
)

// BGP configures which BGP speakers announce which addresses. A server has only one BGP session per
// router. If `controlPlane` and `services` select different speakers, the speaker for Services
// does not run on servers where the `controlPlane` speaker already uses those sessions.
type BGP struct {
	// ControlPlane is the speaker that announces the control plane's Elastic IPs: the built-in
	// speaker, kube-vip as a static pod, or none. Default: `builtin` if any Elastic IP uses
	// BGP.
	ControlPlane string  `yaml:"controlPlane,omitempty" allowed:"builtin kube-vip none"`
	KubeVIP      KubeVIP `yaml:"kubeVIP,omitempty"`
	// Services is the speaker that assigns and announces addresses for Services of type
	// LoadBalancer: muster (`builtin`), or a speaker that you install. To print the configuration
	// for that speaker, run `bootstrap net render` on a server.
	Services string `yaml:"services,omitempty" allowed:"none builtin metallb calico cilium"`
	// MaxPrefixes is the number of addresses per address family, including Elastic IPs, that a
	// router accepts from one server. With `services: builtin`, muster assigns no addresses beyond
	// this limit. Default: 10 on the `packet` platform, whose routers close the session when the
	// limit is exceeded; otherwise unlimited.
	MaxPrefixes int `yaml:"maxPrefixes,omitempty" example:"10"`
	// Namespace is the namespace in which you install the speaker selected in `services`. The speaker
	// reads its BGP passwords from this namespace. Default: metallb-system for MetalLB, calico-system
	// for Calico, kube-system for Cilium.
	Namespace string `yaml:"namespace,omitempty"`
}

// KubeVIP configures kube-vip. Only used with `controlPlane: kube-vip`.
type KubeVIP struct {
	// Image is the kube-vip image, with a tag and an optional digest. Must be v1.2.0 or later,
	// because earlier versions keep announcing while the API server is unhealthy. Default:
	// ghcr.io/kube-vip/kube-vip:v1.2.3.
	Image string `yaml:"image,omitempty"`
}

// LoadBalancer configures address assignment for Services of type LoadBalancer.
type LoadBalancer struct {
	// Class selects the Services that muster assigns addresses to. If set to
	// `any`, it handles Services that have no class or have spec.loadBalancerClass
	// muster.dev/load-balancer (or its earlier name, muster.dev/bgp).
	// If set to `own`, it handles only Services with that class, so that another load balancer can handle the
	// remaining Services. Default: any.
	Class string `yaml:"class,omitempty" allowed:"any own"`
	// Pools are the pools from which Service addresses are assigned.
	Pools []Pool `yaml:"pools,omitempty"`
}

// Pool is an address pool for Services.
type Pool struct {
	// Name is the name that a Service uses to request this pool. Must be a DNS label and unique in
	// the list.
	Name string `yaml:"name" required:"true" example:"public"`
	// Addresses are the pool's CIDRs, or ranges in the form FIRST-LAST. They must not overlap the pod ranges, the Service ranges or
	// the Elastic IPs. Required, except with `via: nodes`.
	Addresses []netip.Prefix `yaml:"addresses,omitempty" usual:"true" example:"[147.75.40.8/29]"`
	// Via selects how traffic reaches the Services. With `bgp`, the speaker in bgp.services announces
	// the addresses. With `link`, the addresses are in the servers' subnet, and one server at a time
	// answers ARP or neighbour solicitations for each. With `nodes`, Services use the nodes' own
	// addresses. Default: bgp.
	Via string `yaml:"via,omitempty" allowed:"bgp link nodes"`
	// Of selects which address of each node a pool with `via: nodes` uses. Default: the address
	// that network.nodeAddress selects.
	Of string `yaml:"of,omitempty" allowed:"private public"`
	// Manual reserves the pool for Services that explicitly request it or one of its addresses.
	Manual bool `yaml:"manual,omitempty"`
	// Retired stops new assignments from the pool. Addresses in use are still announced. A BGP pool
	// requires `services: builtin`. Remove the pool once no Service uses it.
	Retired bool `yaml:"retired,omitempty"`
}

// Speakers of the control plane's Elastic IP.
const (
	SpeakerBuiltin = "builtin"
	SpeakerKubeVIP = "kube-vip"
	SpeakerNone    = "none"
)

// Speakers of Services.
const (
	ServicesNone    = "none"
	ServicesBuiltin = "builtin"
	ServicesMetalLB = "metallb"
	ServicesCalico  = "calico"
	ServicesCilium  = "cilium"
)

// ClassOwn is the value of LoadBalancer.Class with which Services without a class are left
// to others.
const ClassOwn = "own"

// packetPrefixes is what the routers of Packet and Equinix Metal accept from a server: at
// the next prefix they close the session, and support has to open it again.
const packetPrefixes = 10

// PrefixLimit is how many addresses of one family a server may announce, 0 for any number.
// The platform is the one that was found, where the file says auto.
func (b BGP) PrefixLimit(platform string) int {
	if b.MaxPrefixes == 0 && platform == PlatformPacket {
		return packetPrefixes
	}
	return b.MaxPrefixes
}

// HoldsControlPlanes says that a speaker of ours, or one that muster lays down,
// holds the sessions of the control planes with their routers. A second speaker
// there would never come up, and nobody would say so.
func (b BGP) HoldsControlPlanes() bool {
	return b.ControlPlane == SpeakerBuiltin || b.ControlPlane == SpeakerKubeVIP
}

// Families says which address families (4, 6) the pools have.
func (l LoadBalancer) Families() []int {
	var families []int
	for _, p := range l.Pools {
		for _, a := range p.Addresses {
			families = append(families, familyOf(a.Addr()))
		}
	}
	slices.Sort(families)
	return slices.Compact(families)
}
