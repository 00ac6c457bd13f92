package apply

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// ErrInvalid says that what was given is wrong in itself.
var ErrInvalid = errors.New("the input is wrong")

// Revision is what applying a cluster file does, or would do.
type Revision struct {
	Was     uint64          `json:"was"`               // revision of the spec that it was compared with
	Is      uint64          `json:"is"`                // revision that it becomes; the same when nothing differs
	Changes []change.Change `json:"changes"`           // from the one to the other
	Effect  change.Effect   `json:"effect"`            // the farthest; empty when nothing differs
	Refused string          `json:"refused,omitempty"` // why a running cluster does not take it
	Next    []string        `json:"next,omitempty"`    // what is left to the operator, in sentences
	Upgrade *UpgradeOrder   `json:"upgrade,omitempty"` // of Kubernetes
}

// applier serves bootstrap apply.
type applier struct {
	*session.Session
	revisions seam.Revisions
	known     *rollout.SpecState
	assigner  seam.Assigner
	outlook   upgradeOutlook
}

// Apply compares a spec (cluster.Shared of a cluster file) with the cluster's, and with
// yes makes it the next revision. A change that a running cluster cannot take is in the
// answer, and nothing is written then. Somebody else's apply since the expected
// revision, when one is given, or since the comparison, wraps agent.ErrRefused.
func (s *applier) Apply(ctx context.Context, yes bool, text string, expected *uint64) (Revision, error) {
	db, err := s.Directory.Open()
	if err != nil {
		return Revision{}, err
	}
	now, highest, err := s.currentSpec(ctx, db, expected)
	if err != nil {
		return Revision{}, err
	}
	if expected != nil && *expected != now.Revision {
		return Revision{}, fmt.Errorf("%w: revision %d of the spec was expected, the cluster has %d: somebody else applied; look at what differs now, without --yes", agent.ErrRefused, *expected, now.Revision)
	}
	was, err := rollout.ParseSpec("the spec in the directory", now.Text)
	if err != nil {
		return Revision{}, err
	}
	is, err := rollout.ParseSpec("the spec", text)
	if err != nil {
		return Revision{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if len(is.Spec.Agent.SHA256) == 0 { // a file without its lock file names none: it stays
		is.Spec.Agent = was.Spec.Agent
	}
	rows, err := db.Members(ctx)
	if err != nil {
		return Revision{}, err
	}
	running, err := session.ReadKubeadmConfig(ctx, s.Directory.Authority)
	if err != nil {
		return Revision{}, err
	}
	is.Programs = ProgramsFor(was, is, running.Version, s.Cluster.LockedPrograms())
	r := revise(now.Revision, was, is)
	r.Next = membership.ResizeOutcome(rows, is.Spec.Servers.ControlPlanes, s.Fence.Decree().Leader.CAHash)
	if r.Refused == "" {
		if r.Refused, err = s.strands(ctx, was.Spec.Network, is.Spec.Network); err != nil {
			return r, err
		}
	}
	if r.Refused == "" {
		var next []string
		r.Refused, next = membership.PolicyChange(was.Spec.Servers.Enrol, is.Spec.Servers.Enrol, func() []member.Status { return s.outlook.servers(ctx) })
		r.Next = append(r.Next, next...)
	}
	if r.Refused == "" {
		var next []string
		r.Upgrade, r.Refused, next = s.outlook.order(ctx, was, is, running, rows)
		r.Next = append(r.Next, next...)
	}
	if r.Refused != "" {
		r.Is = r.Was
	}
	lost := highest > now.Revision // its number is not given twice
	if r.Is != r.Was || lost && r.Refused == "" {
		r.Is = highest + 1
	}
	if r.Is == r.Was {
		return r, nil
	}
	r.Next = append(r.Next, drain.Warnings(ctx, s.outlook.apis, is.Spec.Upkeep.Drain, drainedBy(was.Spec, is.Spec, r.Upgrade != nil, rows))...)
	if err := s.revisions.Check(text); err != nil {
		return r, fmt.Errorf("%w: this server could not run with it: %w", agent.ErrRefused, err)
	}
	if !yes {
		return r, nil
	}
	return r, s.write(ctx, db, r, is)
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
		r.Refused = fmt.Sprintf("%d of %d changes cannot be made in a running cluster; undo them, and apply the rest", n, len(r.Changes))
	default:
		r.Is++
	}
	return r
}

func (s *applier) write(ctx context.Context, db seam.Directory, r Revision, is cluster.Cluster) error {
	next, err := rollout.SpecOf(r.Is, is)
	if err != nil {
		return err
	}
	s.Log.Warn("an operator's act", "act", "apply", "revision", r.Is, "changes", len(r.Changes), "effect", r.Effect)
	if err := db.WriteSpec(ctx, next, r.Was); err != nil {
		return err
	}
	s.known.Observe(next)
	if err := rollout.MirrorSpec(ctx, s.Directory.Authority, next); err != nil { // the holder of the Lease does it, too
		s.Log.Warn("keeping the spec in Kubernetes", "error", err)
	}
	return nil
}

// currentSpec is the revision in the directory. A directory that was made again gets
// it back from a control plane that keeps it; until then nothing is applied, unless the
// operator expects the revision that is there. highest is the highest number that was
// given: servers may keep what it stood for.
func (s *applier) currentSpec(ctx context.Context, db seam.Directory, expected *uint64) (now member.Spec, highest uint64, err error) {
	if err := s.Directory.CheckCurrent(ctx); err != nil {
		return now, 0, err
	}
	data, _, err := s.Directory.Authority.ConfigMap(ctx, rollout.SpecConfigMap)
	if err != nil {
		return now, 0, fmt.Errorf("%w: %w", err, agent.ErrNotReady)
	}
	mirrored, _ := strconv.ParseUint(data["revision"], 10, 64) // none, or one that a person wrote there, counts as 0
	found, err := db.Spec(ctx, -1)
	switch {
	case err != nil:
		return now, 0, err
	case found == nil:
		return now, 0, fmt.Errorf("the directory has no spec yet; a control plane writes it within %s: %w", rollout.PollInterval, agent.ErrNotReady)
	case found.Revision < mirrored && (expected == nil || *expected != found.Revision):
		return now, 0, fmt.Errorf("the directory has revision %d of the spec, and Kubernetes knows of %d (ConfigMap kube-system/%s): it was lost and made again, and a control plane that keeps revision %d brings it back within %s. "+
			"If none does, apply with --revision %d: what you apply becomes revision %d, over whatever a server still keeps: %w",
			found.Revision, mirrored, rollout.SpecConfigMap, mirrored, rollout.PollInterval, found.Revision, mirrored+1, agent.ErrNotReady)
	}
	return *found, max(found.Revision, mirrored), nil
}

// strands says why a spec may not take pools away: routers would still lead their
// addresses here, or nowhere, and Services would not answer.
func (s *applier) strands(ctx context.Context, was, is cluster.Network) (refused string, err error) {
	ours := was.BGP.Services == cluster.ServicesBuiltin || is.BGP.Services == cluster.ServicesBuiltin
	ends := is.BGP.Services == cluster.ServicesNone // with which there can be no pools
	if !ours || ends || reflect.DeepEqual(was.LoadBalancer.Pools, is.LoadBalancer.Pools) {
		return "", nil
	}
	stranded, err := s.assigner.Stranded(ctx, was, is)
	if err != nil {
		return "", fmt.Errorf("looking whether the pools that go are in use: %w: %w", err, agent.ErrNotReady)
	}
	if len(stranded) == 0 {
		return "", nil
	}
	return fmt.Sprintf("Services have addresses that would be in no pool: %s. Keep the pool with retired: true until nothing uses it", strings.Join(stranded, ", ")), nil
}
