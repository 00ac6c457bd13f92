package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// hostCheckTimeout is short, because a server that does not answer still has its trial.
const hostCheckTimeout = 20 * time.Second

// planHostChange asks the servers whether the revision's host settings can work, and describes their
// rollout or refuses it.
func (a *Applier) planHostChange(ctx context.Context, r *Revision, was, is cluster.Cluster, servers []member.Status) error {
	if len(change.Between(was, change.WithHostSettings(was, is))) == 0 {
		return nil
	}
	spec, err := rollout.SpecOf(0, is)
	if err == nil {
		spec, _, err = rollout.RedactForWorker(spec)
	}
	if err != nil {
		return err
	}
	nodes := slices.DeleteFunc(slices.Clone(servers), func(s member.Status) bool { return s.Role == member.NoRole || s.Phase == member.Left || !s.HasAgent() })
	checks, failures := a.checkHosts(ctx, spec.Text, nodes)

	var changed, unchecked, older, warnings []string
	for i, s := range nodes {
		refusal := s.Name + ": " + session.Sanitise(checks[i].Refused, 1000)
		switch {
		case !s.Time.IsZero() && !s.Spec.Tries && s.Upkeep.Kubelet+s.NodeCA != "":
			older = append(older, s.Name)
		case failures[i] != nil:
			unchecked = append(unchecked, s.Name)
		case checks[i].Refused != "" && s.Role == member.ControlPlane:
			r.Refused = cmp.Or(r.Refused, refusal)
		case checks[i].Refused != "": // a worker must not be able to veto a revision
			warnings = append(warnings, "Warning: the trial will probably fail on "+refusal)
			fallthrough
		case checks[i].Changes:
			changed = append(changed, s.Name)
		}
	}
	if r.Refused != "" {
		return nil
	}
	if len(changed) > 0 {
		r.Next = append(r.Next, fmt.Sprintf("This changes host settings on %s. Servers try them in turn, even outside the maintenance window; pods keep running. If a server stops working, it rolls back and the rollout stops.", listNames(changed)))
	}
	r.Next = append(r.Next, warnings[:min(len(warnings), 3)]...)
	if len(unchecked) > 0 {
		r.Next = append(r.Next, fmt.Sprintf("Warning: cannot check the host settings on %s in advance.", listNames(unchecked)))
	}
	if len(older) > 0 && len(changed) > 0 {
		r.Next = append(r.Next, fmt.Sprintf("WARNING: the agent on %s is from an earlier release, and applies host settings without a trial or a rollback. Upgrade the agents first, with a separate apply.", listNames(older)))
	}
	return nil
}

func (a *Applier) checkHosts(ctx context.Context, text string, nodes []member.Status) ([]agent.HostCheck, []error) {
	ctx, cancel := context.WithTimeout(ctx, hostCheckTimeout)
	defer cancel()
	checks, failures := make([]agent.HostCheck, len(nodes)), make([]error, len(nodes))
	var calls errgroup.Group
	calls.SetLimit(driftParallel)
	for i, s := range nodes {
		calls.Go(func() error {
			if failures[i] = agent.ErrNotReady; s.Spec.Tries {
				reply, err := a.Fabric.Calls.Upkeep(ctx, agent.Peer{Inst: s.Inst, Address: s.Address}, agent.UpkeepRequest{Step: agent.UpkeepCheckHost, Text: text})
				checks[i], failures[i] = reply.Host, err
			}
			return nil
		})
	}
	_ = calls.Wait() // failures has the errors
	return checks, failures
}
