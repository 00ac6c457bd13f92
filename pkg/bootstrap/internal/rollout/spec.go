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

// SpecFollower keeps this server on the newest revision of the cluster's spec.
type SpecFollower struct {
	*session.Session
	revisions seam.Revisions
	trials    seam.Trials // nil disables trials
	state     *SpecState
	upgrader  *AgentUpgrader

	informed chan struct{} // closed when this run of the agent has compared its revision with the cluster's
	behind   time.Time     // when the cluster was first seen with a lower revision
	missing  time.Time     // since when the directory has had no spec
}

// Run polls for a revision newer than the active one, from the moment at which this server has a role. It
// depends on nothing that a revision can break, except the connection to a control plane. It returns
// ErrRevised if the agent must restart.
func (f *SpecFollower) Run(ctx context.Context, d election.Decree, role member.Role) error {
	interval := PollInterval
	if role == member.Worker {
		interval = WorkerPollInterval
	}
	inform := sync.OnceFunc(func() { close(f.informed) })
	for pause := session.MinRetryDelay; ; pause = min(2*pause, interval) { // quickly at first: a join or an operator may be waiting
		running, lag := f.revisions.Running()
		tries := f.trials != nil && f.HasNode()
		f.state.locked(func() { f.state.status.Tries = tries })
		if newest, err := f.fetchNewest(ctx, d, running, tries); err != nil {
			if f.Log.Debug("fetching the cluster's spec", "error", err); f.HasNode() {
				f.state.SetActive(running.Revision, fmt.Errorf("cannot determine the latest revision: %w", err))
			}
		} else {
			newest, pause = f.state.Observe(newest), interval
			if f.checkConflict(running, newest); newest.Revision > running.Revision {
				lag = f.adopt(newest, tries)
			}
			if errors.Is(lag, ErrRevised) {
				return lag
			}
			f.state.SetActive(running.Revision, lag)
			inform()
		}
		if session.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// adopt stores a newer revision, or leaves it to its trial. The error is ErrRevised, or the reason why
// this server cannot use the revision.
func (f *SpecFollower) adopt(newest member.Spec, tries bool) error {
	switch pending, trying := f.state.Pending(); {
	case newest.Revision <= pending.Revision:
		return nil
	case trying: // the restart ends the trial of the replaced revision
		return ErrRevised
	case f.upgrader.OnTrial(): // that trial counts restarts, and too many cause a rollback
		return fmt.Errorf("spec revision %d is deferred until the new agent's trial period ends (a few minutes at most)", newest.Revision)
	}
	if tries {
		if next, err := f.trials.Merge(newest.Text); err == nil && ChangesHost(f.Cluster.Spec, next.Spec, f.Self.Device, f.IsControlPlane()) {
			f.Log.Info("new spec revision changes host settings; waiting for a turn", "revision", newest.Revision)
			f.state.setPending(newest)
			return nil
		}
	}
	differs, err := f.revisions.Keep(newest)
	if err != nil {
		f.state.setPending(member.Spec{}) // it has been replaced
		err = fmt.Errorf("cannot use spec revision %d on this server: %w", newest.Revision, err)
		if status, _ := f.state.Read(); status.Lag != err.Error() {
			f.Log.Warn("spec", "error", err)
		}
		return err
	}
	if f.Log.Info("new spec revision", "revision", newest.Revision, "changes", differs); differs {
		return ErrRevised
	}
	f.state.SetActive(newest.Revision, nil)
	return nil
}

func (f *SpecFollower) checkConflict(running, newest member.Spec) {
	if newest.Revision >= running.Revision {
		f.behind = time.Time{}
	} else if f.behind.IsZero() {
		f.behind = f.Now()
	}
	text := RevisionConflict(running, newest, !f.behind.IsZero() && f.Now().Sub(f.behind) > specPropagationDelay)
	if text != f.state.Problem() && text != "" {
		f.Log.Warn("spec", "problem", text)
	}
	f.state.locked(func() { f.state.conflict = text })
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

// fetchNewest reads the newest revision from the local directory, or else from a control plane. A server
// that has yet to join always asks, so that it gets a revision that has passed its trial.
func (f *SpecFollower) fetchNewest(ctx context.Context, d election.Decree, running member.Spec, tries bool) (member.Spec, error) {
	if f.Directory.Available.Load() && (d.Mine || f.HasNode()) {
		return f.readDirectory(ctx, running)
	}
	known := running
	if _, seen := f.state.Read(); seen.Text != "" {
		known = seen
	}
	var newest member.Spec
	err := f.Registration.CallAsMember(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		newest, err = f.Fabric.Calls.Spec(ctx, p, agent.SpecRequest{Known: known.Revision, Sum: known.Sum(), Narrow: true, Tries: tries})
		return err
	})
	return newest, err
}

// readDirectory reads the newest revision from the directory. If this server's revision is higher, the
// directory was lost and rebuilt, and the revision is written back. The user-data of a founding server
// is preferred as the initial spec, but all founding servers may have been replaced.
func (f *SpecFollower) readDirectory(ctx context.Context, running member.Spec) (member.Spec, error) {
	found, err := f.Directory.DB.Spec(ctx, -1) // including the text: a rebuilt directory may have reused the number
	if err != nil {
		return member.Spec{}, err
	}
	if found != nil && found.Revision >= running.Revision {
		f.missing = time.Time{}
		return *found, nil
	}
	if running.Revision == 0 {
		if f.missing.IsZero() {
			f.missing = f.Now()
		}
		if f.Joining() && f.Now().Sub(f.missing) < specPropagationDelay {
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
