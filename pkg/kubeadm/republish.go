package kubeadm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/plan"
)

// Republish gives kubeadm's ConfigMaps the configuration that this control plane runs, if a restore has
// rewound them. Joining servers read them. It restarts no control plane component, and needs no turn.
func (r *Reconfigurer) Republish(ctx context.Context, n plan.Node) error {
	last, err := r.load()
	if err != nil || !r.controlPlane() || last.Revision == 0 {
		return err
	}
	published, err := r.Published(ctx)
	if err != nil || published >= last.Revision {
		return err
	}
	settings, known, err := r.runningSettings(last)
	if err != nil || !known {
		return err
	}
	current, err := r.current(ctx)
	if err != nil || current[configurationMap] == nil { // a deleted ConfigMap must not block a restore
		return err
	}
	desired, err := r.render(ctx, n, settings, current, "")
	if errors.As(err, new(invalidConfiguration)) { // no retry can help, and apply needs the restore to finish
		return nil
	} else if err != nil {
		return err
	}
	if last.Stage == plan.ReconfigureUpgrading { // the other settings have had no trial yet
		text, err := config.Apply(desired[configurationMap], config.KeepEtcdArgs(current[configurationMap], last.Upgrade))
		return cmp.Or(err, r.writeAll(ctx, documents{configurationMap: text}, r.Now()))
	}
	if desired[kubeProxy] != nil && len(current.changed(desired, kubeProxy)) > 0 {
		if err := r.writeShared(ctx, kubeProxy, desired[kubeProxy], r.Now()); err != nil {
			return err
		}
	}
	if err := errors.Join(r.restartStaleProxies(ctx), r.publishShared(ctx, settings, current, desired)); err != nil || last.Stage != plan.ReconfigureDone {
		return err
	}
	return r.markPublished(ctx, last.Revision)
}

// runningSettings returns the settings that this control plane's components have, if it knows them.
func (r *Reconfigurer) runningSettings(last *reconfigurationFile) (settings cluster.Kubernetes, known bool, err error) {
	ofSpec := last.Revision == r.Cluster.ConfigurationRevision
	switch {
	case last.Stage == plan.ReconfigureUpgrading:
		return r.Cluster.Spec.Kubernetes, ofSpec && r.apiServerVersion() == last.Upgrade, nil
	case last.Applied == "": // it joined with that revision, or has never been reconfigured
		return r.Cluster.Spec.Kubernetes, ofSpec && last.Stage == plan.ReconfigureDone, nil
	}
	err = yaml.Unmarshal([]byte(last.Applied), &settings)
	return settings, true, err
}

// restartStaleProxies replaces the kube-proxy pods, which have started with the rewound ConfigMap, as kubectl
// rollout restart does. The annotation is the time of the ConfigMap's change, so a repetition restarts nothing.
func (r *Reconfigurer) restartStaleProxies(ctx context.Context) error {
	_, changed, err := r.readShared(ctx, kubeProxy)
	if err != nil || changed.IsZero() {
		return err
	}
	api, err := r.admin()
	if err != nil {
		return err
	}
	patch := fmt.Appendf(nil, `{"spec":{"template":{"metadata":{"annotations":{%q:%q}}}}}`, annotationChanged, changed.UTC().Format(time.RFC3339))
	err = api.Call(ctx, http.MethodPatch, kubeapi.At("/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy"), patch, nil)
	if kubeapi.HasCode(err, http.StatusNotFound) {
		return nil
	}
	return err
}
