package kubeadm

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// A control plane gets or loses kubeadm's marks once for each change of the cluster file.
func TestMarkWorkloads(t *testing.T) {
	const (
		other  = `{"effect":"NoExecute","key":"disk","timeAdded":"2026-12-01T00:00:00Z"}`
		marked = `{"labels":{"a":"b","node.kubernetes.io/exclude-from-external-load-balancers":""},"taints":[` + other + `,{"effect":"NoSchedule","key":"node-role.kubernetes.io/control-plane"}]}`
		plain  = `{"labels":{"a":"b"},"taints":[` + other + `]}`
	)
	k, h := setUp(t)
	h.node()
	r := &registering{host: h}
	h.api.Config.Handler = r
	node := func(labels, taints string) {
		r.objects.Set(ownNode, `{"metadata":{"name":"cp1","labels":{"a":"b"`+labels+`}},"spec":{"taints":[`+other+taints+`]}}`)
	}
	mark := func(workloads, want string) {
		t.Helper()
		k.Cluster.Spec.Servers.Workloads = workloads
		r.busy = 2
		if err := k.Mark(t.Context(), self, true); err != nil {
			t.Fatal(err)
		}
		if got := worn(t, r); got != want {
			t.Errorf("the node has\n%s, expected\n%s", got, want)
		}
	}
	node("", "") // a person took both away, in a cluster whose file says nothing of it
	mark("", plain)
	node(`,"node.kubernetes.io/exclude-from-external-load-balancers":"true"`, `,{"effect":"NoSchedule","key":"node-role.kubernetes.io/control-plane"}`)
	mark(cluster.WorkloadsAll, plain)
	mark("", marked)
	mark(cluster.WorkloadsAll, plain)

	// A person taints the node again, and that stays.
	r.objects.Set(ownNode, strings.Replace(r.objects.Get(ownNode), other, other+`,{"effect":"NoSchedule","key":"node-role.kubernetes.io/control-plane"}`, 1))
	mark(cluster.WorkloadsAll, strings.Replace(plain, other, other+`,{"effect":"NoSchedule","key":"node-role.kubernetes.io/control-plane"}`, 1))
}

// controlPlane marks the node of a worker as soon as it asks.
type controlPlane struct {
	*registering
	k       *Kubeadm
	patches int
}

func (c *controlPlane) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.registering.ServeHTTP(w, r)
	if r.Method != http.MethodPatch {
		return
	}
	if c.patches++; strings.Contains(c.objects.Get(ownNode), labelAsks) {
		if err := c.k.markWorker(context.Background(), "cp1"); err != nil {
			c.t.Error(err)
		}
	}
}

// A worker's kubelet gives its node what it may, and a control plane the rest. What the
// file no longer has goes, by whomever it was set.
func TestMarkWorker(t *testing.T) {
	k, h := setUp(t)
	h.node()
	c := &controlPlane{registering: &registering{host: h}, k: k}
	h.api.Config.Handler = c
	n := plan.Node{Name: "cp1", Private: self.Private, Tags: []string{"a100"}}
	mark := func(want string, patches int) {
		t.Helper()
		c.patches = 0
		if err := k.Mark(t.Context(), n, false); err != nil {
			t.Fatal(err)
		}
		if got := worn(t, c.registering); got != want || c.patches != patches {
			t.Errorf("after %d patches the node has\n%s, expected %d and\n%s", c.patches, got, patches, want)
		}
	}
	c.objects.Set(ownNode, `{"metadata":{"name":"cp1","labels":{"a":"b"}},"spec":{}}`)
	mark(`{"labels":{"a":"b"},"taints":null}`, 0)

	// What a person had the kubelet set is none of muster's.
	h.leave(layout.KubeletData+"/kubeadm-flags.env", `KUBELET_KUBEADM_ARGS="--node-labels=a=b --register-with-taints=disk=slow:NoSchedule"`+"\n")
	const byHand = `{"effect":"NoSchedule","key":"disk","value":"slow"}`
	c.objects.Set(ownNode, `{"metadata":{"name":"cp1","labels":{"a":"b"}},"spec":{"taints":[`+byHand+`]}}`)
	mark(`{"labels":{"a":"b"},"taints":[`+byHand+`]}`, 0)

	// It joined by this file.
	k.Cluster.Spec.Kubernetes.Nodes = []cluster.NodeRule{
		{Match: cluster.NodeMatch{Role: "worker"}, Labels: map[string]string{"node-role.kubernetes.io/worker": ""}},
		{Match: cluster.NodeMatch{Tag: "a100"}, Labels: map[string]string{"gpu": "a100"}, Taints: []cluster.NodeTaint{{Key: "gpu", Value: "a100", Effect: "NoSchedule"}}},
	}
	k.Own = k.Cluster
	const taint = `{"effect":"NoSchedule","key":"gpu","value":"a100"}`
	c.objects.Set(ownNode, `{"metadata":{"name":"cp1","labels":{"a":"b","gpu":"a100"}},"spec":{"taints":[`+taint+`]}}`)
	mark(`{"labels":{"a":"b","gpu":"a100","node-role.kubernetes.io/worker":""},"taints":[`+taint+`]}`, 2)
	mark(`{"labels":{"a":"b","gpu":"a100","node-role.kubernetes.io/worker":""},"taints":[`+taint+`]}`, 0)

	k.Cluster.Spec.Kubernetes.Nodes = k.Cluster.Spec.Kubernetes.Nodes[:1]
	mark(`{"labels":{"a":"b","node-role.kubernetes.io/worker":""},"taints":[]}`, 2)
	k.Cluster.Spec.Kubernetes.Nodes = nil
	mark(`{"labels":{"a":"b"},"taints":[]}`, 2)
	mark(`{"labels":{"a":"b"},"taints":[]}`, 0)

	// The kubelet gave it all, which is noted: the server may lose its tag.
	k.Cluster.Spec.Kubernetes.Nodes = k.Own.Spec.Kubernetes.Nodes[1:]
	k.Own = k.Cluster
	c.objects.Set(ownNode, `{"metadata":{"name":"cp1","labels":{"a":"b","gpu":"a100"}},"spec":{"taints":[`+taint+`]}}`)
	mark(`{"labels":{"a":"b","gpu":"a100"},"taints":[`+taint+`]}`, 1)
	n.Tags = nil
	mark(`{"labels":{"a":"b"},"taints":[]}`, 2)
}
