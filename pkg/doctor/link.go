package doctor

import (
	"context"
	"net/netip"
	"os"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

var noLink = notChecked("the cluster has no addresses with via: link")

func (s Server) exists(path string) bool {
	_, err := os.Stat(s.path(path))
	return err == nil
}

func (s Server) linkUnit(ctx context.Context) member.Check {
	switch {
	case !s.Cluster.Spec.Network.UsesLink():
		return noLink
	case s.Role == member.NoRole || !s.exists(layout.LinkPlan):
		return notChecked("this server has no addresses to hold")
	}
	return s.service(ctx, "muster-link", layout.UnitLink, "The server cannot hold addresses with via: link.", "unix", s.path(layout.LinkSock), anyPage)
}

// linkAddresses compares the views of all servers, because one server cannot tell that it misses broadcasts.
func (s Server) linkAddresses(ctx context.Context) member.Check {
	if !s.Cluster.Spec.Network.UsesLink() {
		return noLink
	}
	const remedy = "Run bootstrap net status for this server's view of each address."
	return s.told(ctx, func(_ member.Status, t Told) member.Check {
		if causes := diagnosis.OfLink(t.Servers); len(causes) > 0 {
			return coded(causes[0].Code, fail(remedy, "%s", causes[0].Text))
		}
		if warnings := diagnosis.LinkWarnings(t.Servers); len(warnings) > 0 {
			return coded(warnings[0].Code, warn(remedy, "%s", warnings[0].Text))
		}
		all := diagnosis.Holdings(t.Servers)
		if len(all) == 0 {
			return notChecked("no server reports an address yet")
		}
		held := slices.DeleteFunc(slices.Clone(all), func(h diagnosis.Holding) bool { return len(h.Holders) == 0 })
		return ok("%d of %d addresses have a holder", len(held), len(all))
	})
}

// bgpSubnet finds BGP addresses that neighbours look for with ARP instead of asking a router.
func (s Server) bgpSubnet(context.Context) member.Check {
	n := s.Cluster.Spec.Network
	ips, pools := n.ElasticIPsVia(cluster.ViaBGP), n.LoadBalancer.PoolsVia(cluster.ViaBGP)
	if len(ips)+len(pools) == 0 {
		return notChecked("the cluster has no addresses with via: bgp")
	}
	const remedy = "Set via: link on it in the cluster file and run bootstrap apply, or use an address outside the subnet."
	for _, own := range s.Device.Addresses {
		if own.Prefix.IsSingleIP() {
			continue
		}
		subnet := own.Prefix.Masked()
		if i := slices.IndexFunc(ips, subnet.Overlaps); i >= 0 {
			effect := "Every healthy control plane answers ARP for it, so clients on the subnet miss a failover. "
			if ips[i].Addr().Is6() {
				effect = "No server answers neighbour solicitations for it, so clients on the subnet cannot reach it. "
			}
			return warn(effect+remedy, "Elastic IP %s uses BGP, but is inside this server's subnet %s", ips[i].Addr(), subnet)
		}
		for _, p := range pools {
			if slices.ContainsFunc(p.Addresses, subnet.Overlaps) {
				return warn("Clients on the subnet do not use the routers, so they cannot reach its Services. "+remedy, "pool %s uses BGP, but overlaps this server's subnet %s", p.Name, subnet)
			}
		}
	}
	return ok("all BGP addresses are outside this server's subnets")
}

// strictARP looks at the host, because the mode in kube-proxy's ConfigMap can differ from the cluster file.
func (s Server) strictARP(context.Context) member.Check {
	switch {
	case len(s.Cluster.Spec.Network.LoadBalancer.PoolsVia(cluster.ViaLink)) == 0:
		return notChecked("the cluster has no pool with via: link")
	case !s.exists("/sys/class/net/kube-ipvs0"):
		return notChecked("kube-proxy is not in IPVS mode on this server")
	}
	if value := s.read("/proc/sys/net/ipv4/conf/all/arp_ignore"); value != "1" && value != "2" {
		return fail("This server answers ARP for all Service addresses, including those that it does not hold. Set ipvs.strictARP: true with kubectl -n kube-system edit configmap kube-proxy, "+
			"then run kubectl -n kube-system rollout restart daemonset kube-proxy.", "kube-proxy is in IPVS mode without strictARP (net.ipv4.conf.all.arp_ignore is %s)", value)
	}
	return ok("kube-proxy is in IPVS mode with strictARP")
}

// endpointRemedy says where to look when the endpoint is unreachable.
func (s Server) endpointRemedy() string {
	endpoint := s.Cluster.Spec.Kubernetes.Endpoint
	address, _ := endpoint.Addr()
	switch {
	case endpoint.Local:
		return "Check that /etc/hosts lists the current control planes, and that port 6443 is reachable on them."
	case slices.Contains(s.Cluster.Spec.Network.ElasticIPsVia(cluster.ViaLink), netip.PrefixFrom(address, address.BitLen())):
		return "Run bootstrap status to see which control plane holds the address, and check that the switch allows the address on that server's port."
	}
	return "Check that the routers accept and forward this address, or check your load balancer."
}
