package kubeadm

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/plan"
)

// annotationMarks of a node has the labels and taints that it got by the cluster file, as
// JSON: muster takes back those alone. Without it they are kubeadm's own.
const annotationMarks = "muster.dev/marks"

// Mark gives the node of this server the labels and taints of the cluster file, unless it
// had them before: what a person changed since stays. On a worker it has a control plane
// do it.
func (k *Kubeadm) Mark(ctx context.Context, n plan.Node, controlPlane bool) error {
	if !controlPlane {
		return k.askForMarks(ctx, n)
	}
	api, err := k.admin()
	if err != nil {
		return err
	}
	want := plan.MarksOf(k.Cluster.Spec, n, true)
	return marking(n.Name, api.changeNode(ctx, n.Name, func(o markedNode) (*nodePatch, error) {
		was, err := o.given(plan.KubeadmMarks(true))
		if err != nil || want.Equal(was) {
			return nil, err
		}
		return o.replace(was, want)
	}))
}

func marking(node string, err error) error {
	if err != nil {
		return fmt.Errorf("applying labels and taints to node %s: %w", node, err)
	}
	return nil
}

// taint of a node, with what else Kubernetes keeps there.
type taint map[string]any

func (t taint) is(other plan.Taint) bool {
	value, _ := t["value"].(string)
	return t.replaces(other) && value == other.Value
}

// replaces says that a node can have only one of the two.
func (t taint) replaces(other plan.Taint) bool {
	return t["key"] == other.Key && t["effect"] == other.Effect
}

// markedNode is a node as far as its labels and taints go.
type markedNode struct {
	Metadata struct {
		Name, ResourceVersion string
		Annotations, Labels   map[string]string
	}
	Spec struct{ Taints []taint }
}

// given are the labels and taints that the node got from muster, or the usual ones.
func (n markedNode) given(usual plan.Marks) (plan.Marks, error) {
	text, found := n.Metadata.Annotations[annotationMarks]
	if !found {
		return usual, nil
	}
	var was plan.Marks
	if err := json.Unmarshal([]byte(text), &was); err != nil {
		return was, fmt.Errorf("cannot parse annotation %s (%w); remove it, and compare the node's labels and taints with the cluster file", annotationMarks, err)
	}
	return was, nil
}

// nodePatch is a merge patch of a node: what is nil there goes, and a list is the whole one.
type nodePatch struct {
	Metadata struct {
		ResourceVersion string         `json:"resourceVersion"`
		Annotations     map[string]any `json:"annotations,omitempty"`
		Labels          map[string]any `json:"labels,omitempty"`
	} `json:"metadata"`
	Spec *struct {
		Taints []taint `json:"taints"`
	} `json:"spec,omitempty"`
}

// replace takes back what the node was given, and gives it what it shall have. All else
// that it has stays.
func (n markedNode) replace(was, want plan.Marks) (*nodePatch, error) {
	note, err := json.Marshal(want)
	if err != nil {
		return nil, err
	}
	var p nodePatch
	p.Metadata.Annotations = map[string]any{annotationMarks: string(note)}
	back, given := was.Without(want), want.Without(was)
	p.Metadata.Labels = map[string]any{}
	for key, value := range back.Labels {
		// For some load balancers people had to write true into kubeadm's.
		if now, there := n.Metadata.Labels[key]; there && (now == value || key == plan.NoExternalBalancers) {
			p.Metadata.Labels[key] = nil
		}
	}
	for key, value := range given.Labels {
		p.Metadata.Labels[key] = value
	}
	taints := slices.DeleteFunc(slices.Clone(n.Spec.Taints), func(t taint) bool {
		return slices.ContainsFunc(back.Taints, t.is) || slices.ContainsFunc(given.Taints, t.replaces)
	})
	for _, t := range given.Taints {
		one := taint{"key": t.Key, "effect": t.Effect}
		if t.Value != "" {
			one["value"] = t.Value
		}
		taints = append(taints, one)
	}
	p.Spec = &struct {
		Taints []taint `json:"taints"`
	}{taints}
	return &p, nil
}

// changeNode patches a node. Others write to it too, so it looks and tries again after a
// conflict. Without a patch nothing is to be changed.
func (a *API) changeNode(ctx context.Context, name string, change func(markedNode) (*nodePatch, error)) error {
	const tries = 10
	var err error
	for range tries {
		var node markedNode
		if err = a.Call(ctx, http.MethodGet, nodePath(name), nil, &node); err != nil {
			return err
		}
		patch, problem := change(node)
		if problem != nil || patch == nil {
			return problem
		}
		patch.Metadata.ResourceVersion = node.Metadata.ResourceVersion
		body, problem := json.Marshal(patch)
		if problem != nil {
			return problem
		}
		if err = a.Call(ctx, http.MethodPatch, nodePath(name), body, nil); !kubeapi.HasCode(err, http.StatusConflict) {
			return err
		}
	}
	return err
}
