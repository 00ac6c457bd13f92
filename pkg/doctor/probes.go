package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/member"
)

func (s Server) probes(ctx context.Context) member.Check {
	return s.told(ctx, func(own member.Status, _ Told) member.Check {
		if own.Health == nil || own.Health.Probes == nil {
			return notChecked("the agent reports no probes, because it is too old or this server is not a node")
		}
		return checkProbes(*own.Health.Probes)
	})
}

func checkProbes(p member.Probes) member.Check {
	const maxListed = 3
	var failed []string
	passed := 0
	for _, r := range p.Results {
		if r.Failure != "" {
			how := string(r.Failure)
			if r.Only != "" {
				how += ", " + string(r.Only)
			}
			failed = append(failed, fmt.Sprintf("%s probe to %s (%s)", r.Path, r.To, how))
		} else if !r.Skipped {
			passed++
		}
	}
	switch {
	case len(failed) > 0:
		return fail("Run bootstrap status for the cause, or bootstrap doctor --cluster to probe every path.",
			"%d of %d recent probes from this server failed, including: %s", len(failed), len(failed)+passed, strings.Join(failed[:min(len(failed), maxListed)], "; "))
	case p.State == member.ProbesOff:
		return warn("Faults of the pod network will not be detected. To enable probes, remove spec.network.probes and run bootstrap apply.", "probes are disabled in the cluster file")
	case p.State == member.ProbesNoPod:
		return fail("Other pods may be unable to start as well. See journalctl -u kubelet.", "the probe pod is not running: %s", cmp.Or(p.Detail, "no reason reported"))
	case p.State != member.ProbesRunning || passed == 0:
		return notChecked("the probes have no results yet")
	}
	return ok("all %d recent probes from this server passed", passed)
}
