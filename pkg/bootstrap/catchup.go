package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// catchUp gives a server that is about to join the cluster's spec and agent: its user-data may be
// years old. While a cluster forms there is no spec to be had, and none is waited for.
func (f *specFollower) catchUp(ctx context.Context, d election.Decree) error {
	running, _ := f.revisions.Running()
	if !f.exchange.onTrial() {
		newest, err := f.newest(ctx, d, running)
		if err == nil && newest.Revision > running.Revision {
			// One that this agent cannot read is reported once the server is a node.
			if differs, err := f.revisions.Keep(newest); err == nil && differs {
				return errRevised
			}
		}
	}
	if running.Revision == 0 {
		return nil
	}
	return f.exchange.beforeJoin(ctx)
}

// beforeJoin returns when this server runs the pinned agent, or that has failed somewhere.
func (x *agentExchange) beforeJoin(ctx context.Context) error {
	if x.program == nil {
		return nil
	}
	x.awaitsAgent.Store(true)
	defer x.awaitsAgent.Store(false)
	const waits = "the cluster's agent, which this server installs before it joins"
	defer x.board.over(waits)
	for {
		if a := x.board.read().Agent; a.SHA256 != "" && a.State == "" || agentProblem(a) != "" {
			return nil
		}
		x.board.wait(waits)
		if err := sleep(ctx, agentTrial); err != nil {
			return err
		}
	}
}

// joinVersion installs the version of Kubernetes that a server joins with.
type joinVersion struct {
	*session
	programs Programs
	upgrades Upgrades
}

// fit installs the version that the cluster runs, if the spec pins it, and is an error when this
// server's programs cannot join. During an upgrade a worker goes by the oldest API server.
func (j *joinVersion) fit(ctx context.Context, version string, controlPlane bool) error {
	own := j.cluster.Spec.Kubernetes.Version // preparation has compared it, unless there was an upgrade
	if len(j.cluster.Programs) > 0 {
		var err error
		if !controlPlane {
			if version, err = j.oldestAPIServer(ctx, version); err != nil {
				return err
			}
		}
		if own, _, err = j.upgrades.Versions(ctx); err != nil {
			return err
		}
		if pins := j.cluster.ProgramsOf(version); own != version && len(pins) > 0 {
			waits := fmt.Sprintf("Kubernetes %s, which the cluster runs, to be installed in place of %s", version, own)
			j.board.wait(waits)
			defer j.board.over(waits)
			return j.programs.Take(ctx, plan.Upgrade{Version: version, Pins: pins})
		}
	}
	if problem := joinVersionProblem(version, own, controlPlane); problem != "" {
		return errors.New(problem)
	}
	return nil
}

func (j *joinVersion) oldestAPIServer(ctx context.Context, oldest string) (string, error) {
	all, err := j.members(ctx)
	for _, s := range all {
		was, _ := plan.ParseVersion(oldest)
		if is, known := plan.ParseVersion(s.Upkeep.APIServer); known && s.Role == member.ControlPlane && is.Compare(was) < 0 {
			oldest = s.Upkeep.APIServer
		}
	}
	return oldest, err
}
