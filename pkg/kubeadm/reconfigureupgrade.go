package kubeadm

import (
	"context"
	"os"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// JoinUpgrade makes the pending configuration part of an upgrade to the given version, because neither
// may work without the other. kubeadm reads it from the ConfigMaps, and rolls both back together.
//
// An upgrade cannot roll back etcd or kube-proxy, and has a weaker trial for the kubelet. These three get
// only what the new version may require, and the reconfiguration after the upgrade does the rest.
func (r *Reconfigurer) JoinUpgrade(ctx context.Context, n plan.Node, version string) error {
	f, err := r.load()
	if err != nil {
		return err
	}
	if f.Stage != plan.ReconfigureUpgrading || f.Upgrade != version {
		f = &reconfigurationFile{Applied: f.Applied, Upgrade: version}
	}
	f.Reconfiguration = plan.Reconfiguration{Revision: r.Cluster.ConfigurationRevision, Stage: plan.ReconfigureUpgrading}
	current, desired, err := r.renderUpgrade(ctx, n, version)
	if err != nil {
		return err
	}
	if f.Former == nil {
		f.Former = documents{}
	}
	for name := range desired {
		if _, saved := f.Former[name]; !saved {
			f.Former[name] = current[name]
		}
	}
	if err := r.save(f); err != nil {
		return err
	}
	return r.writeAll(ctx, desired, r.Now())
}

// CheckUpgrade returns the error with which JoinUpgrade would fail, before the upgrade takes a turn.
func (r *Reconfigurer) CheckUpgrade(ctx context.Context, n plan.Node, version string) error {
	_, _, err := r.renderUpgrade(ctx, n, version)
	return err
}

// renderUpgrade returns the documents that must change before kubeadm upgrade runs.
func (r *Reconfigurer) renderUpgrade(ctx context.Context, n plan.Node, version string) (current, changes documents, err error) {
	if current, err = r.current(ctx); err != nil || !r.controlPlane() {
		return nil, nil, err
	}
	settings := r.Cluster.Spec.Kubernetes
	desired, err := r.render(ctx, n, settings, current, version)
	if err == nil {
		err = r.checkSafe(settings, current, desired)
	}
	if err == nil {
		desired[configurationMap], err = config.Apply(desired[configurationMap], config.KeepEtcdArgs(current[configurationMap], version))
	}
	for _, name := range []string{kubeletMap, kubeProxy} {
		if err == nil && current[name] != nil { // kube-proxy runs the old version until the last control plane's turn
			desired[name], err = config.Apply(current[name], config.SetFeatureGates(desired[name], name == kubeProxy))
		}
	}
	changes = documents{}
	for _, name := range append(apiServerFiles(), configurationMap, kubeletMap, kubeProxy) {
		if desired[name] != nil && len(current.changed(desired, name)) > 0 {
			changes[name] = desired[name]
		}
	}
	return current, changes, err
}

// LeaveUpgrade undoes JoinUpgrade when the upgrade is rolled back. A control plane that keeps the new
// version also keeps its new configuration.
func (r *Reconfigurer) LeaveUpgrade(ctx context.Context) error {
	f, err := r.load()
	if err != nil || f.Stage != plan.ReconfigureUpgrading || len(f.Former) == 0 {
		return err
	}
	if r.apiServerVersion() == f.Upgrade {
		for _, name := range append(apiServerFiles(), configurationMap, kubeProxy) {
			delete(f.Former, name)
		}
	}
	if err := r.writeAll(ctx, f.Former, time.Time{}); err != nil {
		return err
	}
	f.Former = nil
	return r.save(f)
}

// writeAll writes files before ConfigMaps, because the API server may need them to start.
func (r *Reconfigurer) writeAll(ctx context.Context, d documents, changed time.Time) error {
	for _, path := range apiServerFiles() {
		if data, listed := d[path]; listed {
			if err := r.writeFile(path, data); err != nil {
				return err
			}
		}
	}
	for name := range configMapKeys {
		if d[name] != nil {
			if err := r.writeShared(ctx, name, d[name], changed); err != nil {
				return err
			}
		}
	}
	return nil
}

// dropStaleCheckpoints lets the kubelet start if an upgrade has changed its allocation settings. That
// happens on a worker that missed both an upgrade and a reconfiguration.
func (u *Upgrades) dropStaleCheckpoints(f *upgradeFile) error {
	current, _ := os.ReadFile(u.path(kubeletConfig)) // the kubelet reports a missing file
	if !reallocates(f.Former, documents{kubeletConfig: current}) {
		return nil
	}
	return u.put(layout.KubeletReallocate, nil, 0o600)
}
