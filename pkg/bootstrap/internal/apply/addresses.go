package apply

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// takenAddress refuses a new Elastic IP or pool range that contains a member's address. A trial would cut
// off that member, which is not the server that can roll back.
func takenAddress(was, is cluster.Network, members []member.Member) string {
	before, after := floatingRanges(was), floatingRanges(is)
	for _, m := range members {
		contains := func(r floatingRange) bool { return r.Contains(m.Address) }
		if i := slices.IndexFunc(after, contains); i >= 0 && !slices.ContainsFunc(before, contains) {
			return fmt.Sprintf("%s contains %s, the node address of %s, which would become unreachable; use addresses that no server has", after[i].source, m.Address, m.Name)
		}
	}
	return ""
}

type floatingRange struct {
	netip.Prefix
	source string
}

func floatingRanges(n cluster.Network) (all []floatingRange) {
	for _, ip := range n.ElasticIPs {
		all = append(all, floatingRange{ip.Address, "spec.network.elasticIPs"})
	}
	for _, pool := range n.LoadBalancer.Pools {
		for _, prefix := range pool.Addresses {
			all = append(all, floatingRange{prefix, fmt.Sprintf("the pool %q", pool.Name)})
		}
	}
	return all
}

// lockoutWarning covers the clients of the API server, which no server can test in its trial.
func lockoutWarning(was, is cluster.Firewall) []string {
	if is.Mode == cluster.FirewallOff || len(is.APIServerFrom) == 0 || slices.Equal(was.APIServerFrom, is.APIServerFrom) {
		return nil
	}
	var ranges []string
	for _, r := range is.APIServerFrom {
		ranges = append(ranges, r.String())
	}
	return []string{fmt.Sprintf("Warning: clients outside the cluster and its trusted ranges will reach the API server only from %s. The trial does not test them, so check that your own address is included.", strings.Join(ranges, ", "))}
}
