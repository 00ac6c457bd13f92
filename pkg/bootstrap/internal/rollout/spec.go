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

// Times of the spec.
const (
	PollInterval       = 5 * time.Second  // a control plane looks into the directory
	WorkerPollInterval = 10 * time.Second // a worker asks a control plane
	specDoubt          = time.Minute      // for which control planes may not have read the newest yet
)

// ErrRevised ends a run of the flow; systemd starts the agent again, which runs by
// the revision that was kept.
var ErrRevised = errors.New("the cluster's spec has a new revision that changes something here: the agent starts again")

// SpecState is what this server knows of the cluster's spec.
type SpecState struct {
	mu     sync.Mutex
	status member.SpecStatus
	newest member.Spec // as last seen, with its text
	other  string      // what is wrong between what is kept here and what the cluster has
}

// differs notes a sentence about two histories of the spec, "" for none.
func (w *SpecState) differs(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.other = text
}

// Problem is that sentence.
func (w *SpecState) Problem() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.other
}

func (w *SpecState) Read() (member.SpecStatus, member.Spec) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.status, w.newest
}

// SetActive notes what this server runs by, and why by no other.
func (w *SpecState) SetActive(revision uint64, lag error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.status.Revision, w.status.Newest, w.status.Lag = revision, max(w.status.Newest, revision), ""
	if lag != nil {
		w.status.Lag = lag.Error()
	}
}

// Observe notes the newest revision; its text may be left out when it is the same.
func (w *SpecState) Observe(s member.Spec) member.Spec {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.Text == "" && s.Revision == w.newest.Revision {
		s.Text = w.newest.Text
	}
	w.newest = s
	w.status.Newest = max(w.status.Newest, s.Revision)
	return s
}

// specFollower has this server run by the newest revision of the cluster's spec.
type specFollower struct {
	*session.Session
	revisions seam.Revisions
	known     *SpecState
	exchange  *AgentUpgrader
}

// Run looks for a higher revision of the cluster's spec than the one that this
// server runs by, keeps it, and ends the run when it changes anything here. It begins
// when the server is a node: kubeadm has run by what it began with.
func (f *specFollower) Run(ctx context.Context, d election.Decree, role member.Role) error {
	every := PollInterval
	if role == member.Worker {
		every = WorkerPollInterval
	}
	running, hindered := f.revisions.Running()
	var behind time.Time                                              // since when the cluster has a lower revision
	for look := true; look; look = session.Sleep(ctx, every) == nil { // at once: who sees Ready may apply
		newest, err := f.newest(ctx, d, running)
		if err != nil {
			f.Log.Debug("asking for the cluster's spec", "error", err)
			f.known.SetActive(running.Revision, fmt.Errorf("it cannot find out which revision is the newest: %w", err))
			continue
		}
		newest = f.known.Observe(newest)
		if newest.Revision >= running.Revision {
			behind = time.Time{}
		} else if behind.IsZero() {
			behind = f.Now()
		}
		text := RevisionConflict(running, newest, !behind.IsZero() && f.Now().Sub(behind) > specDoubt)
		if text != f.known.Problem() && text != "" {
			f.Log.Warn("spec", "problem", text)
		}
		f.known.differs(text)
		if newest.Revision <= running.Revision {
			f.known.SetActive(running.Revision, hindered)
			continue
		}
		if f.exchange.OnTrial() { // which counts each start, and sends the agent back in the end
			f.known.SetActive(running.Revision, fmt.Errorf("revision %d of the spec waits for the trial of this server's new agent, minutes at most", newest.Revision))
			continue
		}
		differs, err := f.revisions.Keep(newest)
		if err != nil {
			err = fmt.Errorf("this server cannot use revision %d of the spec: %w", newest.Revision, err)
			if status, _ := f.known.Read(); status.Lag != err.Error() {
				f.Log.Warn("spec", "error", err)
			}
			f.known.SetActive(running.Revision, err)
			continue
		}
		f.Log.Info("the cluster's spec has a new revision", "revision", newest.Revision, "before", running.Revision, "changes", differs)
		if differs {
			return ErrRevised
		}
		running, hindered = newest, nil
		f.known.SetActive(running.Revision, nil)
	}
	return nil
}

// RevisionConflict says what is wrong between the revision that a server runs by and the
// newest of the cluster, where a directory was lost and filled anew between two applies.
// behind says that the newest has been lower for too long to be on its way. What the
// one stood for that is not in force nobody but its operator knows.
func RevisionConflict(running, newest member.Spec, behind bool) string {
	const remedy = "apply the cluster file that should be in force (bootstrap apply -f), and every server adopts it"
	switch {
	case running.Revision == 0 || running.Revision < newest.Revision:
		return ""
	case running.Revision > newest.Revision && behind:
		return fmt.Sprintf("this server runs by revision %d of the spec, and the cluster has %d: the directory was lost, and no control plane has this server's revision any more; %s; add --revision %d", running.Revision, newest.Revision, remedy, newest.Revision)
	case running.Revision == newest.Revision && newest.Text != "" && !sameSpec(newest, running):
		return fmt.Sprintf("this server runs by another revision %d of the spec than the cluster (sha256 %s, there %s): the directory was lost and rebuilt between two applies; %s. If the cluster already has the right one: rm /var/lib/muster/spec.json here, and systemctl restart muster",
			running.Revision, session.ShortHash(running.Sum()), session.ShortHash(newest.Sum()), remedy)
	}
	return ""
}

// newest asks this server's directory, or a control plane.
func (f *specFollower) newest(ctx context.Context, d election.Decree, running member.Spec) (member.Spec, error) {
	if f.Directory.Available.Load() {
		return f.ofDirectory(ctx, running)
	}
	known := running
	if _, seen := f.known.Read(); seen.Text != "" {
		known = seen
	}
	var newest member.Spec
	err := f.Registration.CallAsMember(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		newest, err = f.Fabric.Calls.Spec(ctx, p, agent.SpecRequest{Known: known.Revision, Sum: known.Sum(), Narrow: true})
		return err
	})
	return newest, err
}

// ofDirectory reads the directory, and brings the revision back that this server
// keeps when that is higher: the directory was lost and made again. With which spec
// the cluster formed is written by a server that founded it.
func (f *specFollower) ofDirectory(ctx context.Context, running member.Spec) (member.Spec, error) {
	found, err := f.Directory.DB.Spec(ctx, -1) // with its text: a lost directory may have another of that number
	if err != nil {
		return member.Spec{}, err
	}
	if found != nil && found.Revision >= running.Revision {
		return *found, nil
	}
	if running.Revision == 0 {
		if f.Joining() {
			return member.Spec{}, errors.New("the directory has no spec yet; a control plane that founded the cluster writes it")
		}
		if running, err = formedWith(f.Cluster); err != nil {
			return running, err
		}
	}
	return running, f.Directory.DB.RestoreSpec(ctx, running)
}

// formedWith is revision 0.
func formedWith(c cluster.Cluster) (member.Spec, error) {
	return SpecOf(0, c)
}

// SpecOf is a revision of the spec.
func SpecOf(revision uint64, c cluster.Cluster) (member.Spec, error) {
	shared := cluster.Shared(c)
	text, err := cluster.MarshalSpec(shared)
	return member.Spec{Revision: revision, ControlPlanes: shared.Spec.Servers.ControlPlanes, Text: string(text)}, err
}

func ParseSpec(name, text string) (cluster.Cluster, error) {
	c, problems := cluster.ParseSpec(name, []byte(text), cluster.Beside{})
	return c, cluster.Err(problems)
}

// SpecConfigMap is the ConfigMap in kube-system that shows the spec.
const SpecConfigMap = "muster-spec"

// MirrorSpec shows the spec in Kubernetes, without passwords: whoever reads the
// ConfigMaps of kube-system may see it. Nor is there a sum of the text that has them,
// by which a weak one could be guessed. It is no source: the servers keep theirs.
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
	if there, _ := strconv.ParseUint(data["revision"], 10, 64); version != "" && (there > s.Revision || maps.Equal(data, want)) {
		return nil
	}
	_, err = authority.WriteConfigMap(ctx, SpecConfigMap, want, version) // another that was faster wrote the same, or a higher one
	return err
}
