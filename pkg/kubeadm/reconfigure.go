package kubeadm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/internal/yamltext"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/drift"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// Reconfigurer gives this server's control plane, kubelet and kube-proxy the configuration in the spec. It
// restarts one component at a time, and restores all of them if one fails its trial.
type Reconfigurer struct {
	*Upgrades
	// Halt returns when no container of that name is running.
	Halt func(ctx context.Context, name string, grace time.Duration) error
	// Pull downloads an image, unless this server has it.
	Pull func(ctx context.Context, image string) error

	verdict func(component string) error // replaces the trials in tests
}

// reconfigurationFile is the content of layout.Configuration (docs/formats.md). It is written before each
// change, so that the agent can resume or roll back after a power loss.
type reconfigurationFile struct {
	Version int `json:"version"`
	plan.Reconfiguration
	Settings string `json:"settings,omitempty"` // being applied, as YAML
	Applied  string `json:"applied,omitempty"`  // the last settings that passed their trial
	Upgrade  string `json:"upgrade,omitempty"`  // the version, in stage upgrading

	Images  []string  `json:"images,omitempty"`  // to pull first
	Pending []string  `json:"pending,omitempty"` // components to restart, in order
	Touched []string  `json:"touched,omitempty"` // components to restore in a rollback, last first
	Publish bool      `json:"publish,omitempty"` // kubeadm's ConfigMaps differ
	Desired documents `json:"desired,omitempty"`
	Former  documents `json:"former,omitempty"`
	// Replaced is the start time of the container that has Component's former configuration.
	Replaced time.Time `json:"replaced,omitzero"`
	// ProxyChanged is the former annotationChanged of kube-proxy's ConfigMap.
	ProxyChanged time.Time `json:"proxyChanged,omitzero"`
}

const reconfigurationFileVersion = 1

func (r *Reconfigurer) load() (*reconfigurationFile, error) {
	f := &reconfigurationFile{}
	data, err := r.loadState(layout.Configuration)
	if err == nil {
		err = json.Unmarshal(data, f)
	}
	if err == nil && f.Version != reconfigurationFileVersion {
		err = fmt.Errorf("unsupported version %d (this agent supports %d)", f.Version, reconfigurationFileVersion)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return f, fmt.Errorf("reading %s: %w; if this node is healthy, remove the file to reconfigure it from the spec", layout.Configuration, err)
	}
	return f, nil
}

func (r *Reconfigurer) save(f *reconfigurationFile) error {
	f.Version = reconfigurationFileVersion
	data, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return r.saveState(layout.Configuration, append(data, '\n'), f.Why != "")
}

// State returns the latest reconfiguration, or the zero value if there was none.
func (r *Reconfigurer) State() (plan.Reconfiguration, error) {
	f, err := r.load()
	return f.Reconfiguration, err
}

// Component names. Those of static pods are also the names of their containers and manifests.
const (
	componentEtcd      = "etcd"
	componentAPIServer = "kube-apiserver"
	componentKubelet   = "kubelet"
)

// filesOf returns a component's files in the order in which they are written.
func filesOf(component string) []string {
	switch component {
	case componentKubelet:
		return []string{kubeletConfig}
	case componentAPIServer:
		return append(apiServerFiles(), layout.APIServer)
	}
	return []string{layout.Manifests + "/" + component + ".yaml"}
}

// prepare compares this server with the spec.
func (r *Reconfigurer) prepare(ctx context.Context, n plan.Node) (*reconfigurationFile, error) {
	settings := r.Cluster.Spec.Kubernetes
	last, err := r.load()
	text, unencoded := yamltext.Marshal(settings.Components())
	if err = errors.Join(err, unencoded); err != nil {
		return nil, err
	}
	f := &reconfigurationFile{Settings: string(text), Applied: last.Applied}
	f.Revision, f.Stage = r.Cluster.ConfigurationRevision, plan.ReconfigureApplying
	if f.Former, err = r.current(ctx); err != nil {
		return nil, err
	}
	proxy, err := r.proxyPod(ctx, n)
	if err == nil && proxy != nil { // the pod entitles a worker to read the ConfigMap
		f.Former[kubeProxy], f.ProxyChanged, err = r.readShared(ctx, kubeProxy)
	}
	if err != nil {
		return nil, err
	}
	if f.Desired, err = r.render(ctx, n, settings, f.Former, ""); err != nil {
		return f, err
	}
	differs := func(name string) bool { return len(f.Former.changed(f.Desired, name)) > 0 }
	if err := r.checkSafe(settings, f.Former, f.Desired); err != nil {
		return f, err
	}
	for _, c := range []string{componentEtcd, componentAPIServer, "kube-controller-manager", "kube-scheduler", componentKubelet} {
		if slices.ContainsFunc(filesOf(c), differs) || c == componentAPIServer && r.auditPolicyUnread(ctx) {
			f.Pending = append(f.Pending, c)
		}
	}
	if differs(kubeProxy) || proxy != nil && proxy.Metadata.CreationTimestamp.Before(f.ProxyChanged) {
		f.Pending = append(f.Pending, kubeProxy)
	}
	f.Publish = differs(configurationMap) || differs(kubeletMap)
	return f, r.listImages(ctx, f)
}

// auditPolicyUnread reports whether the policy is newer than the API server. Agents of earlier releases
// replace the file without a restart.
func (r *Reconfigurer) auditPolicyUnread(ctx context.Context) bool {
	policy, err := os.Stat(r.path(config.APIServerFilePath(config.AuditPolicyFile)))
	if err != nil {
		return false
	}
	began, err := r.Containers.Began(ctx, componentAPIServer)
	return err == nil && !began.IsZero() && began.Before(policy.ModTime())
}

// listImages records the images that move to another repository.
func (r *Reconfigurer) listImages(ctx context.Context, f *reconfigurationFile) error {
	if !r.controlPlane() {
		return nil
	}
	for _, path := range manifests() {
		was, _ := config.Image(path, f.Former[path]) // render has parsed both
		if image, _ := config.Image(path, f.Desired[path]); image != was {
			f.Images = append(f.Images, image)
		}
	}
	moves, err := r.addonMoves(ctx, drift.Parse(f.Former[configurationMap])["imageRepository"], config.Repository(r.Cluster.Spec.Kubernetes))
	for _, m := range moves {
		f.Images = append(f.Images, m.image)
	}
	return err
}

// Plan returns what Start would do.
func (r *Reconfigurer) Plan(ctx context.Context, n plan.Node) (plan.Disruption, error) {
	f, err := r.prepare(ctx, n)
	if errors.As(err, new(invalidConfiguration)) {
		return plan.Disruption{Changes: true}, nil // Start reports it, in this server's turn
	}
	if err != nil {
		return plan.Disruption{}, err
	}
	etcd := slices.Contains(f.Pending, componentEtcd)
	return plan.Disruption{
		Changes: len(f.Pending) > 0 || f.Publish,
		Etcd:    etcd, APIServer: etcd || slices.Contains(f.Pending, componentAPIServer),
		Drain: slices.Contains(f.Pending, componentKubelet) && (reallocates(f.Former, f.Desired) || maxPods(f.Desired) < maxPods(f.Former)),
	}, nil
}

// allocationSettings decide which pods the kubelet admits, and which CPUs and memory they get. A kubelet
// that starts admits all running pods again.
var allocationSettings = regexp.MustCompile(`^((cpu|memory)ManagerPolicy|topologyManager|reserved|(kube|system)Reserved|podsPerCore|cgroup)`)

func reallocates(was, is documents) bool {
	return slices.ContainsFunc(was.changed(is, kubeletConfig), allocationSettings.MatchString)
}

func maxPods(d documents) int {
	if n, _ := strconv.Atoi(drift.Parse(d[kubeletConfig])["maxPods"]); n > 0 {
		return n
	}
	return 110 // the kubelet's default
}

// Start records the spec's configuration and what a rollback needs. Continue does the work.
func (r *Reconfigurer) Start(ctx context.Context, n plan.Node) error {
	f, err := r.prepare(ctx, n)
	if errors.As(err, new(invalidConfiguration)) {
		f.Stage, f.Why = plan.ReconfigureRollingBack, err.Error()
	} else if err != nil {
		return err
	}
	return r.save(f)
}

// Skip records the spec's configuration as applied, if Plan has found no changes.
func (r *Reconfigurer) Skip(ctx context.Context, n plan.Node) error {
	text, err := yamltext.Marshal(r.Cluster.Spec.Kubernetes.Components())
	if err != nil {
		return err
	}
	return r.complete(ctx, n, &reconfigurationFile{Reconfiguration: plan.Reconfiguration{Revision: r.Cluster.ConfigurationRevision}, Settings: string(text)})
}

// Continue runs the next step of an active reconfiguration. Call it again after an error.
func (r *Reconfigurer) Continue(ctx context.Context, n plan.Node) error {
	f, err := r.load()
	switch {
	case err != nil || !f.Active():
		return err
	case f.Stage == plan.ReconfigureRollingBack:
		return r.rollBack(ctx, n, f)
	case r.reverted(f):
		err = fatal{errors.New("the agent restarted during a rollback that it could not record; check the free space in " + layout.State)}
	case len(f.Images) > 0:
		err = r.pullImage(ctx, f.Images[0])
		f.Images = f.Images[1:]
	case len(f.Pending) == 0:
		return r.complete(ctx, n, f)
	case f.Component != f.Pending[0]:
		f.Component, f.Replaced = f.Pending[0], time.Time{}
	default:
		if err = r.tryComponent(ctx, n, f); err == nil {
			f.Pending, f.Component = f.Pending[1:], ""
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.As(err, new(fatal)) {
		f.Stage, f.Why = plan.ReconfigureRollingBack, strings.Join(strings.Fields(err.Error()), " ")
	} else if err != nil {
		return err
	}
	return r.save(f)
}

// reverted reports whether a component that has passed its trial has its former files again.
func (r *Reconfigurer) reverted(f *reconfigurationFile) bool {
	former := func(path string) bool { return !r.hasFile(path, f.Desired[path]) && r.hasFile(path, f.Former[path]) }
	return slices.ContainsFunc(f.Touched, func(c string) bool { return c != f.Component && slices.ContainsFunc(filesOf(c), former) })
}

func (r *Reconfigurer) pullImage(ctx context.Context, image string) error {
	ctx, cancel := context.WithTimeout(ctx, maxPlaneTimeout)
	defer cancel()
	if err := r.Pull(ctx, image); err != nil {
		return fatal{fmt.Errorf("cannot pull %s: %w", image, err)}
	}
	return nil
}

func (r *Reconfigurer) complete(ctx context.Context, n plan.Node, f *reconfigurationFile) error {
	// muster's kubelet patch depends on kubelet.resolvConf, and plain kubeadm reads it.
	if err := errors.Join(r.layFiles(n, nil), r.publish(ctx, n, f)); err != nil {
		return err
	}
	return r.save(&reconfigurationFile{Reconfiguration: plan.Reconfiguration{Revision: f.Revision, Stage: plan.ReconfigureDone}, Applied: f.Settings})
}

func (r *Reconfigurer) rollBack(ctx context.Context, n plan.Node, f *reconfigurationFile) error {
	if len(f.Touched) == 0 {
		f.Stage = plan.ReconfigureRolledBack
		return r.save(&reconfigurationFile{Reconfiguration: f.Reconfiguration, Applied: f.Applied})
	}
	if err := r.restoreComponent(ctx, n, f, f.Touched[0]); err != nil {
		return fmt.Errorf("restoring the previous configuration of %s: %w", f.Touched[0], err)
	}
	f.Touched = f.Touched[1:]
	return r.save(f)
}

// touch records that the current component is about to change.
func (r *Reconfigurer) touch(f *reconfigurationFile) error {
	if !slices.Contains(f.Touched, f.Component) {
		f.Touched = slices.Insert(f.Touched, 0, f.Component)
	}
	return r.save(f)
}

// upToDate returns a recorded file with the flags that a key rotation or an etcd restore has set since.
func (r *Reconfigurer) upToDate(path string, data []byte) []byte {
	switch path {
	case layout.APIServer:
		return r.keepingEncryption(data)
	case etcdManifest:
		current, _ := os.ReadFile(r.path(path)) // without it, the recorded flags are the latest
		if merged, err := config.KeepIdentity(data, current); err == nil {
			return merged
		}
	}
	return data
}

// hasFile reports whether a file already has the given settings.
func (r *Reconfigurer) hasFile(path string, data []byte) bool {
	current, _ := os.ReadFile(r.path(path)) // a missing file has no settings
	return len(drift.Parse(current).Changed(drift.Parse(r.upToDate(path, data)))) == 0
}

// writeFile replaces a file, or removes it if data is nil. The kubelet's file is replaced when it starts.
func (r *Reconfigurer) writeFile(path string, data []byte) error {
	switch {
	case path == kubeletConfig:
		path = filepath.Join(layout.KubeletStaged, filepath.Base(path))
	case data == nil:
		return os.RemoveAll(r.path(path))
	case r.hasFile(path, data):
		return nil
	}
	return errors.Join(os.MkdirAll(filepath.Dir(r.path(path)), 0o700), r.put(path, r.upToDate(path, data), 0o600))
}
