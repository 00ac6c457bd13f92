package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// redactedHeader is the first line of a spec that was redacted for workers. Agents of earlier releases
// ignore it. It is stored and compared, so its text must not change.
const redactedHeader = "# For workers: what the add-ons hold is on control planes alone.\n"

// IsRedacted reports whether s is the result of RedactForWorker.
func IsRedacted(s member.Spec) bool { return strings.HasPrefix(s.Text, redactedHeader) }

// RedactForWorker removes what only control planes need from a revision: the S3 credentials and the
// add-on manifests, which may contain Secrets. Add-on names are kept, because a worker's own cluster
// file may refer to them.
//
// New cluster file keys need no handling here: cluster.MarshalSpec writes them in a form that agents
// of earlier releases ignore.
func RedactForWorker(s member.Spec) (member.Spec, cluster.AgentSource, error) {
	if IsRedacted(s) {
		return s, cluster.AgentSource{}, nil
	}
	c, err := ParseSpec("the spec", s.Text)
	if err != nil {
		return s, c.Spec.Agent, err
	}
	for i, a := range c.Spec.Addons {
		c.Spec.Addons[i] = cluster.Addon{Name: a.Name, File: "/dev/null"}
	}
	c.Spec.Upkeep.Snapshots.S3 = cluster.S3{}
	text, err := cluster.MarshalSpec(c)
	s.Text = redactedHeader + string(text)
	return s, c.Spec.Agent, err
}

// sameSpec reports whether a and b are the same revision, even if one of them is redacted.
func sameSpec(a, b member.Spec) bool {
	if a.Text == b.Text || IsRedacted(a) == IsRedacted(b) {
		return a.Text == b.Text
	}
	a, _, errA := RedactForWorker(a)
	b, _, errB := RedactForWorker(b)
	return errA == nil && errB == nil && a.Text == b.Text
}

// SpecServer serves the cluster's spec to other servers. It caches its answers, because a thousand
// servers may poll it every few seconds.
type SpecServer struct {
	*session.Session
	state     *SpecState
	revisions seam.Revisions
	program   seam.Program // nil if agent upgrades are disabled

	mu          sync.Mutex
	served      []servedSpec // the newest and the running revision at most
	roles       map[string]member.Role
	rolesReadAt time.Time
}

type servedSpec struct {
	full     member.Spec // for control planes
	redacted member.Spec // for workers
	sums     []string    // sha256 of full and of redacted
	agents   []string    // sha256 of the pinned agents
}

func (s *SpecServer) cached(spec member.Spec) (servedSpec, error) {
	if i := slices.IndexFunc(s.served, func(c servedSpec) bool { return c.full == spec }); i >= 0 {
		return s.served[i], nil
	}
	redacted, pinned, err := RedactForWorker(spec)
	if err != nil {
		return servedSpec{}, fmt.Errorf("spec revision %d: %w", spec.Revision, err)
	}
	entry := servedSpec{spec, redacted, []string{spec.Sum(), redacted.Sum()}, slices.Collect(maps.Values(pinned.SHA256))}
	s.served = append(s.served[max(len(s.served)-1, 0):], entry)
	return entry, nil
}

// roleOf returns the caller's role in the directory. Every few seconds one caller refreshes the roles,
// while the others use the cached ones.
func (s *SpecServer) roleOf(ctx context.Context, from agent.Caller) (member.Role, error) {
	now := s.Now()
	s.mu.Lock()
	role, found := s.roles[from.Inst]
	fresh := found && now.Sub(s.rolesReadAt) < PollInterval
	if !fresh {
		s.rolesReadAt = now
	}
	s.mu.Unlock()
	if fresh {
		return role, nil
	}
	rows, err := s.Directory.Members(ctx)
	if err != nil && found {
		return role, nil
	}
	if err != nil {
		return "", err
	}
	roles := map[string]member.Role{}
	for _, m := range rows {
		roles[m.Inst] = m.Role
	}
	s.mu.Lock()
	s.roles = roles
	s.mu.Unlock()
	if role, found = roles[from.Inst]; !found {
		return "", fmt.Errorf("instance %s is not in the directory and must request a role first: %w", from.Inst, agent.ErrRefused)
	}
	return role, nil
}

// Spec returns the newest revision that this control plane has seen. Workers receive it redacted.
// A caller that cannot try a revision gets it only when this control plane runs it.
func (s *SpecServer) Spec(ctx context.Context, from agent.Caller, r agent.SpecRequest) (member.Spec, error) {
	if _, err := s.Directory.Open(); err != nil {
		return member.Spec{}, err
	}
	_, newest := s.state.Read()
	if newest.Text == "" {
		return newest, fmt.Errorf("this control plane has not read the cluster's spec yet: %w", agent.ErrNotReady)
	}
	role, err := s.roleOf(ctx, from)
	if err != nil {
		return member.Spec{}, err
	}
	if running, _ := s.revisions.Running(); !r.Tries && running.Revision < newest.Revision && r.Known < newest.Revision {
		if r.Known > running.Revision {
			return member.Spec{}, fmt.Errorf("this control plane does not run spec revision %d yet: %w", r.Known, agent.ErrNotReady)
		}
		if newest = running; running.Revision == 0 { // the user-data
			return running, nil
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	served, err := s.cached(newest)
	if err != nil {
		return member.Spec{}, err
	}
	known := r.Sum == "" || r.Sum == served.sums[0]
	if role != member.ControlPlane {
		known = known || r.Sum == served.sums[1]
		if s.shouldRedact(r, served.agents) {
			newest = served.redacted
		}
	}
	if newest.Revision == r.Known && known {
		newest.Text = ""
	}
	return newest, nil
}

// shouldRedact reports whether a worker receives the redacted spec. During an agent upgrade it
// receives the full one: the target may be an earlier release, in which a worker with a redacted spec
// would report a revision conflict. If no agent is pinned, the caller states whether it supports
// redaction.
func (s *SpecServer) shouldRedact(r agent.SpecRequest, pinned []string) bool {
	if len(pinned) == 0 || s.program == nil {
		return r.Narrow
	}
	running, err := s.program.Running()
	return err == nil && slices.Contains(pinned, running)
}

// FetchFullSpec replaces the redacted spec of a worker that became a control plane with the full one,
// before any add-ons are applied from it.
func (f *SpecFollower) FetchFullSpec(ctx context.Context, d election.Decree) error {
	running, _ := f.revisions.Running()
	if !IsRedacted(running) {
		return nil
	}
	err := f.Board.WaitFor(ctx, "the full spec from a control plane", func(ctx context.Context) error {
		var full member.Spec
		err := f.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
			full, err = f.Fabric.Calls.Spec(ctx, p, agent.SpecRequest{Known: running.Revision, Sum: running.Sum(), Narrow: true})
			return err
		})
		if err == nil && (full.Text == "" || IsRedacted(full)) {
			err = fmt.Errorf("the control planes still list this server as a worker: %w", agent.ErrNotReady)
		}
		if err != nil {
			return err
		}
		_, err = f.revisions.Keep(full)
		return err
	})
	if err != nil {
		return err
	}
	return ErrRevised
}
