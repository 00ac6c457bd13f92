package apply

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// checkVia refuses a spec that introduces `via: link` or `via: nodes` while a member runs an agent that
// would ignore it. A spec that keeps these addresses, or returns them to BGP, is always accepted:
// otherwise, a cluster with such an agent could not apply the spec that upgrades it.
func checkVia(was, is cluster.Network, servers func() []member.Status) (refused string, next []string) {
	introduced := introducedVia(was, is)
	if len(introduced) == 0 {
		return "", nil
	}
	var older, onTrial, unreachable []string
	for _, s := range servers() {
		switch {
		case s.Role == member.NoRole || s.Phase == member.Left: // a server upgrades its agent before it joins
		case s.Time.IsZero():
			unreachable = append(unreachable, s.Name)
		case slices.ContainsFunc(introduced, func(via string) bool { return !slices.Contains(s.Network.Supports, via) }):
			older = append(older, s.Name)
		case s.Agent.State == member.AgentTrial:
			onTrial = append(onTrial, s.Name)
		}
	}
	keys := "`via: " + strings.Join(introduced, "` and `via: ") + "`"
	switch {
	case len(older) > 0:
		return fmt.Sprintf("the agent on %s does not support %s, and would not serve these addresses; first apply a cluster file that only upgrades the agent, and wait until bootstrap status shows no pending upgrade",
			listNames(older), keys), nil
	case len(onTrial) > 0:
		return fmt.Sprintf("the new agent on %s is still in its trial period, and could be rolled back to an agent that does not support %s; apply the file again when the agent upgrade has finished",
			listNames(onTrial), keys), nil
	case len(unreachable) > 0:
		next = []string{fmt.Sprintf("Warning: cannot check the agent on %s (unreachable). An agent that does not support %s will not serve these addresses until it is upgraded.", listNames(unreachable), keys)}
	}
	return "", next
}

// introducedVia returns the values of `via`, other than bgp, that an Elastic IP or a pool gains.
func introducedVia(was, is cluster.Network) (introduced []string) {
	for _, via := range []string{cluster.ViaLink, cluster.ViaNodes} {
		had := map[string]bool{} // addresses and pool names cannot collide
		for _, a := range was.ElasticIPsVia(via) {
			had[a.String()] = true
		}
		for _, p := range was.LoadBalancer.PoolsVia(via) {
			had[p.Name] = true
		}
		if slices.ContainsFunc(is.ElasticIPsVia(via), func(a netip.Prefix) bool { return !had[a.String()] }) ||
			slices.ContainsFunc(is.LoadBalancer.PoolsVia(via), func(p cluster.Pool) bool { return !had[p.Name] }) {
			introduced = append(introduced, via)
		}
	}
	return introduced
}

// listNames lists at most ten servers.
func listNames(names []string) string {
	const most = 10
	slices.Sort(names)
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
