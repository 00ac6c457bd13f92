package apply

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// unobtainableAgent explains why servers could not upgrade to the pinned agent, or returns "". An
// agent without URLs reaches a server only at first boot, and an upgrade to it would never finish.
func unobtainableAgent(was, is cluster.AgentSource, servers func() []member.Status) string {
	if len(is.URLs) > 0 || len(is.SHA256) == 0 || len(was.URLs) == 0 && maps.Equal(was.SHA256, is.SHA256) {
		return ""
	}
	pinned := slices.Collect(maps.Values(is.SHA256))
	for _, s := range servers() {
		if s.Agent.SHA256 != "" && !slices.Contains(pinned, s.Agent.SHA256) {
			return fmt.Sprintf("the pinned agent has no URL, so %s cannot upgrade to it: set spec.agent.urls, or add the address of `userdata serve` to spec.artifacts.mirrors, "+
				"and run `userdata lock`; to keep the current agent, apply the file with spec.agent: {from: image}", s.Name)
		}
	}
	return ""
}
