package systempods

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

var (
	dnsSlicesPath     = kubeapi.At("/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices?labelSelector=kubernetes.io%2Fservice-name%3Dkube-dns")
	dnsServicePath    = kubeapi.At("/api/v1/namespaces/kube-system/services/kube-dns")
	dnsDeploymentPath = kubeapi.At("/apis/apps/v1/namespaces/kube-system/deployments/coredns")
	dnsPodsPath       = kubeapi.At("/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns")
)

type endpointSlice struct{ Endpoints []endpoint }

type endpoint struct{ Conditions struct{ Ready *bool } }

// ready reports whether the slice has a ready endpoint. An absent condition means ready.
func (s endpointSlice) ready() bool {
	return slices.ContainsFunc(s.Endpoints, func(e endpoint) bool { return e.Conditions.Ready == nil || *e.Conditions.Ready })
}

// dnsObjects are read only while the cluster DNS has no ready endpoint. A nil object does not exist.
type dnsObjects struct {
	Service *struct {
		Spec struct{ Selector map[string]string }
	}
	Deployment *struct {
		Spec struct {
			Replicas int
			Template struct {
				Metadata struct{ Labels map[string]string }
			}
		}
		Status struct{ Conditions []condition }
	}
	Pods []pod
}

func readDNS(ctx context.Context, api *kubeapi.API) (o dnsObjects, err error) {
	for path, into := range map[kubeapi.Path]any{dnsServicePath: &o.Service, dnsDeploymentPath: &o.Deployment} {
		if err := api.Call(ctx, http.MethodGet, path, nil, into); err != nil && !kubeapi.HasCode(err, http.StatusNotFound) {
			return o, err
		}
	}
	o.Pods, err = kubeapi.List[pod](ctx, api, dnsPodsPath)
	return o, err
}

// symptom explains why the cluster DNS has no ready endpoint. It finds nothing if the pods are on
// nodes and not ready: those nodes report the cause, or have failed themselves.
func (o dnsObjects) symptom() (s symptom, found bool) {
	const kubectl = "Run kubectl -n kube-system "
	report := func(key, text, remedy string) (symptom, bool) {
		return symptom{code: codeDNS, component: string(codeDNS), key: key, patience: briefly / 2, text: text, remedy: "Pods cannot resolve names. " + remedy + "."}, true
	}
	const recreate = "To recreate it, " + recreateAddon + coreDNS
	switch {
	case o.Service == nil:
		return report("service", "Service kube-system/kube-dns does not exist", recreate)
	case o.Deployment == nil:
		return report("deployment", "the cluster DNS has no pods: Deployment kube-system/coredns does not exist", recreate)
	case o.Deployment.Spec.Replicas == 0:
		return report("replicas", "the cluster DNS has no pods: Deployment kube-system/coredns is scaled to 0", kubectl+"scale deployment coredns --replicas=2")
	}
	selects := len(o.Service.Spec.Selector) > 0
	for key, value := range o.Service.Spec.Selector {
		selects = selects && o.Deployment.Spec.Template.Metadata.Labels[key] == value
	}
	if !selects {
		return report("selector", "Service kube-system/kube-dns has no endpoints: its selector does not match the CoreDNS pods",
			kubectl+"edit service kube-dns, and set the selector to k8s-app: kube-dns")
	}
	pods := slices.DeleteFunc(slices.Clone(o.Pods), pod.ended)
	if c, fails := find(o.Deployment.Status.Conditions, "ReplicaFailure", "True"); fails && len(pods) == 0 {
		return report("create", fmt.Sprintf("the CoreDNS pods cannot be created (%s)", quote(c.Message)), kubectl+"describe replicaset -l k8s-app=kube-dns")
	}
	for _, p := range pods {
		if c, _ := find(p.Status.Conditions, "PodScheduled", "False"); c.Reason == "Unschedulable" {
			return report("schedule", fmt.Sprintf("CoreDNS pod kube-system/%s cannot be scheduled (%s)", p.Metadata.Name, quote(c.Message)), kubectl+"describe pod "+p.Metadata.Name)
		}
	}
	return symptom{}, false
}
