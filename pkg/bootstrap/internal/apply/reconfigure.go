package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/yamltext"
	"github.com/mustermetal/muster/pkg/member"
)

// Limits of the drift check. Each server runs kubeadm several times.
const (
	driftTimeout  = 90 * time.Second // a server that is off fails within seconds
	driftParallel = 100
	maxDiffLines  = 200 // for each object
	maxDiffs      = 20  // for each server, and in the text
)

// preview is a server's answer to the drift check.
type preview struct {
	name string
	agent.DriftReply
	err error
}

// reviseConfiguration compares two specs, and makes the new one request a reconfiguration as revision next
// if it needs one. A submitted ConfigurationRevision of any value means --reconfigure.
func reviseConfiguration(revision, next uint64, was cluster.Cluster, is *cluster.Cluster) Revision {
	forced := is.ConfigurationRevision != 0
	is.ConfigurationRevision = was.ConfigurationRevision
	r := revise(revision, was, *is)
	needed := change.Reconfigures(r.Changes)
	if needed || forced {
		is.ConfigurationRevision = int(next)
	}
	if forced && !needed {
		return revise(revision, was, *is) // lists the request as the change
	}
	return r
}

// planReconfiguration reports manual changes and, if the revision reconfigures the cluster, describes the
// rollout or refuses it.
func (a *Applier) planReconfiguration(ctx context.Context, r *Revision, was, is cluster.Cluster, rows []member.Member) error {
	previews, err := a.preview(ctx, was.Spec.Kubernetes, is.Spec.Kubernetes, rows)
	if err != nil {
		return err
	}
	reconfigures := is.ConfigurationRevision != was.ConfigurationRevision
	r.Drift = mergeDrift(previews)
	r.Next = append(r.Next, describeDrift(r.Drift, reconfigures)...)
	var unchecked []string
	var cause error
	for _, p := range previews {
		if p.err != nil {
			unchecked, cause = append(unchecked, p.name), cmp.Or(cause, fmt.Errorf("%s: %w", p.name, p.err))
		}
		if reconfigures && p.Refused != "" && r.Refused == "" {
			r.Refused = p.name + ": " + session.Sanitise(p.Refused, 1000)
		}
	}
	if cause != nil {
		r.Next = append(r.Next, fmt.Sprintf("Warning: cannot check %s for manual changes (%s). A configuration change overwrites them there too. Repeat the dry run when the server responds and runs the current agent.",
			listNames(unchecked), session.Sanitise(cause.Error(), 300)))
	}
	if !reconfigures || r.Refused != "" {
		return nil
	}
	r.Next = append(r.Next, "This restarts the Kubernetes components whose configuration changes, on one control plane at a time and then on the workers. If a component fails, that server rolls back and the rollout stops.")
	if len(session.ControlPlanes(rows)) == 1 {
		r.Next = append(r.Next, "The cluster has one control plane, so the API is unavailable while etcd or the API server restarts.")
	}
	if why := turns.Closed(is.Spec.Upkeep, a.Now()); why != "" {
		r.Next = append(r.Next, "The reconfiguration will not start yet: "+why+".")
	}
	return nil
}

func (a *Applier) preview(ctx context.Context, was, is cluster.Kubernetes, rows []member.Member) ([]preview, error) {
	current, errWas := yamltext.Marshal(cluster.Kubernetes{Version: was.Version}.WithComponents(was))
	proposed, errIs := yamltext.Marshal(cluster.Kubernetes{Version: is.Version}.WithComponents(is))
	if err := errors.Join(errWas, errIs); err != nil {
		return nil, err
	}
	request := agent.UpkeepRequest{Step: agent.UpkeepDrift, Drift: agent.DriftRequest{Current: string(current), Proposed: string(proposed)}}
	rows = slices.DeleteFunc(slices.Clone(rows), func(m member.Member) bool { return !m.HasAgent() })
	slices.SortFunc(rows, func(a, b member.Member) int { return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name)) })
	ctx, cancel := context.WithTimeout(ctx, driftTimeout)
	defer cancel()
	previews := make([]preview, len(rows))
	var calls errgroup.Group
	calls.SetLimit(driftParallel)
	for i, m := range rows {
		calls.Go(func() error {
			reply, err := a.Fabric.Calls.Upkeep(ctx, agent.Peer{Inst: m.Inst, Address: m.Address}, request)
			if m.Role != member.ControlPlane && reply.Drift.Refused != "" { // a worker must not be able to veto a revision
				err, reply.Drift.Refused = errors.New(reply.Drift.Refused), ""
			}
			previews[i] = preview{m.Name, reply.Drift, err}
			return nil
		})
	}
	return previews, calls.Wait()
}

// mergeDrift lists each change once, with the servers that have it.
func mergeDrift(previews []preview) (all []agent.Drift) {
	for _, p := range previews {
		for _, d := range p.Drift[:min(len(p.Drift), maxDiffs)] {
			clean := agent.Drift{Object: session.Sanitise(d.Object, 200)}
			for _, line := range d.Diff[:min(len(d.Diff), maxDiffLines)] {
				clean.Diff = append(clean.Diff, session.Sanitise(line, 500))
			}
			at := slices.IndexFunc(all, func(o agent.Drift) bool { return o.Object == clean.Object && slices.Equal(o.Diff, clean.Diff) })
			if at < 0 {
				at, all = len(all), append(all, clean)
			}
			if strings.HasPrefix(clean.Object, "/") {
				all[at].Servers = append(all[at].Servers, p.name)
			}
		}
	}
	return all
}

func describeDrift(all []agent.Drift, overwrites bool) []string {
	if len(all) == 0 {
		return nil
	}
	lines := []string{"These settings differ from the cluster file (- found, + expected). The next configuration change, or apply --reconfigure, overwrites them:"}
	if overwrites {
		lines[0] = "WARNING: these settings differ from the cluster file, and will be overwritten (- found, + replacement):"
	}
	for _, d := range all[:min(len(all), maxDiffs)] {
		if len(d.Servers) > 0 {
			d.Object += " on " + listNames(d.Servers)
		}
		lines = append(lines, "  "+d.Object)
		for _, line := range d.Diff {
			lines = append(lines, "    "+line)
		}
	}
	if len(all) > maxDiffs {
		lines = append(lines, fmt.Sprintf("  and %d more files; use -o json to list them", len(all)-maxDiffs))
	}
	return append(lines, "To keep a setting, add it to the cluster file, or as a patch in /etc/kubernetes/patches.")
}
