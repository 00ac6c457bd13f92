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

// narrowHead begins the text of a spec that is for workers. Agents of earlier releases
// read over it.
const narrowHead = "# For workers: what the add-ons hold is on control planes alone.\n"

func IsRedacted(s member.Spec) bool { return strings.HasPrefix(s.Text, narrowHead) }

// RedactForWorker is a revision without what only control planes run by: the key for S3, and the
// manifests of the add-ons, which may hold Secrets. Their names stay, because a worker's own cluster
// file may refer to one.
//
// New keys of the cluster file need nothing here: cluster.MarshalSpec writes them so that
// agents of earlier releases read over them.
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
	s.Text = narrowHead + string(text)
	return s, c.Spec.Agent, err
}

// sameSpec says whether two texts are of one revision, as control planes and workers
// have it.
func sameSpec(a, b member.Spec) bool {
	if a.Text == b.Text || IsRedacted(a) == IsRedacted(b) {
		return a.Text == b.Text
	}
	a, _, errA := RedactForWorker(a)
	b, _, errB := RedactForWorker(b)
	return errA == nil && errB == nil && a.Text == b.Text
}

// specServer answers for the cluster's spec: an operator who applies one, and the other
// servers. It remembers what a thousand of them ask for every few seconds.
type specServer struct {
	*session.Session
	known   *SpecState
	program seam.Program // nil is never exchanged

	mu     sync.Mutex
	whole  member.Spec // as control planes get it
	less   member.Spec // as workers do
	sums   []string    // of both
	agents []string    // sha256 of the pinned ones
	roles  map[string]member.Role
	read   time.Time // when roles were
}

// take makes a revision the one that is given out.
func (s *specServer) take(newest member.Spec) error {
	if s.whole == newest {
		return nil
	}
	less, pinned, err := RedactForWorker(newest)
	if err != nil {
		return fmt.Errorf("revision %d of the spec: %w", newest.Revision, err)
	}
	s.whole, s.less, s.sums = newest, less, []string{newest.Sum(), less.Sum()}
	s.agents = slices.Collect(maps.Values(pinned.SHA256))
	return nil
}

// roleOf is the role in the caller's row. Rows are read anew every few seconds, by one
// of those who ask; the others go by what was there.
func (s *specServer) roleOf(ctx context.Context, from agent.Caller) (member.Role, error) {
	now := s.Now()
	s.mu.Lock()
	role, there := s.roles[from.Inst]
	known := there && now.Sub(s.read) < PollInterval
	if !known {
		s.read = now
	}
	s.mu.Unlock()
	if known {
		return role, nil
	}
	rows, err := s.Directory.Members(ctx)
	if err != nil && there {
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
	if role, there = roles[from.Inst]; !there {
		return "", fmt.Errorf("instance %s has no row in the directory: ask for a role first: %w", from.Inst, agent.ErrRefused)
	}
	return role, nil
}

// Spec answers a server that asks for the cluster's spec, from what this control plane
// saw last. Workers get less than control planes.
func (s *specServer) Spec(ctx context.Context, from agent.Caller, r agent.SpecRequest) (member.Spec, error) {
	if _, err := s.Directory.Open(); err != nil {
		return member.Spec{}, err
	}
	_, newest := s.known.Read()
	if newest.Text == "" {
		return newest, fmt.Errorf("this control plane has not read the cluster's spec yet: %w", agent.ErrNotReady)
	}
	role, err := s.roleOf(ctx, from)
	if err != nil {
		return member.Spec{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.take(newest); err != nil {
		return member.Spec{}, err
	}
	known := r.Sum == "" || r.Sum == s.sums[0]
	if role != member.ControlPlane {
		known = known || r.Sum == s.sums[1]
		if s.narrows(r) {
			newest = s.less
		}
	}
	if newest.Revision == r.Known && known {
		newest.Text = ""
	}
	return newest, nil
}

// narrows says whether workers get less. While agents are exchanged they get the whole:
// it may be for those of an earlier release, of which a worker that has less would take
// the control planes' spec for another one of that revision. Where none is pinned the
// caller says whether it knows better.
func (s *specServer) narrows(r agent.SpecRequest) bool {
	if len(s.agents) == 0 || s.program == nil {
		return r.Narrow
	}
	running, err := s.program.Running()
	return err == nil && slices.Contains(s.agents, running)
}

// FetchFullSpec gives a control plane that was a worker the whole of the revision that it keeps,
// before it applies add-ons by it.
func (f *specFollower) FetchFullSpec(ctx context.Context, d election.Decree) error {
	running, _ := f.revisions.Running()
	if !IsRedacted(running) {
		return nil
	}
	err := f.Board.WaitFor(ctx, "the spec as control planes have it", func(ctx context.Context) error {
		var whole member.Spec
		err := f.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
			whole, err = f.Fabric.Calls.Spec(ctx, p, agent.SpecRequest{Known: running.Revision, Sum: running.Sum(), Narrow: true})
			return err
		})
		if err == nil && (whole.Text == "" || IsRedacted(whole)) {
			err = fmt.Errorf("the control planes still take this server for a worker: %w", agent.ErrNotReady)
		}
		if err != nil {
			return err
		}
		_, err = f.revisions.Keep(whole)
		return err
	})
	if err != nil {
		return err
	}
	return ErrRevised
}
