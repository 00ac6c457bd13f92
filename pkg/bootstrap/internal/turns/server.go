package turns

import (
	"context"
	"fmt"
	"slices"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// Service does in Kubernetes what a server needs for its turn, and may not do itself.
type Service struct {
	*session.Session
	kubernetes upkeepAPI
	upgrades   manifestEdits
	turns      *coordinator
}

// Upkeep does one step, to the caller's own node and no other.
func (s *Service) Upkeep(ctx context.Context, from agent.Caller, r agent.UpkeepRequest) (reply agent.UpkeepReply, err error) {
	if _, err := s.Directory.Open(); err != nil {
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
	row, err := s.Directory.Member(ctx, from)
	switch {
	case err != nil:
	case r.Step == agent.UpkeepDrain:
		if err = s.kubernetes.CordonForUpkeep(ctx, row.Name, true); err == nil {
			reply.Pods, err = drain.EvictAll(ctx, drain.Protecting(s.kubernetes, s.Cluster.Spec.Upkeep.Drain), row.Name)
		}
	case r.Step == agent.UpkeepEvict:
		if err = s.kubernetes.CordonForUpkeep(ctx, row.Name, true); err == nil {
			reply.Drain, err = drain.EvictListed(ctx, drain.Protecting(s.kubernetes, s.Cluster.Spec.Upkeep.Drain), row.Name, r.Drain)
		}
	case r.Step == agent.UpkeepUncordon:
		err = s.kubernetes.CordonForUpkeep(ctx, row.Name, false)
	case r.Step == agent.UpkeepReport && slices.Contains([]member.Task{member.TaskUpgrade, member.TaskRenewCA, member.TaskReboot, member.TaskSnapshot, member.TaskScaleDown, member.TaskDefrag}, r.Task):
		const longest = 250 // bytes, so that a thousand servers fit into one ConfigMap
		err = s.kubernetes.Report(ctx, row.Name, r.Task, session.Sanitise(r.Text, longest), r.Failed)
	case r.Step == agent.UpkeepProblem:
		err = s.kubernetes.ReportProblem(ctx, row.Name, session.Sanitise(r.Text, 1000))
	case r.Step == agent.UpkeepEdits && row.Role == member.ControlPlane:
		reply.Edits, err = s.upgrades.Edits(ctx)
	default:
		err = fmt.Errorf("%s may not ask for the step %q of upkeep: %w", row.Name, r.Step, agent.ErrRefused)
	}
	return reply, err
}

// Tidy removes finished turns from the ledger until ctx ends.
func (s *Service) Tidy(ctx context.Context) error { return s.turns.tidy(ctx) }

// Alone reports whether this control plane was the only member at the last survey.
func (s *Service) Alone() bool { return s.turns.size.Load() == 1 }

// Request has a step done for this server.
func (s *Service) Request(ctx context.Context, r agent.UpkeepRequest) (reply agent.UpkeepReply, err error) {
	if s.IsControlPlane() {
		return s.Upkeep(ctx, agent.Caller{Inst: s.Self.Inst}, r)
	}
	err = s.CallControlPlane(ctx, s.Fence.Decree(), func(ctx context.Context, p agent.Peer) (err error) {
		reply, err = s.Fabric.Calls.Upkeep(ctx, p, r)
		return err
	})
	return reply, err
}

// Report tells people what this server did. What Kubernetes does not take is in the journal only.
func (s *Service) Report(ctx context.Context, t member.Task, text string, failed bool) {
	s.Log.Info("upkeep", "task", t, "report", text)
	ctx, cancel := context.WithTimeout(ctx, session.MaxRetryDelay)
	defer cancel()
	if _, err := s.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepReport, Task: t, Text: text, Failed: failed}); err != nil {
		s.Log.Warn("reporting upkeep to Kubernetes", "error", err)
	}
}
