package apply

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func TestUnobtainableAgent(t *testing.T) {
	pin := func(sum string, urls ...string) cluster.AgentSource {
		return cluster.AgentSource{SHA256: map[string]string{"amd64": sum}, URLs: urls}
	}
	servers := make([]member.Status, 2) // the first one is not responding
	servers[1].Name, servers[1].Agent.SHA256 = "w1", "running"
	for name, tt := range map[string]struct {
		was, is cluster.AgentSource
		refused bool
	}{
		"no pin":                         {cluster.AgentSource{}, cluster.AgentSource{}, false},
		"new agent with a URL":           {pin("running"), pin("new", "http://mirror/agent"), false},
		"new agent without a URL":        {pin("running"), pin("new"), true},
		"first pin of the running agent": {cluster.AgentSource{}, pin("running"), false},
		"URL removed after an upgrade":   {pin("running", "http://mirror/agent"), pin("running"), false},
		"URL removed during an upgrade":  {pin("new", "http://mirror/agent"), pin("new"), true},
		"unchanged pin":                  {pin("new"), pin("new"), false},
	} {
		if got := unobtainableAgent(tt.was, tt.is, func() []member.Status { return servers }); strings.Contains(got, "w1 cannot upgrade") != tt.refused || (got != "") != tt.refused {
			t.Errorf("%s: got %q, want refused: %t", name, got, tt.refused)
		}
	}
}

func TestFirewallWarnings(t *testing.T) {
	for name, tt := range map[string]struct {
		pin, mode, state string
		warns            bool
	}{
		"failed firewall":       {"new", "", member.FirewallFailed, true},
		"working firewall":      {"new", "", member.FirewallOn, false},
		"firewall turned off":   {"new", cluster.FirewallOff, member.FirewallFailed, false},
		"unchanged pin":         {"old", "", member.FirewallFailed, false},
		"agent already running": {"running", "", member.FirewallFailed, false},
	} {
		var was, is cluster.Spec
		was.Agent.SHA256, is.Agent.SHA256 = map[string]string{"amd64": "old"}, map[string]string{"amd64": tt.pin}
		is.Network.Firewall.Mode = tt.mode
		servers := make([]member.Status, 2) // the first one is not responding
		servers[1].Name, servers[1].Agent.SHA256, servers[1].Network.Firewall.State = "w1", "running", tt.state
		got := strings.Join(firewallWarnings(was, is, func() []member.Status { return servers }), "")
		if strings.Contains(got, "has failed on w1,") != tt.warns || (got != "") != tt.warns {
			t.Errorf("%s: got %q, want a warning: %t", name, got, tt.warns)
		}
	}
}

func TestAgentUpgradeSteps(t *testing.T) {
	const served = "http://10.20.0.5:8080/muster/local/bootstrap_linux_ARCH"
	pin := func(sum string, urls ...string) cluster.AgentSource {
		return cluster.AgentSource{SHA256: map[string]string{"amd64": sum}, URLs: urls}
	}
	servers := make([]member.Status, 1)
	servers[0].Name, servers[0].Agent.SHA256 = "w1", "running"
	for name, tt := range map[string]struct {
		was, is cluster.AgentSource
		want    bool
	}{
		"upgrade from serve":             {pin("running", served), pin("new", served), true},
		"upgrade with another URL":       {pin("running", served), pin("new", served, "http://mirror/agent"), false},
		"first pin of the running agent": {cluster.AgentSource{}, pin("running", served), false},
		"unchanged pin":                  {pin("new", served), pin("new", served), false},
	} {
		got := agentUpgradeSteps(tt.was, tt.is, func() []member.Status { return servers })
		if strings.Contains(strings.Join(got, " "), "`userdata serve` running") != tt.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
