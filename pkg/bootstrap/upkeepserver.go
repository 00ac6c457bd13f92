package bootstrap

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// upkeepServer does in Kubernetes what a server needs for its turn, and may not do itself.
type upkeepServer struct {
	*session
	kubernetes upkeepAPI
	upgrades   manifestEdits
	turns      *coordinator
}

// Upkeep does one step, to the caller's own node and no other.
func (s *upkeepServer) Upkeep(ctx context.Context, from agent.Caller, r agent.UpkeepRequest) (reply agent.UpkeepReply, err error) {
	if _, err := s.directory.open(); err != nil {
		return reply, err
	}
	if r.Step == agent.UpkeepCA { // public, and asked for often
		reply.CA, err = s.kubernetes.CA()
		return reply, err
	}
	if r.Step == agent.UpkeepTurn { // frequent too, and the coordinator knows the members
		reply.Turn, err = s.turns.answer(ctx, from.Inst, r.Turn)
		return reply, err
	}
	row, err := s.directory.row(ctx, from)
	switch {
	case err != nil:
	case r.Step == agent.UpkeepDrain:
		if err = s.kubernetes.CordonForUpkeep(ctx, row.Name, true); err == nil {
			reply.Pods, err = evict(ctx, protecting(s.kubernetes, s.cluster.Spec.Upkeep.Drain), row.Name)
		}
	case r.Step == agent.UpkeepEvict:
		if err = s.kubernetes.CordonForUpkeep(ctx, row.Name, true); err == nil {
			reply.Drain, err = evictListed(ctx, protecting(s.kubernetes, s.cluster.Spec.Upkeep.Drain), row.Name, r.Drain)
		}
	case r.Step == agent.UpkeepUncordon:
		err = s.kubernetes.CordonForUpkeep(ctx, row.Name, false)
	case r.Step == agent.UpkeepReport && slices.Contains([]member.Task{member.TaskUpgrade, member.TaskRenewCA, member.TaskReboot, member.TaskSnapshot, member.TaskScaleDown, member.TaskDefrag}, r.Task):
		const longest = 250 // bytes, so that a thousand servers fit into one ConfigMap
		err = s.kubernetes.Report(ctx, row.Name, r.Task, shortened(r.Text, longest), r.Failed)
	case r.Step == agent.UpkeepProblem:
		err = s.kubernetes.ReportProblem(ctx, row.Name, shortened(r.Text, 1000))
	case r.Step == agent.UpkeepEdits && row.Role == member.ControlPlane:
		reply.Edits, err = s.upgrades.Edits(ctx)
	default:
		err = fmt.Errorf("%s may not ask for the step %q of upkeep: %w", row.Name, r.Step, agent.ErrRefused)
	}
	return reply, err
}

// tidy removes finished turns from the ledger until ctx ends.
func (s *upkeepServer) tidy(ctx context.Context) error { return s.turns.tidy(ctx) }

// alone reports whether this control plane was the only member at the last survey.
func (s *upkeepServer) alone() bool { return s.turns.size.Load() == 1 }

// shortened is another server's text, fit to be shown.
func shortened(text string, longest int) string {
	text = cluster.Visible(text)
	return strings.ToValidUTF8(text[:min(len(text), longest)], "")
}

// ask has a step done for this server.
func (s *upkeepServer) ask(ctx context.Context, r agent.UpkeepRequest) (reply agent.UpkeepReply, err error) {
	if s.isControlPlane() {
		return s.Upkeep(ctx, agent.Caller{Inst: s.self.Inst}, r)
	}
	err = s.askControlPlane(ctx, s.fence.read(), func(ctx context.Context, p agent.Peer) (err error) {
		reply, err = s.fabric.Calls.Upkeep(ctx, p, r)
		return err
	})
	return reply, err
}

// report tells people what this server did. What Kubernetes does not take is in the journal only.
func (s *upkeepServer) report(ctx context.Context, t member.Task, text string, failed bool) {
	s.log.Info("upkeep", "task", t, "report", text)
	ctx, cancel := context.WithTimeout(ctx, lastPause)
	defer cancel()
	if _, err := s.ask(ctx, agent.UpkeepRequest{Step: agent.UpkeepReport, Task: t, Text: text, Failed: failed}); err != nil {
		s.log.Warn("reporting upkeep to Kubernetes", "error", err)
	}
}
