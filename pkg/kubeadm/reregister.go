package kubeadm

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// StepReturn in the journal: the node of this server was deleted and is made again.
const StepReturn = "node-return"

const (
	// criSocketAnnotation is how kubeadm before 1.34 finds the runtime when it upgrades a node.
	criSocketAnnotation = "kubeadm.alpha.kubernetes.io/cri-socket"
	// markControlPlaneStep of kubeadm init gives a node what plan.KubeadmMarks has.
	markControlPlaneStep = "mark-control-plane"
)

// returning says that a node is being made again, or was when the power went.
func (k *Kubeadm) returning() bool {
	return k.Journal.Started(StepReturn) && !k.Journal.Done(StepReturn)
}

// Return makes the node of this server again, which somebody deleted: a kubelet
// registers once per start, and what kubeadm gave the node is nobody else's to give.
func (k *Kubeadm) Return(ctx context.Context, n plan.Node, controlPlane bool) error {
	if !k.returning() {
		if err := k.Journal.Start(StepReturn); err != nil {
			return err
		}
	}
	conf, at := layout.KubeletConf, netip.AddrPort{}
	if controlPlane {
		conf, at = layout.AdminConf, k.server(n)
	}
	api, err := k.open(conf, at)
	if err != nil {
		return err
	}
	_, found, err := api.Node(ctx, n.Name)
	if err != nil {
		return err
	}
	if !found {
		if err := k.Units.Restart(ctx, layout.UnitKubelet); err != nil {
			return err
		}
		if err := k.registered(ctx, conf, at, n.Name); err != nil {
			return err
		}
	}
	unmarked := k.Journal.Done(StepInit) && slices.Contains(k.Cluster.Spec.Kubernetes.SkipPhases, markControlPlaneStep)
	if err := api.restoreMetadata(ctx, n.Name, controlPlane && !unmarked, k.registeredWith(n, controlPlane), plan.MarksOf(k.Cluster.Spec, n, true)); err != nil {
		return err
	}
	if !controlPlane {
		if err := k.Mark(ctx, n, false); err != nil {
			return err
		}
	}
	return k.Journal.Finish(StepReturn)
}

// restoreMetadata sets the labels, taints and annotations that kubeadm gives a node. Those
// that the cluster file gives a control plane come with them, as nobody else's pods may
// come first; was is what the kubelet gave it.
func (a *API) restoreMetadata(ctx context.Context, name string, controlPlane bool, was, marks plan.Marks) error {
	err := a.changeNode(ctx, name, func(n markedNode) (*nodePatch, error) {
		p, err := &nodePatch{}, error(nil)
		if controlPlane {
			if p, err = n.replace(was, marks); err != nil {
				return nil, err
			}
			p.Metadata.Labels[plan.ControlPlaneRole] = ""
			if marks.Equal(plan.KubeadmMarks(true)) {
				delete(p.Metadata.Annotations, annotationMarks)
			}
		}
		if p.Metadata.Annotations == nil {
			p.Metadata.Annotations = map[string]any{}
		}
		p.Metadata.Annotations[criSocketAnnotation] = config.CRISocket
		return p, nil
	})
	if err != nil {
		return fmt.Errorf("restoring kubeadm's labels, taints and annotations on node %s: %w", name, err)
	}
	return nil
}
