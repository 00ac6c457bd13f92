package machine

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// keptSpec is the content of layout.Spec (docs/formats.md).
type keptSpec struct {
	Version int    `json:"version"`
	ID      string `json:"id"` // spec.id: another cluster's is not run by
	member.Spec
}

const keptSpecVersion = 1

// Revisions keeps the revision of the cluster's spec that this server runs by, beside
// its own cluster file. It implements bootstrap.Revisions.
type Revisions struct {
	own  cluster.Cluster // /etc/muster/cluster.yaml
	all  cluster.Spec    // the cluster's: what was kept as this agent began, else what it was founded with
	path string

	trying bool // now has the host settings of a trial; see beginTrial

	mu      sync.Mutex
	running member.Spec
	now     cluster.Cluster // own, as far as running does not say otherwise
	problem error           // why a revision that was kept is not run by
}

// OpenRevisions reads what was kept. What cannot be run by leaves the server with its
// own cluster file; status says so, and the cluster tells it the newest anew.
func OpenRevisions(own cluster.Cluster, path string) *Revisions {
	r := &Revisions{own: own, all: own.Spec, path: path, now: own}
	if own.Spec.Join.CA != "" { // it may name another pod network than the cluster has
		r.all.Network.PodNetwork = ""
	}
	kept, err := readSpec(path, own.Spec.ID)
	if err != nil || kept == nil {
		r.problem = err
		return r
	}
	now, spec, err := r.follow(kept.Text)
	if err != nil {
		r.problem = fmt.Errorf("spec revision %d in %s: %w", kept.Revision, path, err)
		return r
	}
	r.running, r.now, r.all = *kept, now, spec.Spec
	return r
}

// readSpec returns nil when no revision of this cluster was kept.
func readSpec(path, id string) (*member.Spec, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the stored spec: %w", err)
	}
	var kept keptSpec
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(&kept); err != nil {
		return nil, fmt.Errorf("reading the stored spec in %s: %w", path, err)
	}
	if kept.Version != keptSpecVersion {
		return nil, fmt.Errorf("the stored spec in %s has unsupported version %d (this agent supports %d)", path, kept.Version, keptSpecVersion)
	}
	if kept.ID != id {
		return nil, nil
	}
	return &kept.Spec, nil
}

// follow is the cluster file by which this server would run with a spec.
func (r *Revisions) follow(text string) (next, spec cluster.Cluster, err error) {
	spec, problems := cluster.ParseSpec("spec", []byte(text), cluster.Beside{})
	if err := cluster.Err(problems); err != nil {
		return next, spec, err
	}
	if spec.Spec.ID != r.own.Spec.ID {
		return next, spec, fmt.Errorf("the spec belongs to the cluster with spec.id %s, but this server has spec.id %s", spec.Spec.ID, r.own.Spec.ID)
	}
	next = change.Follow(r.own, spec)
	return next, spec, cluster.Err(cluster.CheckFormed("spec merged with "+layout.ClusterFile, next))
}

// Effective is the cluster file by which this server runs.
func (r *Revisions) Effective() cluster.Cluster {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now
}

// Running is what this agent began with.
func (r *Revisions) Running() (member.Spec, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.running, r.problem
}

// Check says why this server could not run by a spec.
func (r *Revisions) Check(text string) error {
	_, _, err := r.follow(text)
	return err
}

// Keep makes a revision durable and says whether it differs from what runs.
func (r *Revisions) Keep(spec member.Spec) (bool, error) {
	next, _, err := r.follow(spec.Text)
	if err != nil {
		return false, err
	}
	data, err := json.Marshal(keptSpec{Version: keptSpecVersion, ID: r.own.Spec.ID, Spec: spec})
	if err != nil {
		return false, fmt.Errorf("encoding the spec: %w", err)
	}
	if err := durable.WriteFile(r.path, append(data, '\n'), 0o600); err != nil {
		return false, err
	}
	r.dropReplacedTrial(spec.Revision)
	r.mu.Lock()
	defer r.mu.Unlock()
	differs := len(change.Between(r.now, next)) > 0
	r.running, r.now, r.problem = spec, next, nil
	return differs, nil
}
