package upkeep

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// runtimeFetchTimeout is how long one download attempt may delay the other tasks. The next one resumes it.
const runtimeFetchTimeout = 10 * time.Minute

// runtimeUpgrade is the task of upgrading the container runtime and, in a separate turn, the pod network.
type runtimeUpgrade struct {
	*session.Session
	status  *upkeepStatus
	parts   []seam.RuntimeUpgrader
	fetched string // the goal that has been downloaded
	blocked bool   // the last attempt to get ready failed, so the other tasks go first
}

// blockedRuntime retries a blocked runtime upgrade when no other task is due.
type blockedRuntime struct{ *runtimeUpgrade }

// withRuntime puts the runtime upgrade before the other tasks, because a new Kubernetes version may require it.
func withRuntime(tasks []Task, status *upkeepStatus, host seam.Upkeep) []Task {
	if host.Runtime == nil {
		return tasks
	}
	u := &runtimeUpgrade{Session: status.Session, status: status, parts: []seam.RuntimeUpgrader{host.Runtime}}
	if host.PodNetwork != nil {
		u.parts = append(u.parts, host.PodNetwork)
	}
	return slices.Concat([]Task{u}, tasks, []Task{blockedRuntime{u}})
}

func (*runtimeUpgrade) kind() member.Task { return member.TaskRuntime }

// impact keeps the API server serving, because its container outlives containerd.
func (*runtimeUpgrade) impact(context.Context) impact {
	return impact{space: noEvictions, keepsServing: true}
}

func (u *runtimeUpgrade) publish(ctx context.Context) {
	var all []member.Component
	for _, part := range u.parts {
		all = append(all, part.Installed(ctx)...)
	}
	if !slices.Equal(all, u.Board.Read().Runtime) {
		u.Board.Update(func(s *member.Status) { s.Runtime = all })
	}
}

// next returns the first part that differs from its pins.
func (u *runtimeUpgrade) next(ctx context.Context) (part seam.RuntimeUpgrader, todo member.RuntimePlan, err error) {
	for _, part = range u.parts {
		if todo, err = part.Plan(ctx); err != nil || todo.Target != "" {
			break
		}
	}
	return part, todo, err
}

func (u *runtimeUpgrade) due(ctx context.Context) (string, error) {
	if u.publish(ctx); u.blocked {
		return "", nil
	}
	return u.getReady(ctx)
}

func (b blockedRuntime) due(ctx context.Context) (string, error) {
	if !b.blocked {
		return "", nil
	}
	return b.getReady(ctx)
}

func (u *runtimeUpgrade) getReady(ctx context.Context) (goal string, err error) {
	_, todo, err := u.next(ctx)
	switch {
	case err != nil:
		return "", u.block(ctx, err)
	case todo.Failure != "":
		u.blocked = false
		u.status.set(ctx, member.TaskRuntime, member.UpkeepRolledBack)
		return "", fmt.Errorf("%s was rolled back: %s; apply the previous lock file, or one with another version", todo.Target, todo.Failure)
	case todo.Target != "" && todo.Target != u.fetched:
		if !u.blocked {
			u.status.set(ctx, member.TaskRuntime, member.UpkeepFetching)
		}
		if err := u.Prepare(ctx, todo.Target); err != nil {
			return "", u.block(ctx, err)
		}
		u.status.setDeferred(false)
	}
	u.blocked = false
	return todo.Target, nil
}

// block lets other tasks and servers go first. The state is not "fetching", which would hold up
// Kubernetes upgrades on other servers.
func (u *runtimeUpgrade) block(ctx context.Context, err error) error {
	u.blocked = true
	u.status.set(ctx, member.TaskRuntime, member.UpkeepWaiting)
	u.status.setDeferred(true)
	return err
}

func (u *runtimeUpgrade) Prepare(ctx context.Context, goal string) error {
	ctx, cancel := context.WithTimeout(ctx, runtimeFetchTimeout)
	defer cancel()
	u.fetched = ""
	part, _, err := u.next(ctx)
	if err == nil {
		err = part.Fetch(ctx)
	}
	if err != nil {
		return fmt.Errorf("cannot install %s yet: %w", goal, err)
	}
	u.fetched = goal
	return nil
}

// execute keeps host preparation out, which would undo the upgrade as an interrupted one.
func (u *runtimeUpgrade) execute(ctx context.Context, goal string) (outcome string, failed bool, err error) {
	err = u.Preparation.Exclude(ctx, func(ctx context.Context) (err error) {
		outcome, failed, err = u.install(ctx, goal)
		return err
	})
	return outcome, failed, err
}

func (u *runtimeUpgrade) install(ctx context.Context, goal string) (string, bool, error) {
	defer u.publish(ctx)
	part, todo, err := u.next(ctx)
	if err != nil || todo.Target != goal { // the agent restarted after the upgrade, or with other pins
		return goal + " is no longer pending", false, err
	}
	if todo.Failure == "" {
		if err = part.Upgrade(ctx, u.status.setDetail); err == nil {
			todo, err = part.Plan(ctx)
		}
	}
	if todo.Failure != "" {
		return fmt.Sprintf("rolled back %s: %s", goal, todo.Failure), true, err
	}
	return "installed " + goal, false, err
}
