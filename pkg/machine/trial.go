package machine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/internal/hostos"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// keptTrial is the content of layout.Trial (docs/formats.md).
type keptTrial struct {
	Version int    `json:"version"`
	ID      string `json:"id"`
	plan.Trial
}

const keptTrialVersion = 1

func (r *Revisions) trialPath() string {
	return filepath.Join(filepath.Dir(r.path), filepath.Base(layout.Trial))
}

// Merge returns the cluster file that this server would use with a spec.
func (r *Revisions) Merge(text string) (cluster.Cluster, error) {
	next, _, err := r.follow(text)
	return next, err
}

// LastTrial returns the latest trial for this cluster, or the zero value.
func (r *Revisions) LastTrial() (plan.Trial, error) {
	var kept keptTrial
	data, err := os.ReadFile(r.trialPath())
	if err == nil {
		err = json.Unmarshal(data, &kept)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && kept.ID != r.own.Spec.ID:
		return plan.Trial{}, nil
	case err == nil && kept.Version != keptTrialVersion:
		err = fmt.Errorf("unsupported version %d (this agent supports %d)", kept.Version, keptTrialVersion)
	}
	if err != nil {
		return plan.Trial{}, fmt.Errorf("reading %s: %w", r.trialPath(), err)
	}
	return kept.Trial, nil
}

// SaveTrial replaces the record of the latest trial.
func (r *Revisions) SaveTrial(t plan.Trial) error {
	data, err := json.Marshal(keptTrial{keptTrialVersion, r.own.Spec.ID, t})
	if err != nil {
		return err
	}
	return durable.WriteFile(r.trialPath(), append(data, '\n'), 0o600)
}

// Trying reports whether this run of the agent uses the host settings of the latest trial.
func (r *Revisions) Trying() bool { return r.trying }

// beginTrial switches to the host settings of an armed trial. It disarms the trial first, so that any
// later start has the previous settings. Only the agent calls it: the units that run at boot must not
// see settings that have not passed.
func (r *Revisions) beginTrial() error {
	t, err := r.LastTrial()
	if err != nil || !t.Armed || t.Spec.Revision <= r.running.Revision {
		return err
	}
	t.Armed = false
	next, err := r.Merge(t.Spec.Text)
	if err = errors.Join(err, r.SaveTrial(t)); err != nil {
		return err
	}
	r.now, r.trying = change.WithHostSettings(r.now, next), true
	return nil
}

// dropReplacedTrial removes a failed revision, whose text may contain passwords, once a newer one is stored.
func (r *Revisions) dropReplacedTrial(stored uint64) {
	if t, _ := r.LastTrial(); t.Spec.Text != "" && t.Spec.Revision < stored {
		_ = os.Remove(r.trialPath()) // a leftover has no effect
	}
}

func sameMetadata(a, b cluster.Spec) bool {
	return a.Platform == b.Platform && reflect.DeepEqual(a.MetadataSource, b.MetadataSource) && reflect.DeepEqual(a.Static, b.Static)
}

// hostTester tests the host for a dry run or a trial.
type hostTester struct{ *host.Host }

// CheckSettings checks only settings that change, so that it never refuses a repair.
func (t hostTester) CheckSettings(ctx context.Context, next cluster.Spec, controlPlane bool) error {
	name := next.Network.Link.Interface
	if elasticIPs, services := plan.HoldsOnLink(next, controlPlane); (elasticIPs || services) && name != "" && name != t.Cluster.Spec.Network.Link.Interface {
		if all, err := net.Interfaces(); err == nil { // otherwise the trial decides
			if err := hasInterface(all, name); err != nil {
				return err
			}
		}
	}
	if reflect.DeepEqual(next.Containerd, t.Cluster.Spec.Containerd) {
		return nil
	}
	return t.CheckContainerd(ctx, next.Containerd.Extra)
}

func hasInterface(all []net.Interface, name string) error {
	var candidates []string
	for _, i := range all {
		if i.Name == name {
			return nil
		}
		if addresses, _ := i.Addrs(); slices.ContainsFunc(addresses, func(a net.Addr) bool {
			p, err := netip.ParsePrefix(a.String())
			return err == nil && p.Addr().IsGlobalUnicast()
		}) && i.Flags&net.FlagLoopback == 0 && !hostos.IsPodInterface(i.Name) {
			candidates = append(candidates, i.Name)
		}
	}
	return fmt.Errorf("spec.network.link.interface is %q, but this server has no such interface, so it could hold no address; name one of %s, or remove the key to select the interface by subnet", name, strings.Join(candidates, ", "))
}

func (hostTester) StartPod(ctx context.Context) error {
	trial := newPodTrial()
	if err := trial.Check(ctx); err != nil {
		return err
	}
	return trial.Run(ctx)
}
