package diagnosis

import (
	"slices"

	"github.com/mustermetal/muster/pkg/member"
)

// localEndpoint reports problems with the cluster-local endpoint. A failing backend is a cause only if
// all control planes appear healthy; otherwise it follows from their state.
func (d *diagnosis) localEndpoint(servers, planes []member.Status) {
	d.checks(servers, "endpoint-balancer")
	unhealthy := func(s member.Status) bool {
		_, fails := failing(s, "api-server")
		return fails || !answers(s) || s.Phase != member.Ready || busy(s) || d.explained[s.Name]
	}
	if !d.down && !slices.ContainsFunc(planes, unhealthy) {
		d.checks(servers, "endpoint-backends")
	}
}
