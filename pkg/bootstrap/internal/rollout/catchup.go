package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// catchUpTimeout lets a server join a cluster whose directory has no spec. The follower keeps asking.
const catchUpTimeout = 30 * time.Second

// CatchUp waits until a joining server has the cluster's spec and agent, because its user-data may be
// years old. The follower restarts the agent if the spec differs.
func (f *SpecFollower) CatchUp(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-f.informed:
	case <-time.After(catchUpTimeout):
	}
	// An agent upgrade needs its systemd unit, which host preparation installs.
	if err := f.Preparation.Await(ctx); err != nil {
		return err
	}
	if running, _ := f.revisions.Running(); running.Revision == 0 {
		return nil
	}
	return f.upgrader.awaitPinnedAgent(ctx)
}

// awaitPinnedAgent waits until this server runs the pinned agent, or the upgrade to it has failed on
// any server.
func (u *AgentUpgrader) awaitPinnedAgent(ctx context.Context) error {
	if u.program == nil {
		return nil
	}
	u.AwaitsAgent.Store(true)
	defer u.AwaitsAgent.Store(false)
	const waitingFor = "the cluster's pinned agent to be installed before joining"
	defer u.Board.EndWait(waitingFor)
	for {
		if a := u.Board.Read().Agent; a.SHA256 != "" && a.State == "" || AgentProblem(a) != "" {
			return nil
		}
		u.Board.SetWaiting(waitingFor)
		if err := session.Sleep(ctx, agentBusyInterval); err != nil {
			return err
		}
	}
}

// VersionInstaller installs the Kubernetes version that a server joins with.
type VersionInstaller struct {
	*session.Session
	programs seam.Programs
	upgrades seam.Upgrades
}

// Install installs the version that the cluster runs, if the spec pins it. It fails if this server's
// binaries cannot join the cluster. During an upgrade, a worker uses the version of the oldest API
// server.
func (v *VersionInstaller) Install(ctx context.Context, version string, controlPlane bool) error {
	own := v.Cluster.Spec.Kubernetes.Version // verified by host preparation, unless there was an upgrade
	if len(v.Cluster.Programs) > 0 {
		ordered := own
		var err error
		if own, _, err = v.upgrades.Versions(ctx); err != nil {
			return err
		}
		joins := func(with string) bool { return joinVersionProblem(version, with, controlPlane) == "" }
		if !controlPlane {
			if version, err = v.oldestAPIServer(ctx, version, own); err != nil {
				return err
			}
		}
		if len(v.Cluster.ProgramsOf(version)) == 0 && !joins(own) && joins(ordered) {
			version = ordered // it has replaced the pins of a version that a control plane had begun to install
		}
		if pins := v.Cluster.ProgramsOf(version); own != version && len(pins) > 0 {
			waitingFor := fmt.Sprintf("Kubernetes %s (the cluster's version) to be installed in place of %s", version, own)
			v.Board.SetWaiting(waitingFor)
			defer v.Board.EndWait(waitingFor)
			return v.programs.Take(ctx, plan.Upgrade{Version: version, Pins: pins})
		}
	}
	if problem := joinVersionProblem(version, own, controlPlane); problem != "" {
		return errors.New(problem)
	}
	return nil
}

// oldestAPIServer assumes that a control plane that reports no version is as old as this server, unless this
// server would then be too old to join.
func (v *VersionInstaller) oldestAPIServer(ctx context.Context, oldest, own string) (string, error) {
	if joinVersionProblem(oldest, own, false) != "" {
		own = ""
	}
	all, err := v.MemberStatuses(ctx)
	for _, s := range all {
		if s.Time.IsZero() || s.NodeCA != "" {
			s.Upkeep.APIServer = cmp.Or(s.Upkeep.APIServer, own)
		}
		was, _ := plan.ParseVersion(oldest)
		if is, known := plan.ParseVersion(s.Upkeep.APIServer); known && s.Role == member.ControlPlane && is.Compare(was) < 0 {
			oldest = s.Upkeep.APIServer
		}
	}
	return oldest, err
}
