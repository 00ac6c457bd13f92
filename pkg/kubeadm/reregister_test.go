package kubeadm

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/layout"
	standin "github.com/mustermetal/muster/test/kubeapi"
)

// registering is systemd with a kubelet that registers its node once per start, beside
// an API server whose controllers write to a new node as soon as they see it.
type registering struct {
	*host
	objects standin.Server
	busy    int // writes of others that come first
	cut     error
}

const ownNode = "/api/v1/nodes/cp1"

func (r *registering) Restart(_ context.Context, unit string) error {
	r.started = append(r.started, unit)
	r.objects.Set(ownNode, `{"metadata":{"name":"cp1","labels":{"kubernetes.io/os":"linux"}},"spec":{"taints":[{"key":"node.kubernetes.io/not-ready","effect":"NoSchedule"}]}}`)
	return nil
}

func (r *registering) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	if q.Method == http.MethodPatch {
		if r.cut != nil {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		if r.busy--; r.busy >= 0 {
			r.objects.Set(ownNode, r.objects.Get(ownNode))
		}
	}
	r.objects.ServeHTTP(w, q)
}

// journaled is a journal whose steps need no flush before they end.
type journaled struct{ journal }

func (j journaled) Finish(step string) error { j.host.journal[step] = "done"; return nil }

func deleted(t *testing.T) (*Kubeadm, *registering) {
	k, h := setUp(t)
	h.node()
	r := &registering{host: h}
	k.Units, k.Journal, h.api.Config.Handler = r, journaled{journal{h}}, r
	return k, r
}

func TestReturn(t *testing.T) {
	const notReady = `{"effect":"NoSchedule","key":"node.kubernetes.io/not-ready"}`
	marked := `{"labels":{"kubernetes.io/os":"linux","node-role.kubernetes.io/control-plane":"","node.kubernetes.io/exclude-from-external-load-balancers":""},"taints":[` +
		notReady + `,{"effect":"NoSchedule","key":"node-role.kubernetes.io/control-plane"}]}`
	plain := `{"labels":{"kubernetes.io/os":"linux"},"taints":[` + notReady + `]}`
	for _, c := range []struct {
		name         string
		controlPlane bool
		skip         []string
		want         string
	}{
		{"control plane", true, nil, marked},
		{"worker", false, nil, plain},
		{"the first, which was never marked", true, []string{"addon/kube-proxy", "mark-control-plane"}, plain},
	} {
		t.Run(c.name, func(t *testing.T) {
			k, r := deleted(t)
			r.busy = 2
			r.host.journal[StepInit] = "done"
			k.Cluster.Spec.Kubernetes.SkipPhases = c.skip
			if state, err := k.NodeState(t.Context(), "cp1"); !state.Missing || err != nil {
				t.Fatalf("%+v, %v", state, err)
			}
			if err := k.Return(t.Context(), self, c.controlPlane); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff([]string{layout.UnitKubelet}, r.started); diff != "" {
				t.Error(diff)
			}
			if got := worn(t, r); got != c.want {
				t.Errorf("the node has\n%s, expected\n%s", got, c.want)
			}
			if state, err := k.NodeState(t.Context(), "cp1"); state.Missing || state.Incomplete || err != nil {
				t.Errorf("%+v, %v", state, err)
			}
		})
	}
}

// A server that loses its power between the kubelet's work and the labels goes on with
// the labels.
func TestReturnInterrupted(t *testing.T) {
	k, r := deleted(t)
	r.cut = errors.New("the power went")
	if err := k.Return(t.Context(), self, true); err == nil {
		t.Fatal("no error")
	}
	if state, err := k.NodeState(t.Context(), "cp1"); !state.Incomplete || err != nil {
		t.Errorf("%+v, %v", state, err)
	}
	r.cut = nil
	if err := k.Return(t.Context(), self, true); err != nil {
		t.Fatal(err)
	}
	if len(r.started) != 1 {
		t.Errorf("the kubelet was started %d times", len(r.started))
	}
	if state, err := k.NodeState(t.Context(), "cp1"); state.Incomplete || err != nil {
		t.Errorf("%+v, %v", state, err)
	}
}

// worn are the node's labels and taints.
func worn(t *testing.T, r *registering) string {
	t.Helper()
	var o struct {
		Metadata struct{ Labels map[string]string }
		Spec     struct{ Taints any }
	}
	if err := json.Unmarshal([]byte(r.objects.Get(ownNode)), &o); err != nil {
		t.Fatal(err)
	}
	data, err := json.Marshal(map[string]any{"labels": o.Metadata.Labels, "taints": o.Spec.Taints})
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
