package doctor

import (
	"context"
	"net/netip"
	"testing"

	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

func localEndpointRows() []row {
	local := set(func(s *Server) { s.Cluster.Spec.Kubernetes.Endpoint.Local, s.Role = true, member.Worker })
	stored := file(layout.HostsPlan, `{"version":1,"name":"api.lab.internal","loopback":"127.0.0.1","controlPlanes":["10.9.0.2"]}`)
	backends := func(err error, ready ...bool) setup {
		var status localendpoint.Status
		for i, r := range ready {
			status.Backends = append(status.Backends, localendpoint.Backend{Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 9, 0, byte(i + 2)}), 6443), Ready: r})
		}
		return set(func(s *Server) {
			s.Balancer = func(context.Context) (localendpoint.Status, error) { return status, err }
		})
	}
	return []row{
		{"endpoint-hosts", "skipped", "no local endpoint", nil},
		{"endpoint-hosts", "ok", "[127.0.0.1 10.9.0.2]", given(local, stored, file(layout.Hosts, "127.0.0.1 api.lab.internal\n10.9.0.2 api.lab.internal\n"))},
		{"endpoint-hosts", "fail endpoint-hosts", "restart muster-hosts", given(local, stored, file(layout.Hosts, "127.0.0.1 localhost\n"))},
		{"endpoint-hosts", "fail endpoint-hosts", "hosts.json is missing", given(local)},
		{"endpoint-balancer", "skipped", "only workers", given(local, role(member.ControlPlane))},
		{"endpoint-balancer", "ok", "running", given(local, listening("unix", layout.BalancerSock))},
		{"endpoint-balancer", "fail endpoint-balancer", "restart muster-balancer", given(local)},
		{"endpoint-backends", "skipped", "not responding", given(local, backends(errBroken))},
		{"endpoint-backends", "ok", "ready (2)", given(local, backends(nil, true, true))},
		{"endpoint-backends", "warn endpoint-backends", "1 of 2 API servers unreachable or not ready (10.9.0.3:6443)", given(local, backends(nil, true, false))},
		{"endpoint-backends", "fail endpoint-backends", "no ready API server", given(local, backends(nil, false, false))},
		{"endpoint-backends", "fail endpoint-backends", "no control planes", given(local, backends(nil))},
	}
}

func TestLocalEndpointChecks(t *testing.T) { runRows(t, localEndpointRows()) }
