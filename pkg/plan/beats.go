package plan

import (
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
)

// guardBeats guards the link port, and opens it to packets for all hosts of the link, which routers do
// not forward. Beats cannot be recognised by their source, which may be a link-local or public address.
func (f *Firewall) guardBeats(spec cluster.Spec) {
	shared := spec.Network.ElasticIPsVia(cluster.ViaLink)
	for _, p := range spec.Network.LoadBalancer.PoolsVia(cluster.ViaLink) {
		shared = append(shared, p.Addresses...)
	}
	if len(shared) == 0 {
		return
	}
	f.BeatPort = spec.Ports.LinkPort()
	f.UDP = append(f.UDP, cluster.PortRange{First: f.BeatPort, Last: f.BeatPort})
	for _, all := range []netip.Addr{netip.AddrFrom4([4]byte{255, 255, 255, 255}), netip.IPv6LinkLocalAllNodes()} {
		if slices.ContainsFunc(shared, func(p netip.Prefix) bool { return p.Addr().Is4() == all.Is4() }) {
			f.BeatsTo = append(f.BeatsTo, all)
		}
	}
}
