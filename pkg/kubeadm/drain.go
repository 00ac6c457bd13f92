package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/plan"
)

// Cordon keeps new pods from a node.
func (k *Kubeadm) Cordon(ctx context.Context, node string) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	return api.cordon(ctx, node)
}

// Pods lists the pods on a node, in the order of the API server.
func (k *Kubeadm) Pods(ctx context.Context, node string) ([]plan.Pod, error) {
	api, err := k.admin()
	if err != nil {
		return nil, err
	}
	return api.pods(ctx, node)
}

// Evict asks a pod to end, as its disruption budget allows; one that is gone is none.
func (k *Kubeadm) Evict(ctx context.Context, p plan.Pod) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	return api.evict(ctx, p)
}

func (a *API) cordon(ctx context.Context, node string) error {
	// Without upkeep's annotation, the end of an upkeep turn does not undo this cordon.
	patch := `{"metadata":{"annotations":{"` + annotationCordoned + `":null}},"spec":{"unschedulable":true}}`
	err := a.Call(ctx, http.MethodPatch, nodePath(node), []byte(patch), nil)
	if err != nil && !kubeapi.HasCode(err, http.StatusNotFound) {
		return fmt.Errorf("cordoning node %s: %w", node, err)
	}
	return nil
}

// podObject is a pod, as far as a drain must know it.
type podObject struct {
	Metadata struct {
		Namespace, Name, UID       string
		Annotations                map[string]string
		CreationTimestamp          time.Time
		DeletionTimestamp          time.Time
		DeletionGracePeriodSeconds int64
		Finalizers                 []string
		OwnerReferences            []struct {
			Kind       string
			Controller bool
		}
	}
	Spec struct {
		Volumes []struct {
			Name     string
			EmptyDir *struct{}
		}
		Tolerations []toleration
	}
	Status struct{ Phase string }
}

type toleration struct{ Key, Operator, Value, Effect string }

// toleratesCordon matches the taint node.kubernetes.io/unschedulable:NoSchedule, which has no value.
func (t toleration) toleratesCordon() bool {
	return (t.Key == "" || t.Key == "node.kubernetes.io/unschedulable") && (t.Effect == "" || t.Effect == "NoSchedule") && t.Value == ""
}

func (o podObject) pod() plan.Pod {
	m := o.Metadata
	p := plan.Pod{
		Namespace: m.Namespace, Name: m.Name, UID: m.UID, Created: m.CreationTimestamp,
		Ended:           o.Status.Phase == "Succeeded" || o.Status.Phase == "Failed",
		Terminating:     !m.DeletionTimestamp.IsZero(),
		Finalizers:      strings.Join(m.Finalizers, ", "),
		ToleratesCordon: slices.ContainsFunc(o.Spec.Tolerations, toleration.toleratesCordon),
	}
	if p.Terminating { // deletionTimestamp is the end of the grace period
		p.Deleted = m.DeletionTimestamp.Add(-time.Duration(m.DeletionGracePeriodSeconds) * time.Second)
	}
	// The kubelet's mark on the API's copy of a static pod.
	_, p.Static = m.Annotations["kubernetes.io/config.mirror"]
	// A misspelt value protects: the other reading would delete data.
	if value, set := m.Annotations[plan.AnnotationSafeToEvict]; value == "true" {
		p.SafeToEvict = true
	} else if set {
		p.ProtectedBy = "its annotation " + plan.AnnotationSafeToEvict
	}
	for _, owner := range m.OwnerReferences {
		if owner.Controller {
			p.Owner = owner.Kind
		}
	}
	var emptyDirs []string
	for _, v := range o.Spec.Volumes {
		if v.EmptyDir != nil {
			emptyDirs = append(emptyDirs, v.Name)
		}
	}
	p.EmptyDirs = strings.Join(emptyDirs, ", ")
	return p
}

func (a *API) pods(ctx context.Context, node string) ([]plan.Pod, error) {
	objects, err := kubeapi.List[podObject](ctx, a.API, podsPath.Where("spec.nodeName", node))
	if err != nil {
		return nil, fmt.Errorf("listing pods on node %s: %w", node, err)
	}
	var out []plan.Pod
	for _, o := range objects {
		out = append(out, o.pod())
	}
	return out, nil
}

func (a *API) evict(ctx context.Context, p plan.Pod) error {
	// Kubernetes documentation, "API-initiated Eviction": policy/v1 since 1.22.
	eviction := map[string]any{
		"apiVersion": "policy/v1", "kind": "Eviction",
		"metadata": map[string]string{"namespace": p.Namespace, "name": p.Name},
	}
	if p.UID != "" { // a StatefulSet gives the replacement the same name
		eviction["deleteOptions"] = map[string]any{"preconditions": map[string]string{"uid": p.UID}}
	}
	at := kubeapi.At("/api/v1/namespaces").Object(p.Namespace).Object("pods").Object(p.Name).Object("eviction")
	return evictionError(a.send(ctx, http.MethodPost, at, eviction))
}

// evictionError says what prevents an eviction; it is nil if the pod is gone. Disruption
// budgets, admission webhooks and an overloaded API server all answer with 429.
func evictionError(err error) error {
	var status *kubeapi.StatusError
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("the eviction timed out; check the admission webhooks for pods/eviction: %w", err)
	case !errors.As(err, &status):
		return err
	case strings.Contains(status.Message, "admission webhook"), strings.Contains(status.Message, "disruption budget"):
		const generic = "Cannot evict pod as it would violate the pod's disruption budget. " // the budget's name follows
		return refusedEviction{strings.TrimPrefix(status.Message, generic), err}
	case status.Code == http.StatusTooManyRequests:
		return fmt.Errorf("%w: %w", plan.ErrThrottled, err)
	case status.Code == http.StatusNotFound,
		status.Code == http.StatusConflict && strings.Contains(status.Message, "UID in the precondition"):
		return nil
	}
	return err
}

// refusedEviction shows only the part of an answer that names the cause, since events are short.
type refusedEviction struct {
	cause  string
	answer error
}

func (e refusedEviction) Error() string { return e.cause }
func (e refusedEviction) Unwrap() error { return e.answer }
