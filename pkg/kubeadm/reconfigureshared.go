package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/drift"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/plan"
)

const (
	// publishedMap records the revision in kubeadm's ConfigMaps. A restore rewinds it with them.
	publishedMap = "muster-configuration"
	// annotationChanged is when a ConfigMap got its content. Older pods have not read that content.
	annotationChanged = "muster.dev/changed"
)

// readShared returns the document in one of kubeadm's ConfigMaps, or nil if the ConfigMap is missing.
func (r *Reconfigurer) readShared(ctx context.Context, name string) (document []byte, changed time.Time, err error) {
	api, _, err := r.own()
	if err != nil {
		return nil, changed, err
	}
	var m struct {
		Metadata objectMeta
		Data     map[string]string
	}
	if err := api.Call(ctx, http.MethodGet, mirrorPath.Object(name), nil, &m); kubeapi.HasCode(err, http.StatusNotFound) {
		return nil, changed, nil
	} else if err != nil {
		return nil, changed, fmt.Errorf("reading ConfigMap kube-system/%s: %w", name, err)
	}
	changed, _ = time.Parse(time.RFC3339, m.Metadata.Annotations[annotationChanged]) // zero if muster never changed it
	return []byte(m.Data[configMapKeys[name]]), changed, nil
}

// writeShared replaces the document in one of kubeadm's ConfigMaps, unless its settings are the same.
func (r *Reconfigurer) writeShared(ctx context.Context, name string, document []byte, changed time.Time) error {
	current, _, err := r.readShared(ctx, name)
	if err != nil || current == nil || len(drift.Parse(current).Changed(drift.Parse(document))) == 0 {
		return err
	}
	api, err := r.admin()
	if err != nil {
		return err
	}
	if err := api.send(ctx, http.MethodPatch, mirrorPath.Object(name), map[string]any{
		"metadata": map[string]any{"annotations": map[string]string{annotationChanged: changed.UTC().Format(time.RFC3339)}},
		"data":     map[string]string{configMapKeys[name]: string(document)},
	}); err != nil {
		return fmt.Errorf("writing ConfigMap kube-system/%s: %w", name, err)
	}
	return nil
}

// Published returns the revision whose configuration is in kubeadm's ConfigMaps.
func (r *Reconfigurer) Published(ctx context.Context) (int, error) {
	data, _, err := r.ConfigMap(ctx, publishedMap)
	revision, _ := strconv.Atoi(data["revision"]) // 0 if it is missing
	return revision, err
}

// publish gives settings that have passed their trial to kubeadm, for joins and upgrades. It renders them
// again, because certificate names or encryption flags may have been added during the trial.
func (r *Reconfigurer) publish(ctx context.Context, n plan.Node, f *reconfigurationFile) error {
	if !r.controlPlane() {
		return nil
	}
	published, err := r.Published(ctx)
	if err != nil {
		return err
	}
	if f.Publish || published < f.Revision { // a restore during the trial can have rewound the ConfigMaps
		var settings cluster.Kubernetes
		current, err := r.current(ctx)
		if err = errors.Join(err, yaml.Unmarshal([]byte(f.Settings), &settings)); err != nil {
			return err
		}
		desired, err := r.render(ctx, n, settings, current, "")
		if err != nil {
			return err
		}
		if err := r.publishShared(ctx, settings, current, desired); err != nil {
			return err
		}
	}
	return r.markPublished(ctx, f.Revision)
}

func (r *Reconfigurer) publishShared(ctx context.Context, settings cluster.Kubernetes, current, desired documents) error {
	if err := r.moveAddons(ctx, drift.Parse(current[configurationMap])["imageRepository"], config.Repository(settings)); err != nil {
		return err
	}
	for _, name := range []string{kubeletMap, configurationMap} {
		if err := r.writeShared(ctx, name, desired[name], r.Now()); err != nil {
			return err
		}
	}
	return nil
}

func (r *Reconfigurer) markPublished(ctx context.Context, revision int) error {
	// In a conflict another control plane has written it. If its revision was older, this one tries again.
	_, version, err := r.ConfigMap(ctx, publishedMap)
	if err == nil {
		_, err = r.WriteConfigMap(ctx, publishedMap, map[string]string{"revision": strconv.Itoa(revision)}, version)
	}
	return err
}

// inheritConfiguration records that a new control plane has the revision in kubeadm's ConfigMaps.
// Otherwise it would reconfigure itself, and overwrite manual changes that no dry run has shown.
func (k *Kubeadm) inheritConfiguration(ctx context.Context) error {
	r := Reconfigurer{Upgrades: &Upgrades{Kubeadm: k}}
	if k.Cluster.ConfigurationRevision == 0 || !r.controlPlane() {
		return nil
	}
	revision, err := r.Published(ctx)
	if err != nil {
		return err
	}
	return r.save(&reconfigurationFile{Reconfiguration: plan.Reconfiguration{Revision: revision, Stage: plan.ReconfigureDone}})
}

// addonImage returns kubeadm's name for an add-on's image, without a tag.
func addonImage(repository, name string) string {
	if name == "coredns" && repository == config.Repository(cluster.Kubernetes{}) {
		repository += "/coredns"
	}
	return repository + "/" + name
}

// moveAddons points kube-proxy and CoreDNS at another repository. Kubernetes replaces their pods one at a
// time, as it does after an upgrade.
func (r *Reconfigurer) moveAddons(ctx context.Context, from, to string) error {
	api, err := r.admin()
	if err != nil {
		return err
	}
	moves, err := r.addonMoves(ctx, from, to)
	for _, m := range moves {
		err = errors.Join(err, api.send(ctx, http.MethodPatch, m.at, m.patch))
	}
	return err
}

type addonMove struct {
	at    kubeapi.Path
	image string
	patch any
}

// addonMoves skips add-ons that are missing, or whose image the operator has replaced.
func (r *Reconfigurer) addonMoves(ctx context.Context, from, to string) (moves []addonMove, err error) {
	api, err := r.admin()
	if err != nil || from == to {
		return nil, err
	}
	for name, kind := range map[string]string{kubeProxy: "daemonsets", "coredns": "deployments"} {
		var o struct {
			Metadata objectMeta `json:"metadata"`
			Spec     struct {
				Template struct {
					Spec struct {
						Containers []map[string]any `json:"containers"`
					} `json:"spec"`
				} `json:"template"`
			} `json:"spec"`
		}
		at := kubeapi.At("/apis/apps/v1/namespaces/kube-system").Object(kind).Object(name)
		if err := api.Call(ctx, http.MethodGet, at, nil, &o); err != nil && !kubeapi.HasCode(err, http.StatusNotFound) {
			return nil, fmt.Errorf("reading the image of %s: %w", name, err)
		}
		for _, c := range o.Spec.Template.Spec.Containers {
			if image, _ := c["image"].(string); image == config.WithVersionOf(addonImage(from, name), image) {
				image = config.WithVersionOf(addonImage(to, name), image)
				c["image"], moves = image, append(moves, addonMove{at, image, o})
			}
		}
	}
	return moves, nil
}
