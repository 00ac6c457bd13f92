package upkeep

import (
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestBGPCheckIsSkippedOnlyWhereMetalLBHasTheSessions(t *testing.T) {
	for _, c := range []struct {
		services          string
		hasPeers, skipped bool
	}{
		{cluster.ServicesMetalLB, false, true},
		{cluster.ServicesMetalLB, true, false}, // a control plane that announces the endpoint
		{cluster.ServicesNone, false, false},
	} {
		var running, next cluster.Spec
		running.Network.BGP.Services, next.Network.BGP.Services = c.services, cluster.ServicesBuiltin
		if got := inapplicable(running, next, c.hasPeers, c.hasPeers); slices.Contains(got, checkBGP) != c.skipped {
			t.Errorf("%+v: skips %q", c, got)
		}
	}
}
