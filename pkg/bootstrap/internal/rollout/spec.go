package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Intervals for following the spec.
const (
	PollInterval         = 5 * time.Second  // a control plane reads the directory
	WorkerPollInterval   = 10 * time.Second // a worker polls a control plane
	specPropagationDelay = time.Minute      // control planes may serve an older revision for this long
)

// ErrRevised ends the agent's run. systemd restarts the agent, which then uses the stored revision.
var ErrRevised = errors.New("a new spec revision affects this server; restarting the agent")

// SpecState tracks the active and the newest revision of the cluster's spec.
type SpecState struct {
	mu       sync.Mutex
	status   member.SpecStatus
	newest   member.Spec // as last seen, including its text
	conflict string      // see RevisionConflict
}

func (s *SpecState) setConflict(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conflict = text
}

// Problem describes a conflict between this server's revision and the cluster's, or returns "".
func (s *SpecState) Problem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conflict
}

// Read returns the spec status and the newest known revision.
func (s *SpecState) Read() (member.SpecStatus, member.Spec) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status, s.newest
}

// SetActive records the active revision and, if lag is not nil, why no newer one is active.
func (s *SpecState) SetActive(revision uint64, lag error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status.Revision, s.status.Newest, s.status.Lag = revision, max(s.status.Newest, revision), ""
	if lag != nil {
		s.status.Lag = lag.Error()
	}
}

// Observe records the newest revision and returns it with its text, which the caller may omit if the
// revision is unchanged.
func (s *SpecState) Observe(spec member.Spec) member.Spec {
	s.mu.Lock()
	defer s.mu.Unlock()
	if spec.Text == "" && spec.Revision == s.newest.Revision {
		spec.Text = s.newest.Text
	}
	s.newest = spec
	s.status.Newest = max(s.status.Newest, spec.Revision)
	return spec
}

// SpecFollower keeps this server on the newest revision of the cluster's spec.
type SpecFollower struct {
	*session.Session
	revisions seam.Revisions
	state     *SpecState
	upgrader  *AgentUpgrader
}

// Run polls for a revision newer than the active one and stores it. It returns ErrRevised if the
// revision affects this server. Run starts once the server is a node, so that kubeadm runs with a
// single revision from start to finish.
func (f *SpecFollower) Run(ctx context.Context, d election.Decree, role member.Role) error {
	interval := PollInterval
	if role == member.Worker {
		interval = WorkerPollInterval
	}
	running, lag := f.revisions.Running()
	var behind time.Time                                                 // when the cluster was first seen with a lower revision
	for poll := true; poll; poll = session.Sleep(ctx, interval) == nil { // poll immediately: an operator may apply as soon as the node is Ready
		newest, err := f.fetchNewest(ctx, d, running)
		if err != nil {
			f.Log.Debug("fetching the cluster's spec", "error", err)
			f.state.SetActive(running.Revision, fmt.Errorf("cannot determine the latest revision: %w", err))
			continue
		}
		newest = f.state.Observe(newest)
		if newest.Revision >= running.Revision {
			behind = time.Time{}
		} else if behind.IsZero() {
			behind = f.Now()
		}
		text := RevisionConflict(running, newest, !behind.IsZero() && f.Now().Sub(behind) > specPropagationDelay)
		if text != f.state.Problem() && text != "" {
			f.Log.Warn("spec", "problem", text)
		}
		f.state.setConflict(text)
		if newest.Revision <= running.Revision {
			f.state.SetActive(running.Revision, lag)
			continue
		}
		if f.upgrader.OnTrial() { // the trial counts restarts, and too many cause a rollback
			f.state.SetActive(running.Revision, fmt.Errorf("spec revision %d is deferred until the new agent's trial period ends (a few minutes at most)", newest.Revision))
			continue
		}
		differs, err := f.revisions.Keep(newest)
		if err != nil {
			err = fmt.Errorf("cannot use spec revision %d on this server: %w", newest.Revision, err)
			if status, _ := f.state.Read(); status.Lag != err.Error() {
				f.Log.Warn("spec", "error", err)
			}
			f.state.SetActive(running.Revision, err)
			continue
		}
		f.Log.Info("new spec revision", "revision", newest.Revision, "previous", running.Revision, "changes", differs)
		if differs {
			return ErrRevised
		}
		running, lag = newest, nil
		f.state.SetActive(running.Revision, nil)
	}
	return nil
}

// RevisionConflict describes a conflict between a server's active revision and the cluster's newest,
// or returns "". Conflicts arise when the directory is lost and rebuilt between two applies. behind
// means that the cluster's revision has been lower for too long to be a propagation delay. Only the
// operator knows which revision is the intended one.
func RevisionConflict(running, newest member.Spec, behind bool) string {
	const remedy = "apply the intended cluster file (bootstrap apply -f) to update all servers"
	switch {
	case running.Revision == 0 || running.Revision < newest.Revision:
		return ""
	case running.Revision > newest.Revision && behind:
		return fmt.Sprintf("this server is on spec revision %d, but the cluster is on revision %d: the directory was lost, and no control plane has this server's revision; %s, with --revision %d", running.Revision, newest.Revision, remedy, newest.Revision)
	case running.Revision == newest.Revision && newest.Text != "" && !sameSpec(newest, running):
		return fmt.Sprintf("spec revision %d on this server differs from the cluster's revision (sha256 %s on this server, %s in the cluster): the directory was lost and rebuilt between two runs of bootstrap apply; %s. If the cluster's spec is correct, run rm /var/lib/muster/spec.json and systemctl restart muster on this server",
			running.Revision, session.ShortHash(running.Sum()), session.ShortHash(newest.Sum()), remedy)
	}
	return ""
}

// fetchNewest reads the newest revision from the local directory, or else from a control plane.
func (f *SpecFollower) fetchNewest(ctx context.Context, d election.Decree, running member.Spec) (member.Spec, error) {
	if f.Directory.Available.Load() {
		return f.readDirectory(ctx, running)
	}
	known := running
	if _, seen := f.state.Read(); seen.Text != "" {
		known = seen
	}
	var newest member.Spec
	err := f.Registration.CallAsMember(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		newest, err = f.Fabric.Calls.Spec(ctx, p, agent.SpecRequest{Known: known.Revision, Sum: known.Sum(), Narrow: true})
		return err
	})
	return newest, err
}

// readDirectory reads the newest revision from the directory. If this server's revision is higher, the
// directory was lost and rebuilt, and the revision is written back. Only a founding server writes the
// initial spec.
func (f *SpecFollower) readDirectory(ctx context.Context, running member.Spec) (member.Spec, error) {
	found, err := f.Directory.DB.Spec(ctx, -1) // including the text: a rebuilt directory may have reused the number
	if err != nil {
		return member.Spec{}, err
	}
	if found != nil && found.Revision >= running.Revision {
		return *found, nil
	}
	if running.Revision == 0 {
		if f.Joining() {
			return member.Spec{}, errors.New("the directory has no spec yet; waiting for a founding control plane to write it")
		}
		if running, err = initialSpec(f.Cluster); err != nil {
			return running, err
		}
	}
	return running, f.Directory.DB.RestoreSpec(ctx, running)
}

// initialSpec returns revision 0, the spec that the cluster was formed with.
func initialSpec(c cluster.Cluster) (member.Spec, error) {
	return SpecOf(0, c)
}

// SpecOf returns the shared part of a cluster file as the given revision.
func SpecOf(revision uint64, c cluster.Cluster) (member.Spec, error) {
	shared := cluster.Shared(c)
	text, err := cluster.MarshalSpec(shared)
	return member.Spec{Revision: revision, ControlPlanes: shared.Spec.Servers.ControlPlanes, Text: string(text)}, err
}

// ParseSpec parses and validates the text of a revision. name identifies it in errors.
func ParseSpec(name, text string) (cluster.Cluster, error) {
	c, problems := cluster.ParseSpec(name, []byte(text), cluster.Beside{})
	return c, cluster.Err(problems)
}

// SpecConfigMap is the ConfigMap in kube-system that shows the spec.
const SpecConfigMap = "muster-spec"

// MirrorSpec publishes the spec in a ConfigMap. Passwords are omitted, because anyone who can read
// ConfigMaps in kube-system can see it. So is the hash of the full text, which would allow guessing a
// weak password. The ConfigMap is informational: each server stores its own copy of the spec.
func MirrorSpec(ctx context.Context, authority seam.Authority, s member.Spec) error {
	c, err := ParseSpec("the spec", s.Text)
	if err != nil {
		return err
	}
	text, err := cluster.Marshal(cluster.Shown(c))
	if err != nil {
		return err
	}
	want := map[string]string{"revision": strconv.FormatUint(s.Revision, 10), "cluster.yaml": string(text)}
	data, version, err := authority.ConfigMap(ctx, SpecConfigMap)
	if err != nil {
		return err
	}
	if mirrored, _ := strconv.ParseUint(data["revision"], 10, 64); version != "" && (mirrored > s.Revision || maps.Equal(data, want)) {
		return nil
	}
	_, err = authority.WriteConfigMap(ctx, SpecConfigMap, want, version) // a concurrent writer wrote the same revision or a higher one
	return err
}
