package kubeadm

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"strconv"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// A kubelet may set some labels, and taints only as its node appears. For all else a
// worker asks the control planes: they follow the nodes with a label, beside which are the
// tags of the server.
const (
	labelAsks      = "muster.dev/marks-wanted"
	annotationTags = "muster.dev/tags"
	// askAgain is after how long a worker asks anew.
	askAgain = 10 * time.Second
)

// askForMarks returns when this worker's node has what the cluster file gives it.
func (k *Kubeadm) askForMarks(ctx context.Context, n plan.Node) error {
	api, err := k.open(layout.KubeletConf, netip.AddrPort{})
	if err != nil {
		return err
	}
	tags, err := json.Marshal(n.Tags)
	if err != nil {
		return err
	}
	want, registered := plan.MarksOf(k.Cluster.Spec, n, false), k.registeredWith(n, false)
	began := time.Now()
	for asked := strconv.FormatInt(began.Unix(), 10); ; {
		done := false
		err := api.changeNode(ctx, n.Name, func(o markedNode) (*nodePatch, error) {
			was, err := o.given(registered)
			_, noted := o.Metadata.Annotations[annotationMarks]
			done = err == nil && want.Equal(was)
			if err != nil || done && (noted || want.Equal(plan.Marks{})) || !done && o.Metadata.Labels[labelAsks] == asked {
				return nil, err
			}
			note, err := json.Marshal(was)
			var p nodePatch
			p.Metadata.Annotations = map[string]any{annotationMarks: string(note)}
			if !done {
				p.Metadata.Labels, p.Metadata.Annotations[annotationTags] = map[string]any{labelAsks: asked}, string(tags)
			}
			return &p, err
		})
		if done || err != nil {
			return marking(n.Name, err)
		}
		if time.Since(began) > askAgain {
			return fmt.Errorf("node %s is waiting for a control plane to apply its labels and taints from the cluster file; at least one control plane must be running this agent release (see bootstrap status)", n.Name)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second / 2):
		}
	}
}

// MarkWorkers gives the nodes of workers that ask for it the labels and taints of the
// cluster file, until ctx ends. All control planes do it, and one is first.
func (k *Kubeadm) MarkWorkers(ctx context.Context, failed func(error)) {
	seen := map[string]string{} // by node, which of its requests was carried out
	kubeapi.Follower[markedNode]{
		Dial: func() (*kubeapi.API, error) {
			api, err := k.admin()
			if err != nil {
				return nil, err
			}
			return api.API, nil
		},
		Path: kubeapi.At("/api/v1/nodes?labelSelector=" + labelAsks),
		Changed: func(nodes []markedNode) {
			for _, n := range nodes {
				name, asked := n.Metadata.Name, n.Metadata.Labels[labelAsks]
				if seen[name] == asked {
					continue
				}
				seen[name] = asked
				if err := k.markWorker(ctx, name); err != nil && ctx.Err() == nil {
					failed(err) // it asks again
				}
			}
		},
		Lost: failed,
	}.Follow(ctx)
}

func (k *Kubeadm) markWorker(ctx context.Context, name string) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	return marking(name, api.changeNode(ctx, name, func(o markedNode) (*nodePatch, error) {
		_, asks := o.Metadata.Labels[labelAsks]
		if _, controlPlane := o.Metadata.Labels[plan.ControlPlaneRole]; !asks || controlPlane { // which marks itself
			return nil, nil
		}
		n := plan.Node{Name: name}
		if err := json.Unmarshal([]byte(o.Metadata.Annotations[annotationTags]), &n.Tags); err != nil {
			return nil, fmt.Errorf("reading annotation %s: %w", annotationTags, err)
		}
		was, err := o.given(plan.Marks{})
		if err != nil {
			return nil, err
		}
		p, err := o.replace(was, plan.MarksOf(k.Cluster.Spec, n, false))
		if err == nil {
			p.Metadata.Labels[labelAsks], p.Metadata.Annotations[annotationTags] = nil, nil
		}
		return p, err
	}))
}

// registeredWith are the labels and taints that this server's kubelet gives its node as it
// registers, by the cluster file with which kubeadm ran. What a person added to the
// kubelet's arguments is none of them, and stays.
func (k *Kubeadm) registeredWith(n plan.Node, controlPlane bool) plan.Marks {
	m := plan.MarksOf(k.Own.Spec, n, controlPlane).Without(plan.KubeadmMarks(controlPlane))
	maps.DeleteFunc(m.Labels, func(key, _ string) bool { return !config.KubeletMaySet(key) })
	return m
}
