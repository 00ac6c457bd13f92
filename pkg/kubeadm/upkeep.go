package kubeadm

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// annotationCordoned marks a node that muster cordoned, and so may uncordon.
	annotationCordoned = "muster.dev/cordoned"
	// upkeepMap shows people what was done last. Nothing is decided by it.
	upkeepMap = "muster-upkeep"
)

// CordonForUpkeep cordons a node, or takes that back. One that a person cordoned stays so.
func (k *Kubeadm) CordonForUpkeep(ctx context.Context, node string, cordon bool) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	var o struct {
		Metadata objectMeta
		Spec     struct{ Unschedulable bool }
	}
	if err := api.Call(ctx, http.MethodGet, nodePath(node), nil, &o); err != nil {
		return fmt.Errorf("reading node %s: %w", node, err)
	}
	if _, ours := o.Metadata.Annotations[annotationCordoned]; cordon && o.Spec.Unschedulable || !cordon && !ours {
		return nil
	}
	mark := "null"
	if cordon {
		mark = `"upkeep"`
	}
	patch := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q,"annotations":{%q:%s}},"spec":{"unschedulable":%t}}`, o.Metadata.ResourceVersion, annotationCordoned, mark, cordon)
	if err := api.Call(ctx, http.MethodPatch, nodePath(node), patch, nil); err != nil {
		return fmt.Errorf("setting spec.unschedulable on node %s: %w", node, err)
	}
	return nil
}

// Report tells people what a node did: in a ConfigMap, and as an event.
func (k *Kubeadm) Report(ctx context.Context, node string, task member.Task, text string, failed bool) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	line := map[string]string{string(task) + "." + node: time.Now().UTC().Format(time.RFC3339) + " " + text}
	err = api.send(ctx, http.MethodPatch, mirrorPath.Object(upkeepMap), map[string]any{"data": line})
	if kubeapi.HasCode(err, http.StatusNotFound) {
		_, err = api.WriteConfigMap(ctx, upkeepMap, line, "")
	}
	if err != nil {
		return err
	}
	return api.event(ctx, node, "Upkeep", text, failed)
}

// problemAnnotation has what is wrong with a node's server, while it is.
const problemAnnotation = "muster.dev/problem"

// ReportProblem shows what is wrong with a server on its node; without a text, that it is over.
func (k *Kubeadm) ReportProblem(ctx context.Context, node, text string) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	var was struct {
		Metadata struct{ Annotations map[string]string }
	}
	at := kubeapi.At("/api/v1/nodes").Object(node)
	if err := api.Call(ctx, http.MethodGet, at, nil, &was); err != nil || was.Metadata.Annotations[problemAnnotation] == text {
		return err
	}
	value, reason := &text, "ServerProblem"
	if text == "" {
		value, reason = nil, "ServerRecovered"
	}
	if err := api.send(ctx, http.MethodPatch, at, map[string]any{"metadata": map[string]any{"annotations": map[string]*string{problemAnnotation: value}}}); err != nil {
		return err
	}
	return api.event(ctx, node, reason, cmp.Or(text, "All checks are passing again"), text != "")
}

func (a *API) event(ctx context.Context, node, reason, text string, warns bool) error {
	now, kind := time.Now().UTC().Format(time.RFC3339), "Normal"
	if warns {
		kind = "Warning"
	}
	return a.send(ctx, http.MethodPost, kubeapi.At("/api/v1/namespaces/default/events"), map[string]any{
		"apiVersion": "v1", "kind": "Event", "type": kind, "reason": reason, "message": text,
		"metadata": map[string]string{"generateName": "muster-"}, "source": map[string]string{"component": "muster"},
		// With its name for its UID, as the kubelet writes them and kubectl describe looks for them.
		"involvedObject": map[string]string{"kind": "Node", "name": node, "uid": node},
		"firstTimestamp": now, "lastTimestamp": now, "count": 1,
	})
}

func (a *API) send(ctx context.Context, method string, to kubeapi.Path, object any) error {
	body, err := json.Marshal(object)
	if err != nil {
		return err
	}
	return a.Call(ctx, method, to, body, nil)
}
