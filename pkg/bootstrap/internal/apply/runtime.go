package apply

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// planRuntime sets the runtime pins to store with a spec, and describes the upgrade that they start.
func (p upgradePlanner) planRuntime(ctx context.Context, was cluster.Cluster, is *cluster.Cluster) (next []string, err error) {
	if len(is.Runtime) == 0 || reflect.DeepEqual(is.Runtime, was.Runtime) { // no lock file, or the same one
		is.Runtime = was.Runtime
		return nil, nil
	}
	servers := p.servers(ctx)
	if len(was.Runtime) == 0 {
		if !slices.ContainsFunc(servers, func(s member.Status) bool { return len(s.Runtime) > 0 }) {
			return nil, fmt.Errorf("no server has reported its container runtime yet; try again in a few seconds: %w", agent.ErrNotReady)
		}
		if !changesRuntime(is.Runtime, servers) {
			is.Runtime = nil
			return nil, nil
		}
	}
	next = describeRuntime(is.Runtime, servers)
	if why := turns.Closed(is.Spec.Upkeep, p.Now()); why != "" && len(next) > 0 {
		next = append(next, "The runtime upgrade will not start yet: "+why+".")
	}
	return next, nil
}

// outdated returns the server's component if it differs from the pin.
func outdated(s member.Status, pin cluster.Pin) (member.Component, bool) {
	for _, c := range s.Runtime {
		if c.Name == pin.Name {
			return c, !pin.Matches(c.Version, c.SHA256)
		}
	}
	return member.Component{}, false
}

// changesRuntime reports whether any server is known to differ from the pins. Until then the spec has
// no pins, so that the lock file that a cluster was formed with is not a change.
func changesRuntime(pins []cluster.Pin, servers []member.Status) bool {
	for _, pin := range pins {
		for _, s := range servers {
			if c, differs := outdated(s, pin); differs && c.Version+c.SHA256 != "" {
				return true
			}
		}
	}
	return false
}

func isDowngrade(from, to string) bool {
	was, knownFrom := plan.ParseVersion(from)
	is, knownTo := plan.ParseVersion(to)
	return knownFrom && knownTo && is.Compare(was) < 0
}

func describeRuntime(pins []cluster.Pin, servers []member.Status) (next []string) {
	for _, pin := range pins {
		var names, versions, downgraded []string
		for _, s := range servers {
			if c, differs := outdated(s, pin); differs {
				if isDowngrade(c.Version, pin.Version) {
					downgraded = append(downgraded, s.Name)
				}
				if c.Version == pin.Version {
					c.Version = "another build"
				}
				names, versions = append(names, s.Name), append(versions, session.Sanitise(cmp.Or(c.Version, "an unknown version"), 64))
			}
		}
		if slices.Sort(versions); len(names) > 0 {
			next = append(next, fmt.Sprintf("This changes %s from %s to %s on %s.", pin.Name, strings.Join(slices.Compact(versions), " or "), pin.Version, session.JoinNames(names)))
		}
		if len(downgraded) > 0 {
			next[len(next)-1] += fmt.Sprintf(" That is a downgrade on %s; if you did not intend it, run userdata lock --update.", session.JoinNames(downgraded))
		}
	}
	if len(next) > 0 {
		next = append(next, "Servers take turns, and their pods keep running. If new pods fail to start on a server, it rolls back and the rollout stops.")
	}
	var unknown []string
	for _, s := range servers {
		if s.Role != member.NoRole && len(s.Runtime) == 0 {
			unknown = append(unknown, s.Name)
		}
	}
	if len(unknown) > 0 {
		next = append(next, fmt.Sprintf("The container runtime on %s is unknown. It is upgraded when the server is reachable and runs this release's agent.", session.JoinNames(unknown)))
	}
	return next
}
