package kubeadm

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/plan"
)

// Where Kubernetes keeps what it knows of the directory (docs/formats.md). A
// kubelet may write to its own Node, so nothing of this stands there: in
// kube-system only administrators write.
var (
	leasePath  = kubeapi.At("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases")
	mirrorPath = kubeapi.At("/api/v1/namespaces/kube-system/configmaps")
)

const (
	directoryID = "muster-directory" // name of the Lease and of the ConfigMap

	annotationCA         = "muster.dev/ca-hash"
	annotationEpoch      = "muster.dev/epoch"
	annotationGeneration = "muster.dev/generation"
	annotationBeat       = "muster.dev/beat"
)

// leaseObject is coordination.k8s.io/v1 Lease, as far as it is used: no times,
// since clocks of different servers are never compared.
type leaseObject struct {
	APIVersion string     `json:"apiVersion"`
	Kind       string     `json:"kind"`
	Metadata   objectMeta `json:"metadata"`
	Spec       struct {
		HolderIdentity string `json:"holderIdentity"`
	} `json:"spec"`
}

type objectMeta struct {
	Name            string            `json:"name"`
	Namespace       string            `json:"namespace"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
}

// Lease reads the Lease of the directory; found is false when there is none.
func (a *API) Lease(ctx context.Context) (l plan.Lease, found bool, err error) {
	var o leaseObject
	err = a.Call(ctx, "GET", leasePath.Object(directoryID), nil, &o)
	if kubeapi.HasCode(err, http.StatusNotFound) {
		return plan.Lease{}, false, nil
	}
	if err == nil {
		l, err = o.lease()
	}
	if err != nil {
		return plan.Lease{}, false, fmt.Errorf("reading Lease kube-system/%s: %w", directoryID, err)
	}
	return l, true, nil
}

func (o leaseObject) lease() (plan.Lease, error) {
	l := plan.Lease{CAHash: o.Metadata.Annotations[annotationCA], Holder: o.Spec.HolderIdentity, Version: o.Metadata.ResourceVersion}
	for key, value := range map[string]*uint64{annotationEpoch: &l.Epoch, annotationGeneration: &l.Generation, annotationBeat: &l.Beat} {
		n, err := strconv.ParseUint(o.Metadata.Annotations[key], 10, 62)
		if err != nil {
			return l, fmt.Errorf("annotation %s has invalid value %q: must be an integer; delete the Lease, and the control planes will recreate it", key, o.Metadata.Annotations[key])
		}
		*value = n
	}
	return l, nil
}

// WriteLease creates the Lease, if it has no version, or replaces it, if it still
// has that version. written is false when another was faster.
func (a *API) WriteLease(ctx context.Context, l plan.Lease) (written bool, err error) {
	o := leaseObject{APIVersion: "coordination.k8s.io/v1", Kind: "Lease"}
	o.Spec.HolderIdentity = l.Holder
	o.Metadata = objectMeta{Name: directoryID, Namespace: "kube-system", ResourceVersion: l.Version, Annotations: map[string]string{
		annotationCA:         l.CAHash,
		annotationEpoch:      strconv.FormatUint(l.Epoch, 10),
		annotationGeneration: strconv.FormatUint(l.Generation, 10),
		annotationBeat:       strconv.FormatUint(l.Beat, 10),
	}}
	body, err := json.Marshal(o)
	if err != nil {
		return false, fmt.Errorf("encoding the Lease: %w", err)
	}
	method, at := "PUT", leasePath.Object(directoryID)
	if l.Version == "" {
		method, at = "POST", leasePath
	}
	err = a.Call(ctx, method, at, body, nil)
	switch {
	case kubeapi.HasCode(err, http.StatusConflict), l.Version != "" && kubeapi.HasCode(err, http.StatusNotFound):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("writing Lease kube-system/%s: %w", directoryID, err)
	}
	return true, nil
}

type configMap struct {
	APIVersion string             `json:"apiVersion"`
	Kind       string             `json:"kind"`
	Metadata   objectMeta         `json:"metadata"`
	Data       map[string]*string `json:"data"`
}

// Lease reads the Lease through the API server of this control plane.
func (k *Kubeadm) Lease(ctx context.Context) (plan.Lease, bool, error) {
	api, err := k.admin()
	if err != nil {
		return plan.Lease{}, false, err
	}
	return api.Lease(ctx)
}

// WriteLease writes the Lease through the API server of this control plane.
func (k *Kubeadm) WriteLease(ctx context.Context, l plan.Lease) (bool, error) {
	api, err := k.admin()
	if err != nil {
		return false, err
	}
	return api.WriteLease(ctx, l)
}

// OpenAdmin is the API server of the control plane whose files lie below root,
// with an administrator's rights.
func OpenAdmin(root string) (*API, error) { return (&Kubeadm{Root: root}).admin() }

// ClusterNodes lists the nodes as the directory needs them.
func (a *API) ClusterNodes(ctx context.Context) ([]plan.ClusterNode, error) {
	nodes, err := a.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	out := make([]plan.ClusterNode, 0, len(nodes))
	for _, n := range nodes {
		out = append(out, plan.ClusterNode{Name: n.Name, Address: n.InternalIP, ControlPlane: n.ControlPlane})
	}
	return out, nil
}

// Founded is when kubeadm init made the cluster: nobody can delete its first namespace.
func (k *Kubeadm) Founded(ctx context.Context) (time.Time, error) {
	var namespace struct {
		Metadata struct{ CreationTimestamp time.Time }
	}
	api, err := k.admin()
	if err == nil {
		err = api.Call(ctx, http.MethodGet, kubeapi.At("/api/v1/namespaces/kube-system"), nil, &namespace)
	}
	return namespace.Metadata.CreationTimestamp, err
}
