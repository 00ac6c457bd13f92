package flannel

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

const (
	daemonSetPath   = "/apis/apps/v1/namespaces/kube-flannel/daemonsets/kube-flannel-ds"
	podsPath        = "/api/v1/namespaces/kube-flannel/pods"
	stateAnnotation = "muster.dev/image-upgrade"
)

// images maps container names to image references.
type images map[string]string

func (i images) with(changes images) images {
	all := maps.Clone(i)
	maps.Copy(all, changes)
	return all
}

// state is the value of stateAnnotation (docs/formats.md).
type state struct {
	Target   string `json:"target"`
	From     images `json:"from"`
	To       images `json:"to"`
	Failure  string `json:"failure,omitempty"`
	Restored bool   `json:"restored,omitempty"`
}

// container keeps all fields, because a merge patch replaces lists whole.
type container = map[string]any

type podSpec struct {
	NodeName       string      `json:"nodeName,omitempty"`
	Containers     []container `json:"containers,omitempty"`
	InitContainers []container `json:"initContainers,omitempty"`
}

func (p podSpec) images() images {
	all := images{}
	for _, c := range slices.Concat(p.Containers, p.InitContainers) {
		all[fmt.Sprint(c["name"])] = fmt.Sprint(c["image"])
	}
	return all
}

type daemonSet struct {
	Metadata struct {
		Generation      int
		ResourceVersion string
		Annotations     map[string]string
	}
	Spec   struct{ Template struct{ Spec podSpec } }
	Status struct{ ObservedGeneration, DesiredNumberScheduled, UpdatedNumberScheduled, NumberAvailable int }
}

func (d daemonSet) images() images { return d.Spec.Template.Spec.images() }

func (d daemonSet) state() (s state) {
	if json.Unmarshal([]byte(d.Metadata.Annotations[stateAnnotation]), &s) != nil {
		return state{}
	}
	return s
}

// Client implements API. It loads the credentials for each request, because they are renewed.
type Client func() (*kubeapi.API, error)

// DaemonSet sends a request for flannel's DaemonSet.
func (c Client) DaemonSet(ctx context.Context, method string, body []byte, out any) error {
	api, err := c()
	if err != nil {
		return err
	}
	return api.Call(ctx, method, kubeapi.At(daemonSetPath), body, out)
}

// Pods lists flannel's pods.
func (c Client) Pods(ctx context.Context) ([]Pod, error) {
	api, err := c()
	if err != nil {
		return nil, err
	}
	return kubeapi.List[Pod](ctx, api, kubeapi.At(podsPath))
}

func (u *Upgrader) read(ctx context.Context) (d daemonSet, err error) {
	if err := u.API.DaemonSet(ctx, http.MethodGet, nil, &d); err != nil {
		return d, fmt.Errorf("reading flannel's DaemonSet: %w", err)
	}
	return d, nil
}

// write sets the images, unless next is nil, and stores the state, or removes it if it is nil.
func (u *Upgrader) write(ctx context.Context, next images, s *state) error {
	type object = map[string]any
	annotations, spec := object{stateAnnotation: nil}, object{"minReadySeconds": nil}
	metadata := object{"annotations": annotations}
	if s != nil {
		text, _ := json.Marshal(s) // only strings and a bool
		annotations[stateAnnotation] = string(text)
	}
	if next != nil {
		d, err := u.read(ctx)
		if err != nil {
			return err
		}
		pod := d.Spec.Template.Spec
		for _, c := range slices.Concat(pod.Containers, pod.InitContainers) {
			if image := next[fmt.Sprint(c["name"])]; image != "" {
				c["image"] = image
			}
		}
		metadata["resourceVersion"], spec["minReadySeconds"], spec["template"] = d.Metadata.ResourceVersion, minReadySeconds, object{"spec": pod}
	}
	body, err := json.Marshal(object{"metadata": metadata, "spec": spec})
	if err == nil {
		err = u.API.DaemonSet(ctx, http.MethodPatch, body, nil)
	}
	if err != nil {
		return fmt.Errorf("updating flannel's DaemonSet: %w", err)
	}
	return nil
}

// Pod is one of flannel's pods.
type Pod struct {
	Spec   podSpec
	Status struct {
		ContainerStatuses, InitContainerStatuses []struct {
			Name         string
			Ready        bool
			RestartCount int
			State        struct {
				Waiting struct{ Reason, Message string }
			}
		}
	}
}

// inspect describes a pod that has the wanted images and is not ready.
func (u *Upgrader) inspect(ctx context.Context, want images) (problem string, crashing bool, err error) {
	pods, err := u.API.Pods(ctx)
	for _, p := range pods {
		for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
			switch at, waiting := "container "+c.Name+" on "+p.Spec.NodeName, c.State.Waiting; {
			case c.Ready || !maps.Equal(p.Spec.images(), want):
			case c.RestartCount >= 2:
				return fmt.Sprintf("%s keeps exiting (%d restarts)", at, c.RestartCount), true, nil
			case problem == "":
				problem = fmt.Sprintf("%s is not ready: %.300s", at, cmp.Or(waiting.Message, waiting.Reason, "its readiness probe is failing"))
			}
		}
	}
	return problem, false, err
}
