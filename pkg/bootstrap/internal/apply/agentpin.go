package apply

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// unobtainableAgent explains why servers could not upgrade to the pinned agent, or returns "". An
// agent without URLs reaches a server only at first boot, and an upgrade to it would never finish.
func unobtainableAgent(was, is cluster.AgentSource, servers func() []member.Status) string {
	if len(is.URLs) > 0 || len(is.SHA256) == 0 || len(was.URLs) == 0 && maps.Equal(was.SHA256, is.SHA256) {
		return ""
	}
	name := outdatedServer(is, servers())
	if name == "" {
		return ""
	}
	return fmt.Sprintf("the pinned agent has no URL, so %s cannot upgrade to it: set spec.agent.urls, or add the address of `userdata serve` to spec.artifacts.mirrors, "+
		"and run `userdata lock`; to keep the current agent, apply the cluster file with spec.agent: {from: image}", name)
}

// agentUpgradeSteps returns what the operator must do so that servers can download a new agent.
func agentUpgradeSteps(was, is cluster.AgentSource, servers func() []member.Status) []string {
	if !is.NeedsServe() || maps.Equal(was.SHA256, is.SHA256) && slices.Equal(was.URLs, is.URLs) || outdatedServer(is, servers()) == "" {
		return nil
	}
	return []string{fmt.Sprintf("Servers can download the new agent only from %s. Keep `userdata serve` running there, with the new lock file, until every server has upgraded.", strings.Join(is.URLs, " or "))}
}

// outdatedServer returns the name of a server that runs an agent other than the pinned one, or "".
func outdatedServer(agent cluster.AgentSource, servers []member.Status) string {
	pinned := slices.Collect(maps.Values(agent.SHA256))
	for _, s := range servers {
		if s.Agent.SHA256 != "" && !slices.Contains(pinned, s.Agent.SHA256) {
			return s.Name
		}
	}
	return ""
}

// firewallWarnings names the servers on which an agent upgrade may close ports. Older agents need
// the nft program to install the firewall, and newer ones do not.
func firewallWarnings(was, is cluster.Spec, servers func() []member.Status) []string {
	if maps.Equal(was.Agent.SHA256, is.Agent.SHA256) || is.Network.Firewall.Mode == cluster.FirewallOff {
		return nil
	}
	pinned := slices.Collect(maps.Values(is.Agent.SHA256))
	var names []string
	for _, s := range servers() {
		if s.Network.Firewall.State == member.FirewallFailed && !slices.Contains(pinned, s.Agent.SHA256) {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{fmt.Sprintf("Warning: the firewall has failed on %s, and the new agent may succeed in installing it. NodePorts and the ports of the API server, the kubelet, etcd and muster "+
		"then close to sources outside the server networks (the Elastic IPs still serve the API), and pods lose access to the metadata service. "+
		"To keep access, set spec.network.firewall.allow, or spec.network.firewall.mode: off.", strings.Join(names, ", "))}
}
