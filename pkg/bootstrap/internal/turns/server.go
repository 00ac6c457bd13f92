package turns

import (
	"context"
	"fmt"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// Service performs the Kubernetes operations that a server needs for its turn but is not authorised to
// perform itself.
type Service struct {
	*session.Session
	kubernetes    upkeepAPI
	manifests     manifestEdits
	configuration previewer
	checkHost     HostCheckFunc
	coordinator   *coordinator
}

// Upkeep runs one step, which can affect only the caller's own node.
func (s *Service) Upkeep(ctx context.Context, from agent.Caller, r agent.UpkeepRequest) (reply agent.UpkeepReply, err error) {
	if r.Step == agent.UpkeepDrift || r.Step == agent.UpkeepCheckHost {
		return s.dryRun(ctx, from, r)
	}
	if _, err := s.Directory.Open(); err != nil {
		return reply, err
	}
	if r.Step == agent.UpkeepCA { // public and frequently requested
		reply.CA, err = s.kubernetes.CA()
		return reply, err
	}
	if r.Step == agent.UpkeepTurn { // also frequent, and the coordinator checks membership itself
		reply.Turn, err = s.coordinator.answer(ctx, from.Inst, r.Turn)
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
	case r.Step == agent.UpkeepReport && r.Task.Traits().Reported:
		const longest = 250 // bytes, so that a thousand servers fit into one ConfigMap
		err = s.kubernetes.Report(ctx, row.Name, r.Task, session.Sanitise(r.Text, longest), r.Failed)
	case r.Step == agent.UpkeepProblem:
		err = s.kubernetes.ReportProblem(ctx, row.Name, session.Sanitise(r.Text, 1000))
	case r.Step == agent.UpkeepEdits && row.Role == member.ControlPlane:
		reply.Edits, err = s.manifests.Edits(ctx)
	default:
		err = fmt.Errorf("%s is not allowed to request upkeep step %q: %w", row.Name, r.Step, agent.ErrRefused)
	}
	return reply, err
}

// Tidy removes finished turns from the ledger until ctx is done.
func (s *Service) Tidy(ctx context.Context) error { return s.coordinator.tidy(ctx) }

// Alone reports whether this control plane was the only member at the last survey.
func (s *Service) Alone() bool { return s.coordinator.size.Load() == 1 }

// Request runs a step for this server, locally on a control plane and remotely otherwise.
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

// Report logs what this server did and publishes it in Kubernetes. If publishing fails, the report is only
// logged.
func (s *Service) Report(ctx context.Context, t member.Task, text string, failed bool) {
	s.Log.Info("upkeep", "task", t, "report", text)
	ctx, cancel := context.WithTimeout(ctx, session.MaxRetryDelay)
	defer cancel()
	if _, err := s.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepReport, Task: t, Text: text, Failed: failed}); err != nil {
		s.Log.Warn("cannot report upkeep to Kubernetes", "error", err)
	}
}
