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

// Pauses between two looks at the number of control planes.
const (
	sparedSettled = 10 * time.Second
	sparedDrains  = 2 * time.Second
)

// scaleDown has this server leave when an operator applied a spec with fewer control
// planes than there are. They leave by themselves, one after the other.
type scaleDown struct {
	*session.Session
	journal  seam.Journal
	known    *rollout.SpecState
	leaving  *Leaver
	drainer  *drain.Drainer
	server   *turns.Service
	cordoned bool // by the drainer
}

// Run looks whether it is this server's turn.
func (x *scaleDown) Run(ctx context.Context) error {
	for pause := sparedSettled; session.Sleep(ctx, pause) == nil; {
		st := x.Board.Read()
		if st.Role != member.ControlPlane || st.Phase != member.Ready || x.journal.Done(StepLeaving) {
			continue
		}
		why, err := x.reason(ctx)
		pause = sparedSettled
		if err == nil && why != "" {
			if err = x.drainer.Backoff(); err == nil {
				pause = sparedDrains
				why, err = x.leave(ctx, why)
			} else {
				err = errors.Join(err, x.uncordon(ctx))
			}
		} else if err == nil && x.Directory.Available.Load() {
			x.drainer.Forget()
			err = x.uncordon(ctx)
		}
		if err != nil {
			why = strings.TrimPrefix(why+"; "+err.Error(), "; ")
		}
		x.tell(why)
	}
	return nil
}

// uncordon ends the current attempt to drain, if there is one.
func (x *scaleDown) uncordon(ctx context.Context) error {
	if !x.cordoned {
		return nil
	}
	x.drainer.Reset()
	if _, err := x.server.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepUncordon}); err != nil {
		return fmt.Errorf("uncordoning its node: %w", err)
	}
	x.cordoned = false
	return nil
}

// tell says in status how the leave stands.
func (x *scaleDown) tell(sentence string) {
	if x.Board.Read().Spared == sentence {
		return
	}
	x.Board.Update(func(s *member.Status) { s.Spared = sentence })
	if sentence != "" {
		x.Log.Info("leaves automatically", "state", sentence)
	}
}

// reason says why it is this server's turn to leave; empty when it is not. What counts
// is the directory alone, and of it what an operator applied: the file of a server
// that came later may have any number.
func (x *scaleDown) reason(ctx context.Context) (string, error) {
	if status, _ := x.known.Read(); status.Newest == 0 || !x.Directory.Available.Load() {
		return "", nil
	}
	spec, err := x.Directory.DB.Spec(ctx, -1)
	if err != nil || spec == nil || spec.Revision == 0 {
		return "", err
	}
	rows, err := x.Directory.DB.Members(ctx)
	if err != nil {
		return "", err
	}
	leaving := SurplusControlPlanes(rows, spec.ControlPlanes)
	if len(leaving) == 0 || leaving[0].Inst != x.Self.Inst {
		return "", nil
	}
	return fmt.Sprintf("revision %d of the spec has controlPlanes: %d, and this one is surplus", spec.Revision, spec.ControlPlanes), nil
}

// leave is one round of the drain, or what comes after it. It returns why with
// what it waits for. Between the last look and the order nobody joins or leaves: this
// server has the turn to join, and keeps it for its etcd, until its row is gone.
func (x *scaleDown) leave(ctx context.Context, why string) (string, error) {
	if _, err := x.leaving.Leaving(ctx, false, OrderLeave); err != nil { // a node is not cordoned that cannot go
		return why, err
	}
	if !x.cordoned {
		x.cordoned = true
		x.tell(why) // upkeep leaves the cordon alone while this is in the status
	}
	if state, err := x.drainer.Step(ctx, member.TaskScaleDown); state != drain.Done {
		return why, err // after a timeout, the next look uncordons the node
	}
	turn, err := x.Directory.AcquireTurn(ctx, "leaving")
	if err != nil {
		return why, err
	}
	if !turn.Granted {
		return why + "; waiting for " + x.Directory.NameOf(ctx, turn.Holder) + ", which has the turn to join", nil
	}
	still, err := x.reason(ctx)
	if err == nil && still != "" {
		if _, err = x.leaving.Leaving(ctx, true, OrderLeave); err == nil {
			return still + "; its pods are gone, and it is leaving", nil
		}
	}
	x.Directory.ReleaseTurn(ctx, turn)
	return still, err
}

// ResizeOutcome says what becomes of a cluster with these members that shall have k control
// planes; nothing where it has. ca is the hash of the cluster's CA.
func ResizeOutcome(rows []member.Member, k int, ca string) []string {
	have := len(session.ControlPlanes(rows))
	switch {
	case have < k:
		return []string{fmt.Sprintf("%d of %d control planes exist: boot %s with user-data from `userdata render --join --ca %s` of this cluster file, which spec.servers.eligible must select; they become control planes, one after the other. Existing workers stay workers.",
			have, k, countServers(k-have), ca)}
	case have == k:
		return nil
	}
	var names []string
	for _, p := range SurplusControlPlanes(rows, k) {
		if p.Phase != member.Ready {
			names = append(names, p.Name+" (not ready: if it is off, `bootstrap replace "+p.Name+"` removes it, and the others wait for that)")
		} else {
			names = append(names, p.Name)
		}
	}
	return []string{fmt.Sprintf("%d control planes exist, but the spec says %d. These leave automatically, one after the other: %s. Each is drained and permanently removed, as with `bootstrap leave`, once etcd can spare it; bootstrap status shows the progress.",
		have, k, strings.Join(names, ", ")),
		"DANGER: the disk of a server that left has the keys of all CAs until you run bootstrap reset there."}
}

// SurplusControlPlanes are the control planes that leave when there are more than k, in that order:
// who is not ready serves least; of the rest the last by name, which came last where
// names count up. All servers see the same order, so each knows its turn.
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
