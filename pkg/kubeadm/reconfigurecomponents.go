package kubeadm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// tryComponent restarts the current component with its new configuration. The error is fatal if the
// component fails its trial.
func (r *Reconfigurer) tryComponent(ctx context.Context, n plan.Node, f *reconfigurationFile) error {
	switch f.Component {
	case componentKubelet:
		if err := r.touch(f); err != nil {
			return err
		}
		return r.restartKubelet(ctx, n, f.Desired[kubeletConfig], reallocates(f.Former, f.Desired))
	case kubeProxy:
		if err := r.touch(f); err != nil {
			return err
		}
		return r.restartProxy(ctx, n, f.Desired[kubeProxy], r.Now())
	}
	files := filesOf(f.Component)
	if !slices.Contains(f.Touched, f.Component) || slices.ContainsFunc(files, func(path string) bool { return !r.hasFile(path, f.Desired[path]) }) {
		if err := r.replacePod(ctx, f, files); err != nil {
			return err
		}
	}
	if f.Component == componentAPIServer {
		if err := r.endReplacedAPIServer(ctx, f.Replaced); err != nil {
			return err
		}
	}
	return r.podTrial(ctx, n, f.Component, f.Replaced)
}

// endReplacedAPIServer stops an API server that is still running after its grace period. Either it is
// waiting for watches, which would prolong the outage by 20 s, or only its audit policy has changed, which
// the kubelet does not notice.
func (r *Reconfigurer) endReplacedAPIServer(ctx context.Context, replaced time.Time) error {
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for deadline := time.Now().Add(apiServerGrace); ; <-look.C {
		began, err := r.Containers.Began(ctx, componentAPIServer)
		if err != nil || !began.Equal(replaced) {
			return err
		}
		if time.Now().After(deadline) {
			return shutDownAPIServer(ctx, r.Containers)
		}
	}
}

func (r *Reconfigurer) replacePod(ctx context.Context, f *reconfigurationFile, files []string) (err error) {
	if err := r.planeStands(ctx); err != nil {
		return err
	}
	if f.Replaced, err = r.Containers.Began(ctx, f.Component); err != nil {
		return err
	}
	if err := r.touch(f); err != nil {
		return err
	}
	// The API server uses only the local etcd member, so its clients must move to the others first.
	if f.Component == componentEtcd {
		if err := shutDownAPIServer(ctx, r.Containers); err != nil {
			return fmt.Errorf("shutting down the API server: %w", err)
		}
	}
	return r.writeFiles(files, f.Desired)
}

// writeFiles removes files last, so that after a power loss the manifest refers to no missing file.
func (r *Reconfigurer) writeFiles(files []string, d documents) error {
	for _, removed := range []bool{false, true} {
		for _, path := range files {
			if (d[path] == nil) != removed {
				continue
			}
			if err := r.writeFile(path, d[path]); err != nil {
				return err
			}
		}
	}
	return nil
}

// restoreComponent returns a component to its former configuration. If it still fails, the cause is
// elsewhere, possibly in a component that is restored next, so the rollback continues.
func (r *Reconfigurer) restoreComponent(ctx context.Context, n plan.Node, f *reconfigurationFile, component string) (err error) {
	switch component {
	case componentKubelet:
		err = r.restartKubelet(ctx, n, f.Former[kubeletConfig], reallocates(f.Former, f.Desired))
	case kubeProxy:
		if len(f.Former.changed(f.Desired, kubeProxy)) == 0 || !r.controlPlane() {
			f.Why += "; kube-proxy keeps the new configuration, which all nodes share"
			return nil
		}
		err = r.restartProxy(ctx, n, f.Former[kubeProxy], f.ProxyChanged)
	default:
		err = r.restorePod(ctx, n, f, component)
	}
	if errors.As(err, new(fatal)) {
		return ctx.Err()
	}
	return err
}

// restorePod replaces the pod while the kubelet is stopped. A kubelet that has not reached an API server
// since it started, as after a power loss, never terminates the pod of a replaced manifest.
func (r *Reconfigurer) restorePod(ctx context.Context, n plan.Node, f *reconfigurationFile, component string) error {
	if component == componentEtcd { // a member that works may be needed for the quorum
		_, members := r.looks()
		all, _ := members(ctx) // none if the local member does not work
		serves := func(m plan.EtcdMember) bool { return m.Address == n.Private && m.Healthy }
		if err := plan.AllVote(all); err != nil && slices.ContainsFunc(all, serves) {
			return err
		}
	}
	if err := r.Units.Stop(ctx, layout.UnitKubelet); err != nil {
		return err
	}
	err := errors.Join(r.writeFiles(filesOf(component), f.Former), r.Halt(ctx, component, apiServerGrace))
	if err = errors.Join(err, r.Units.Start(ctx, layout.UnitKubelet)); err != nil {
		return err
	}
	return r.podTrial(ctx, n, component, time.Time{})
}

// restartKubelet installs a configuration. With reallocate, the CPU and memory managers lose their
// checkpoints, without which the kubelet would refuse to start.
func (r *Reconfigurer) restartKubelet(ctx context.Context, n plan.Node, configuration []byte, reallocate bool) error {
	if reallocate {
		if err := r.put(layout.KubeletReallocate, nil, 0o600); err != nil {
			return err
		}
	}
	if err := r.writeFile(kubeletConfig, configuration); err != nil {
		return err
	}
	restarted := r.Now()
	if err := r.Units.Restart(ctx, layout.UnitKubelet); err != nil {
		return fatal{fmt.Errorf("kubelet failed to start: %w", err)}
	}
	return r.kubeletTrial(ctx, n, configuration, restarted)
}

var systemPodsPath = kubeapi.At("/api/v1/namespaces/kube-system/pods")

// proxyPod returns this node's newest kube-proxy pod, or nil if kubeadm's kube-proxy does not run here.
func (r *Reconfigurer) proxyPod(ctx context.Context, n plan.Node) (*componentPod, error) {
	api, _, err := r.own()
	if err != nil || r.Cluster.Spec.Kubernetes.KubeProxyMode() == "" {
		return nil, err
	}
	pods, err := kubeapi.List[*componentPod](ctx, api.API, kubeapi.At("/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-proxy").Where("spec.nodeName", n.Name))
	if err != nil {
		return nil, fmt.Errorf("listing the kube-proxy pods of this node: %w", err)
	}
	if len(pods) == 0 {
		return nil, nil
	}
	return slices.MaxFunc(pods, func(a, b *componentPod) int {
		return a.Metadata.CreationTimestamp.Compare(b.Metadata.CreationTimestamp)
	}), nil
}

// restartProxy replaces this node's kube-proxy pod. The first control plane changes the ConfigMap, which
// the pods on other nodes read only when they start.
func (r *Reconfigurer) restartProxy(ctx context.Context, n plan.Node, configuration []byte, changed time.Time) error {
	api, worker, err := r.own()
	if err == nil && !worker {
		err = r.writeShared(ctx, kubeProxy, configuration, changed)
	}
	old, unread := r.proxyPod(ctx, n)
	if err = cmp.Or(err, unread); err != nil {
		return err
	}
	if old == nil { // deleted before the agent restarted
		return r.proxyTrial(ctx, n, "")
	}
	if err := api.Call(ctx, http.MethodDelete, systemPodsPath.Object(old.Metadata.Name), nil, nil); err != nil && !kubeapi.HasCode(err, http.StatusNotFound) {
		return fmt.Errorf("deleting pod kube-system/%s: %w", old.Metadata.Name, err)
	}
	return r.proxyTrial(ctx, n, old.Metadata.Name)
}
