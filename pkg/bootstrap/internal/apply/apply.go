package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/joinpolicy"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// ErrInvalid reports that the input is invalid, regardless of the cluster's state.
var ErrInvalid = errors.New("invalid input")

// Revision is the result of applying a cluster file, or of a dry run.
type Revision struct {
	Was     uint64          `json:"was"`               // the revision that the file was compared with
	Is      uint64          `json:"is"`                // the resulting revision; equal to Was if nothing differs
	Changes []change.Change `json:"changes"`           // from Was to Is
	Effect  change.Effect   `json:"effect"`            // the most disruptive effect; empty if nothing differs
	Refused string          `json:"refused,omitempty"` // why a running cluster cannot accept the file
	Next    []string        `json:"next,omitempty"`    // notes and next steps for the operator
	Upgrade *UpgradeOrder   `json:"upgrade,omitempty"` // the Kubernetes upgrade that it starts, if any
	Drift   []agent.Drift   `json:"drift,omitempty"`   // manual changes on the servers
}

// Applier serves bootstrap apply.
type Applier struct {
	*session.Session
	revisions seam.Revisions
	state     *rollout.SpecState
	assigner  seam.Assigner
	planner   upgradePlanner
}

// Apply compares a spec (cluster.Shared of a cluster file) with the cluster's and, with yes, stores it
// as the next revision. A change that a running cluster cannot accept is reported in Revision.Refused,
// and nothing is written. The error wraps agent.ErrRefused if another apply has happened since the
// expected revision (if given) or since the comparison.
func (a *Applier) Apply(ctx context.Context, yes bool, text string, expected *uint64) (Revision, error) {
	db, err := a.Directory.Open()
	if err != nil {
		return Revision{}, err
	}
	now, highest, err := a.currentSpec(ctx, db, expected)
	if err != nil {
		return Revision{}, err
	}
	if expected != nil && *expected != now.Revision {
		return Revision{}, fmt.Errorf("%w: expected spec revision %d, but the cluster is on revision %d because another spec has been applied; run the command without --yes to review the changes", agent.ErrRefused, *expected, now.Revision)
	}
	servers := a.planner.servers(ctx)
	listed := func() []member.Status { return servers }
	restores, err := a.Fabric.Restore.State()
	if err != nil {
		return Revision{}, err
	}
	highest = highestInUse(highest, servers)
	number := nextNumber(highest, restores.Life.Number, servers)
	was, err := rollout.ParseSpec("the spec in the directory", now.Text)
	if err != nil {
		return Revision{}, err
	}
	is, err := rollout.ParseSpec("the spec", text)
	if err != nil {
		return Revision{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if len(is.Spec.Agent.SHA256) == 0 { // a file without its lock file pins no agent, so keep the current one
		is.Spec.Agent = was.Spec.Agent
	}
	if p, old := &is.Spec.Network.NetworkPolicy, was.Spec.Network.NetworkPolicy; p.Enforce && p.Image == "" && old.HasDefaultImage() { // likewise
		p.Image = old.Image
	}
	runtimeSteps, err := a.planner.planRuntime(ctx, was, &is)
	if err != nil {
		return Revision{}, err
	}
	rows, err := db.Members(ctx)
	if err != nil {
		return Revision{}, err
	}
	running, err := session.ReadKubeadmConfig(ctx, a.Directory.Authority)
	if err != nil {
		return Revision{}, err
	}
	is.Programs = ProgramsFor(was, is, running.Version, a.Cluster.LockedPrograms())
	r := reviseConfiguration(now.Revision, number, was, &is)
	r.Next = membership.ResizeOutcome(rows, is.Spec.Servers.ControlPlanes, a.Fence.Decree().Leader.CAHash)
	if r.Refused = cmp.Or(r.Refused, takenAddress(was.Spec.Network, is.Spec.Network, rows)); r.Refused == "" {
		if r.Refused, err = a.checkPools(ctx, was.Spec.Network, is.Spec.Network); err != nil {
			return r, err
		}
	}
	if r.Refused == "" {
		r.Refused = unobtainableAgent(was.Spec.Agent, is.Spec.Agent, listed)
	}
	if r.Refused == "" {
		var next []string
		r.Refused, next = joinpolicy.Change(was.Spec.Servers.Enrol, is.Spec.Servers.Enrol, listed)
		r.Next = append(r.Next, next...)
	}
	if r.Refused == "" {
		var next []string
		r.Refused, next = checkVia(was.Spec.Network, is.Spec.Network, listed)
		r.Next = append(r.Next, next...)
	}
	if r.Refused == "" {
		var next []string
		r.Upgrade, r.Refused, next = a.planner.plan(ctx, was, is, running, rows)
		r.Next = append(r.Next, next...)
	}
	if r.Refused == "" && (!yes || is.ConfigurationRevision != was.ConfigurationRevision) {
		if err := a.planReconfiguration(ctx, &r, was, is, rows); err != nil {
			return r, err
		}
	}
	if r.Refused == "" {
		if err := a.planHostChange(ctx, &r, was, is, servers); err != nil {
			return r, err
		}
	}
	if r.Refused == "" { // last, because a control plane can begin its upgrade at any moment
		if r.Refused, err = a.planner.tooLateToRevert(ctx, was, is); err != nil {
			return r, err
		}
	}
	if r.Refused != "" {
		r.Is = r.Was
	}
	lost := highest > now.Revision // never reuse the number of a lost revision
	if r.Is != r.Was || lost && r.Refused == "" {
		r.Is = number
	}
	if r.Is == r.Was {
		return r, nil
	}
	r.Next = append(r.Next, runtimeSteps...)
	r.Next = append(r.Next, lockoutWarning(was.Spec.Network.Firewall, is.Spec.Network.Firewall)...)
	r.Next = append(r.Next, firewallWarnings(was.Spec, is.Spec, listed)...)
	r.Next = append(r.Next, agentUpgradeSteps(was.Spec.Agent, is.Spec.Agent, listed)...)
	r.Next = append(r.Next, drain.Warnings(ctx, a.planner.kubernetes, is.Spec.Upkeep.Drain, drainedBy(was.Spec, is.Spec, r.Upgrade != nil, rows))...)
	if err := a.revisions.Check(text); err != nil {
		return r, fmt.Errorf("%w: this server cannot use the new spec: %w", agent.ErrRefused, err)
	}
	if !yes {
		return r, nil
	}
	return r, a.write(ctx, db, r, is)
}

// revise compares two specs.
func revise(revision uint64, was, is cluster.Cluster) Revision {
	r := Revision{Was: revision, Is: revision, Changes: change.Between(was, is)}
	r.Effect = change.Worst(r.Changes)
	switch r.Effect {
	case "":
		r.Changes = []change.Change{}
	case change.NewCluster:
		n := 0
		for _, c := range r.Changes {
			if c.Effect == change.NewCluster {
				n++
			}
		}
		r.Refused = fmt.Sprintf("%d of %d changes cannot be made in a running cluster; revert those changes and apply the file again", n, len(r.Changes))
	default:
		r.Is++
	}
	return r
}

func (a *Applier) write(ctx context.Context, db seam.Directory, r Revision, is cluster.Cluster) error {
	next, err := rollout.SpecOf(r.Is, is)
	if err != nil {
		return err
	}
	a.Log.Warn("operator command", "act", "apply", "revision", r.Is, "changes", len(r.Changes), "effect", r.Effect)
	if err := db.WriteSpec(ctx, next, r.Was); err != nil {
		return err
	}
	a.state.Observe(next)
	if err := rollout.MirrorSpec(ctx, a.Directory.Authority, next); err != nil { // the Lease holder also does this
		a.Log.Warn("mirroring the spec to Kubernetes", "error", err)
	}
	return nil
}

// currentSpec returns the revision in the directory. A rebuilt directory gets it back from a control
// plane that has it stored. Until then nothing can be applied, unless the operator expects the
// directory's revision. highest is the highest number ever assigned, which servers may still be using.
func (a *Applier) currentSpec(ctx context.Context, db seam.Directory, expected *uint64) (now member.Spec, highest uint64, err error) {
	if err := a.Directory.CheckCurrent(ctx); err != nil {
		return now, 0, err
	}
	data, _, err := a.Directory.Authority.ConfigMap(ctx, rollout.SpecConfigMap)
	if err != nil {
		return now, 0, fmt.Errorf("%w: %w", err, agent.ErrNotReady)
	}
	mirrored, _ := strconv.ParseUint(data["revision"], 10, 64) // a missing or invalid value counts as 0
	found, err := db.Spec(ctx, -1)
	switch {
	case err != nil:
		return now, 0, err
	case found == nil:
		return now, 0, fmt.Errorf("the directory has no spec yet; a control plane will write it within %s: %w", rollout.PollInterval, agent.ErrNotReady)
	case found.Revision < mirrored && (expected == nil || *expected != found.Revision):
		return now, 0, fmt.Errorf("the directory has spec revision %d, but Kubernetes has revision %d (ConfigMap kube-system/%s): the directory was lost and rebuilt. A control plane that has revision %d will write it to the directory within %s. "+
			"If none does, apply with --revision %d: your file becomes revision %d and replaces the spec on every server: %w",
			found.Revision, mirrored, rollout.SpecConfigMap, mirrored, rollout.PollInterval, found.Revision, mirrored+1, agent.ErrNotReady)
	}
	return *found, max(found.Revision, mirrored), nil
}

// checkPools refuses a spec that removes pools that are in use. Routers would send their addresses to
// these servers or nowhere, and the Services would stop responding.
func (a *Applier) checkPools(ctx context.Context, was, is cluster.Network) (refused string, err error) {
	builtin := was.BGP.Services == cluster.ServicesBuiltin || is.BGP.Services == cluster.ServicesBuiltin
	disabled := is.BGP.Services == cluster.ServicesNone // no BGP pools are allowed in that mode
	onlyBGP := len(was.LoadBalancer.PoolsVia(cluster.ViaBGP)) == len(was.LoadBalancer.Pools)
	if onlyBGP && (!builtin || disabled) || reflect.DeepEqual(was.LoadBalancer.Pools, is.LoadBalancer.Pools) {
		return "", nil
	}
	stranded, err := a.assigner.Stranded(ctx, was, is)
	if err != nil {
		return "", fmt.Errorf("checking whether the removed pools are in use: %w: %w", err, agent.ErrNotReady)
	}
	if len(stranded) == 0 {
		return "", nil
	}
	return fmt.Sprintf("Services use addresses that would no longer be in any pool: %s. Keep the pool with retired: true until it is unused", strings.Join(stranded, ", ")), nil
}
