package plan

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

// Announces says what muster's speaker is for on a server: the Elastic IPs of a control
// plane, addresses of Services, both or neither. Where kube-vip has the session with the
// routers there is none for Services.
func Announces(spec cluster.Spec, d device.Device, controlPlane bool) (elasticIPs, services bool) {
	bgp := spec.Network.BGP
	elasticIPs = controlPlane && bgp.ControlPlane == cluster.SpeakerBuiltin && len(ControlPlaneIPs(spec)) > 0
	services = bgp.Services == cluster.ServicesBuiltin && len(d.BGPNeighbors) > 0 && !(controlPlane && bgp.ControlPlane == cluster.SpeakerKubeVIP)
	return elasticIPs, services
}

// WithServices adds addresses of Services, and what decides about them.
func (a Announcement) WithServices(spec cluster.Spec, d device.Device, list []ServiceAddress) Announcement {
	a.Services, a.MaxPrefixes = list, spec.Network.BGP.PrefixLimit(d.Platform)
	a.ServiceURL = serviceURL(spec)
	return a
}

// serviceURL reaches the API server through kube-proxy, and so shows that Services work on this server.
func serviceURL(spec cluster.Spec) string {
	subnets := spec.Kubernetes.ServiceSubnets
	if len(subnets) == 0 {
		return ""
	}
	// kubeadm gives the first address to the Service of the API server.
	return "https://" + netip.AddrPortFrom(subnets[0].Masked().Addr().Next(), 443).String() + "/readyz"
}

// Stray says which packets no Service takes: those that still have an address of a pool
// when they are routed, after kube-proxy.
type Stray struct {
	To netip.Prefix // of a pool, or in one
	On netip.Addr   // of this server, on the link by which they come in
	// Silent is set where the client must get no answer: kube-proxy drops what comes for a
	// Service with policy Local while no pod of it is ready here, so that the client tries
	// again, and comes to another server once the route is gone.
	Silent bool
	// Interface names the link for a pool with `via: link`, which has no On. If it is empty too, the
	// link is the one whose subnet contains To.
	Interface string
}

// StraysFor returns those of a server that announces or holds these addresses. Without an answer,
// packets for a BGP pool would bounce between the server and the router until they expire, and
// packets for a link pool would be redirected to the link that they came from.
func StraysFor(spec cluster.Spec, d device.Device, announced []ServiceAddress) []Stray {
	var sessions []netip.Addr
	for _, n := range d.BGPNeighbors {
		if from, ok := d.SessionAddress(n); ok && !slices.Contains(sessions, from.Prefix.Addr()) {
			sessions = append(sessions, from.Prefix.Addr())
		}
	}
	var out []Stray
	add := func(via string, to netip.Prefix, silent bool) {
		if via == cluster.ViaLink {
			out = append(out, Stray{To: to.Masked(), Silent: silent, Interface: spec.Network.Link.Interface})
			return
		}
		for _, a := range sessions {
			if spec.Network.BGP.Services == cluster.ServicesBuiltin && to.Addr().Is4() == a.Is4() {
				out = append(out, Stray{To: to.Masked(), On: a, Silent: silent})
			}
		}
	}
	for _, via := range []string{cluster.ViaBGP, cluster.ViaLink} {
		for _, p := range spec.Network.LoadBalancer.PoolsVia(via) {
			for _, to := range p.Addresses {
				add(via, to, false)
			}
		}
		for _, s := range ServicesVia(spec, via, announced) {
			if s.HealthURL != "" {
				add(via, s.Prefix, true)
			}
		}
	}
	slices.SortStableFunc(out, func(a, b Stray) int { return cmp.Or(a.To.Compare(b.To), a.On.Compare(b.On)) })
	return out
}

// ServicesVia returns the addresses that are in the pools with the given `via`. The result is never nil.
func ServicesVia(spec cluster.Spec, via string, list []ServiceAddress) []ServiceAddress {
	ranges, lengths := map[netip.Prefix]bool{}, map[int]bool{} // both lists can have thousands of entries
	for _, p := range spec.Network.LoadBalancer.PoolsVia(via) {
		for _, r := range p.Addresses {
			ranges[r.Masked()], lengths[r.Bits()] = true, true
		}
	}
	out := []ServiceAddress{}
	for _, s := range list {
		for bits := range lengths {
			if r, err := s.Prefix.Addr().Prefix(bits); err == nil && ranges[r] {
				out = append(out, s)
				break
			}
		}
	}
	return out
}
