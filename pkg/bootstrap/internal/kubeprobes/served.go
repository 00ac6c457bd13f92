package kubeprobes

import (
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/services"
)

// servedBy returns a filter for the Service addresses that a server announces, holds or owns. A
// probe for any other address could leave the cluster if kube-proxy has no rule for it.
func servedBy(lb cluster.LoadBalancer, own member.Status) func(*services.Service, netip.Addr) bool {
	var announced []netip.Prefix
	if s := own.Network.Services; s != nil && s.Announced > 0 && s.Excluded == "" {
		for _, pool := range lb.PoolsVia(cluster.ViaBGP) {
			announced = append(announced, pool.Addresses...)
		}
	}
	held := map[netip.Addr]bool{}
	if link := own.Network.Link; link != nil {
		for _, a := range link.Addresses {
			held[a.Address] = a.State == member.LinkHeld
		}
	}
	return func(s *services.Service, a netip.Addr) bool {
		switch n := own.NodeAddresses; {
		case own.Phase != member.Ready || restarting(own) || !s.Ours(lb.Class == cluster.ClassOwn):
			return false
		case s.NodePool != services.NodePool{}:
			return n != nil && (slices.Contains(n.Private, a) || slices.Contains(n.Public, a))
		}
		return held[a] || slices.ContainsFunc(announced, func(p netip.Prefix) bool { return p.Contains(a) })
	}
}
