package doctor

import (
	"context"
	"strings"

	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// checkBackends is the only frequent check whose warnings appear in status. A failure would mark every
// worker as unhealthy while one control plane is down.
const checkBackends = "endpoint-backends"

var (
	noLocalEndpoint = notChecked("this server is not a node yet, or the cluster has no local endpoint")
	noBalancer      = notChecked("only workers of a cluster with a local endpoint run a balancer")
)

func (s Server) endpointHosts(context.Context) member.Check {
	if s.Role == member.NoRole || !s.Cluster.Spec.Kubernetes.Endpoint.Local {
		return noLocalEndpoint
	}
	const effect = "New connections to the API server may fail. "
	p, err := localendpoint.ParsePlan([]byte(s.read(layout.HostsPlan)))
	if err != nil {
		return fail(effect+"Run systemctl restart muster.", "the list of control planes in %s is missing or invalid", layout.HostsPlan)
	}
	hosts, _ := input.ReadFile(s.path(layout.Hosts), localendpoint.MaxHostsSize)
	if !p.InHosts(string(hosts)) {
		return fail(effect+"Run systemctl restart muster-hosts, and see journalctl -u muster-hosts.", "the entries for %s in %s are missing or out of date", p.Name, layout.Hosts)
	}
	return ok("%s resolves to %v", p.Name, p.Addresses())
}

func (s Server) endpointBalancer(ctx context.Context) member.Check {
	if s.Role != member.Worker || !s.Cluster.Spec.Kubernetes.Endpoint.Local {
		return noBalancer
	}
	return s.service(ctx, "the API server balancer", layout.UnitBalancer,
		"Clients connect to the control planes directly, and take longer to fail over.", "unix", s.path(layout.BalancerSock), anyPage)
}

func (s Server) endpointBackends(ctx context.Context) member.Check {
	if s.Role != member.Worker || !s.Cluster.Spec.Kubernetes.Endpoint.Local || s.Balancer == nil {
		return noBalancer
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	status, err := s.Balancer(ctx)
	if err != nil {
		return notChecked("the balancer is not responding")
	}
	var failing []string
	for _, b := range status.Backends {
		if !b.Ready {
			failing = append(failing, b.Address.String())
		}
	}
	const remedy = " Check those control planes and the network path to them, and see journalctl -u muster-balancer."
	switch n := len(status.Backends); {
	case n == 0:
		return fail("The agent reads them from the directory. Run bootstrap status.", "the balancer knows no control planes")
	case len(failing) == n:
		return fail("Pods on this node keep running, but cannot be updated."+remedy, "the balancer finds no ready API server (%s)", strings.Join(failing, ", "))
	case len(failing) > 0:
		return warn("It uses the others."+remedy, "the balancer finds %d of %d API servers unreachable or not ready (%s)", len(failing), n, strings.Join(failing, ", "))
	}
	return ok("all API servers are ready (%d)", len(status.Backends))
}
