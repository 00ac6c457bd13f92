package apply

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func TestCheckVia(t *testing.T) {
	network := func(endpoint, pool string) (n cluster.Network) {
		n.ElasticIPs = []cluster.ElasticIP{{Address: netip.MustParsePrefix("192.168.1.50/32"), Via: endpoint}}
		n.LoadBalancer.Pools = []cluster.Pool{{Name: "lan", Via: pool}}
		return n
	}
	server := func(name string, supports ...string) (s member.Status) {
		s.Name, s.Role, s.Time, s.Network.Supports = name, member.Worker, time.Unix(1, 0), supports
		return s
	}
	const link, nodes = cluster.ViaLink, cluster.ViaNodes
	current, old, off, trial, newcomer := server("cp1", link, nodes), server("w1"), server("w2"), server("w3", link, nodes), server("w4")
	off.Time, trial.Agent.State, newcomer.Role = time.Time{}, member.AgentTrial, member.NoRole
	var many []member.Status
	for i := range 1000 {
		many = append(many, server(fmt.Sprintf("w%03d", i)))
	}
	for _, tt := range []struct {
		name          string
		was, is       cluster.Network
		servers       []member.Status
		refused, next string
	}{
		{"current agents", network("", ""), network(link, nodes), []member.Status{current, newcomer}, "", ""},
		{"endpoint", network("", ""), network(link, ""), []member.Status{current, old}, "the agent on w1 does not support `via: link`,", ""},
		{"pool", network(link, ""), network(link, link), []member.Status{old}, "the agent on w1 does not support `via: link`,", ""},
		{"link to nodes", network("", link), network("", nodes), []member.Status{old}, "does not support `via: nodes`,", ""},
		{"both", cluster.Network{}, network(link, nodes), many, "w009 and 990 more does not support `via: link` and `via: nodes`", ""},
		{"trial period", network("", ""), network(link, ""), []member.Status{trial}, "w3 is still in its trial period", ""},
		{"unreachable", network("", ""), network(link, ""), []member.Status{current, off}, "", "the agent on w2 (unreachable)"},
		{"unchanged", network(link, nodes), network(link, nodes), []member.Status{old, off}, "", ""},
		{"back to BGP", network(link, link), network("", ""), []member.Status{old, off}, "", ""},
	} {
		refused, next := checkVia(tt.was, tt.is, func() []member.Status { return tt.servers })
		for _, c := range [][2]string{{refused, tt.refused}, {strings.Join(next, ""), tt.next}} {
			if got, want := c[0], c[1]; (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s: got %q, expected %q", tt.name, got, want)
			}
		}
	}
}
