package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
)

// Intervals between checks of the number of control planes: when idle, and during a drain.
const (
	scaleDownIdleInterval  = 10 * time.Second
	scaleDownDrainInterval = 2 * time.Second
)

// ScaleDown makes this server leave when an operator has applied a spec with fewer control planes than
// the cluster has. Surplus control planes leave automatically, one at a time.
type ScaleDown struct {
	*session.Session
	journal  seam.Journal
	spec     *rollout.SpecState
	leaver   *Leaver
	drainer  *drain.Drainer
	upkeep   *turns.Service
	cordoned bool // by the drainer
}

// Run periodically checks whether this server is the next to leave, and if so drains and removes it.
func (sd *ScaleDown) Run(ctx context.Context) error {
	for pause := scaleDownIdleInterval; session.Sleep(ctx, pause) == nil; {
		st := sd.Board.Read()
		if st.Role != member.ControlPlane || st.Phase != member.Ready || sd.journal.Done(StepLeaving) {
			continue
		}
		why, surplus, err := sd.reason(ctx)
		pause = scaleDownIdleInterval
		if surplus {
			if err = sd.drainer.Backoff(); err == nil {
				pause = scaleDownDrainInterval
				why, surplus, err = sd.leave(ctx, why)
			} else {
				err = errors.Join(err, sd.uncordon(ctx))
			}
		} else if err == nil && sd.Directory.Available.Load() {
			sd.drainer.Forget()
			err = sd.uncordon(ctx)
		}
		if err != nil {
			why = strings.TrimPrefix(why+"; "+err.Error(), "; ")
		}
		// After an error it is not known whether this server stays, so upkeep must keep waiting.
		sd.setStatus(surplus || err != nil, why)
	}
	return nil
}

// uncordon aborts the current drain attempt, if any.
func (sd *ScaleDown) uncordon(ctx context.Context) error {
	if !sd.cordoned {
		return nil
	}
	sd.drainer.Reset()
	if _, err := sd.upkeep.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepUncordon}); err != nil {
		return fmt.Errorf("cannot uncordon the node: %w", err)
	}
	sd.cordoned = false
	return nil
}

// setStatus publishes the progress of the scale-down.
func (sd *ScaleDown) setStatus(active bool, message string) {
	if sd.Board.Read().Spared == message {
		return
	}
	sd.Board.Update(func(s *member.Status) { s.Reported.ScalingDown, s.Spared = active, message })
	if active {
		sd.Log.Info("leaving the cluster for a scale-down", "state", message)
	}
}

// reason reports whether this server must leave now, and why. Only a revision that an
// operator applied to the directory counts, because the cluster file of a server that joined later may
// specify any number.
func (sd *ScaleDown) reason(ctx context.Context) (why string, surplus bool, err error) {
	if status, _ := sd.spec.Read(); status.Newest == 0 || !sd.Directory.Available.Load() {
		return "", false, nil
	}
	spec, err := sd.Directory.DB.Spec(ctx, -1)
	if err != nil || spec == nil || spec.Revision == 0 {
		return "", false, err
	}
	rows, err := sd.Directory.DB.Members(ctx)
	if err != nil {
		return "", false, err
	}
	leaving := SurplusControlPlanes(rows, spec.ControlPlanes)
	if len(leaving) == 0 || leaving[0].Inst != sd.Self.Inst {
		return "", false, nil
	}
	return fmt.Sprintf("spec revision %d sets controlPlanes: %d, so this control plane is surplus", spec.Revision, spec.ControlPlanes), true, nil
}

// leave runs one drain round, and orders this server to leave once the drain is complete. It returns
// why, extended with the current progress. No server can join or leave between the final check and the
// order, because this server acquires the join turn and holds it until its etcd member and its row are
// removed.
func (sd *ScaleDown) leave(ctx context.Context, why string) (state string, surplus bool, err error) {
	if _, err := sd.leaver.Leaving(ctx, false, OrderLeave); err != nil { // do not cordon a node that cannot leave
		return why, true, err
	}
	if !sd.cordoned {
		sd.cordoned = true
		sd.setStatus(true, why) // upkeep does not uncordon the node while this status is set
	}
	if state, err := sd.drainer.Step(ctx, member.TaskScaleDown); state != drain.Done {
		return why, true, err // after a timeout, the next check uncordons the node
	}
	turn, err := sd.Directory.AcquireTurn(ctx, "leaving")
	if err != nil {
		return why, true, err
	}
	if !turn.Granted {
		return why + "; waiting for " + sd.Directory.NameOf(ctx, turn.Holder) + ", which holds the join turn", true, nil
	}
	why, surplus, err = sd.reason(ctx)
	if surplus {
		if _, err = sd.leaver.Leaving(ctx, true, OrderLeave); err == nil {
			return why + "; the node is drained and is being removed", true, nil
		}
	}
	sd.Directory.ReleaseTurn(ctx, turn)
	return why, surplus, err
}

// ResizeOutcome describes what happens when a cluster with these members is resized to k control
// planes. It returns nil if the cluster already has k. ca is the hash of the cluster CA.
func ResizeOutcome(rows []member.Member, k int, ca string) []string {
	have := len(session.ControlPlanes(rows))
	switch {
	case have < k:
		return []string{fmt.Sprintf("%d of %d control planes exist: boot %s with user-data from `userdata render --join --ca %s` for this cluster file. New servers that match spec.servers.eligible will join as control planes, one at a time. Existing workers are not promoted.",
			have, k, countServers(k-have), ca)}
	case have == k:
		return nil
	}
	var names []string
	for _, p := range SurplusControlPlanes(rows, k) {
		if p.Phase != member.Ready {
			names = append(names, p.Name+" (not ready: if it is powered off, remove it with `bootstrap replace "+p.Name+"` so that the scale-down can proceed)")
		} else {
			names = append(names, p.Name)
		}
	}
	return []string{fmt.Sprintf("%d control planes exist, but the spec requires %d. The following control planes will leave automatically, one at a time: %s. Each is drained and permanently removed, as with `bootstrap leave`, once etcd can keep quorum without it. Run bootstrap status to see the progress.",
		have, k, strings.Join(names, ", ")),
		"DANGER: all CA keys remain on a removed server's disk until you run bootstrap reset on that server."}
}

// SurplusControlPlanes returns the control planes that must leave to reduce their number to k, in
// order. Those that are not ready go first, because they contribute least. The rest follow in reverse
// name order, which is newest first if names are numbered. All servers compute the same order, so each
// knows when to leave.
func SurplusControlPlanes(rows []member.Member, k int) []member.Member {
	planes := session.ControlPlanes(rows)
	slices.SortFunc(planes, func(a, b member.Member) int {
		if x, y := a.Phase == member.Ready, b.Phase == member.Ready; x != y {
			if x {
				return 1
			}
			return -1
		}
		return strings.Compare(b.Name, a.Name)
	})
	return planes[:max(0, len(planes)-k)]
}

func countServers(n int) string {
	if n == 1 {
		return "1 server"
	}
	return fmt.Sprintf("%d servers", n)
}
