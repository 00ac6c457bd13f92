package rollout

import (
	"context"
	"errors"
	"fmt"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// CatchUp gives a server that is about to join the cluster's spec and agent: its user-data may be
// years old. While a cluster forms there is no spec to be had, and none is waited for.
func (f *specFollower) CatchUp(ctx context.Context, d election.Decree) error {
	running, _ := f.revisions.Running()
	if !f.exchange.OnTrial() {
		newest, err := f.newest(ctx, d, running)
		if err == nil && newest.Revision > running.Revision {
			// One that this agent cannot read is reported once the server is a node.
			if differs, err := f.revisions.Keep(newest); err == nil && differs {
				return ErrRevised
			}
		}
	}
	if running.Revision == 0 {
		return nil
	}
	return f.exchange.beforeJoin(ctx)
}

// beforeJoin returns when this server runs the pinned agent, or that has failed somewhere.
func (x *AgentUpgrader) beforeJoin(ctx context.Context) error {
	if x.program == nil {
		return nil
	}
	x.AwaitsAgent.Store(true)
	defer x.AwaitsAgent.Store(false)
	const waits = "the cluster's agent, which this server installs before it joins"
	defer x.Board.EndWait(waits)
	for {
		if a := x.Board.Read().Agent; a.SHA256 != "" && a.State == "" || AgentProblem(a) != "" {
			return nil
		}
		x.Board.SetWaiting(waits)
		if err := session.Sleep(ctx, agentTrial); err != nil {
			return err
		}
	}
}

// VersionInstaller installs the version of Kubernetes that a server joins with.
type VersionInstaller struct {
	*session.Session
	programs seam.Programs
	upgrades seam.Upgrades
}

// Install installs the version that the cluster runs, if the spec pins it, and is an error when this
// server's programs cannot join. During an upgrade a worker goes by the oldest API server.
func (j *VersionInstaller) Install(ctx context.Context, version string, controlPlane bool) error {
	own := j.Cluster.Spec.Kubernetes.Version // preparation has compared it, unless there was an upgrade
	if len(j.Cluster.Programs) > 0 {
		var err error
		if !controlPlane {
			if version, err = j.oldestAPIServer(ctx, version); err != nil {
				return err
			}
		}
		if own, _, err = j.upgrades.Versions(ctx); err != nil {
			return err
		}
		if pins := j.Cluster.ProgramsOf(version); own != version && len(pins) > 0 {
			waits := fmt.Sprintf("Kubernetes %s, which the cluster runs, to be installed in place of %s", version, own)
			j.Board.SetWaiting(waits)
			defer j.Board.EndWait(waits)
			return j.programs.Take(ctx, plan.Upgrade{Version: version, Pins: pins})
		}
	}
	if problem := joinVersionProblem(version, own, controlPlane); problem != "" {
		return errors.New(problem)
	}
	return nil
}

func (j *VersionInstaller) oldestAPIServer(ctx context.Context, oldest string) (string, error) {
	all, err := j.MemberStatuses(ctx)
	for _, s := range all {
		was, _ := plan.ParseVersion(oldest)
		if is, known := plan.ParseVersion(s.Upkeep.APIServer); known && s.Role == member.ControlPlane && is.Compare(was) < 0 {
			oldest = s.Upkeep.APIServer
		}
	}
	return oldest, err
}
