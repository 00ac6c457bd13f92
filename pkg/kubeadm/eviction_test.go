package kubeadm

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/test/apiserver"
)

func TestPodFacts(t *testing.T) {
	for text, want := range map[string]plan.Pod{
		`{"spec":{"volumes":[{"name":"a","emptyDir":{}},{"name":"b","secret":{}},{"name":"c","emptyDir":{"medium":"Memory"}}]}}`: {EmptyDirs: "a, c"},
		`{"metadata":{"uid":"u","finalizers":["a/b","c/d"],"deletionTimestamp":"2030-01-01T00:00:30Z","deletionGracePeriodSeconds":30}}`: {
			UID: "u", Finalizers: "a/b, c/d", Terminating: true, Deleted: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)},
		`{"metadata":{"annotations":{"muster.dev/safe-to-evict":"true"}}}`:                            {SafeToEvict: true},
		`{"metadata":{"annotations":{"muster.dev/safe-to-evict":"no"}}}`:                              {ProtectedBy: "its annotation muster.dev/safe-to-evict"},
		`{"spec":{"tolerations":[{"operator":"Exists"}]}}`:                                            {ToleratesCordon: true},
		`{"spec":{"tolerations":[{"key":"node.kubernetes.io/unschedulable","effect":"NoSchedule"}]}}`: {ToleratesCordon: true},
		`{"spec":{"tolerations":[{"operator":"Exists","effect":"NoExecute"},{"key":"gpu"}]}}`:         {},
	} {
		var o podObject
		err := json.Unmarshal([]byte(text), &o)
		if diff := cmp.Diff(want, o.pod()); err != nil || diff != "" {
			t.Errorf("%s: %v (-want +got)\n%s", text, err, diff)
		}
	}
}

func TestEvictionAnswers(t *testing.T) {
	const webhook = `{"message":"admission webhook \"guard.example.net\" denied the request: not now"}`
	for _, c := range []struct {
		code       int
		body, says string
		throttled  bool
	}{
		{429, `{"message":"Cannot evict pod as it would violate the pod's disruption budget.",
			"details":{"causes":[{"reason":"DisruptionBudget","message":"The disruption budget db needs 1"}]}}`, "The disruption budget db needs 1", false},
		{429, "Too many requests, please try again later.", "the API server is throttling requests", true},
		{429, webhook, `admission webhook "guard.example.net"`, false},
		{404, webhook, `admission webhook "guard.example.net"`, false},
		{409, `{"message":"the UID in the precondition (a) does not match"}`, "<nil>", false},
		{500, `{"message":"etcd is down"}`, "the API server returned 500: etcd is down", false},
	} {
		api := client(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, c.body, c.code) }))
		err := api.evict(t.Context(), plan.Pod{Namespace: "shop", Name: "db-0", UID: "a"})
		if !strings.HasPrefix(fmt.Sprint(err), c.says) || errors.Is(err, plan.ErrThrottled) != c.throttled {
			t.Errorf("%d %s: %v", c.code, c.body, err)
		}
	}
}

func TestEvictionByARealAPIServer(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd and kube-apiserver; make test ALL=1 runs it")
	}
	api, ctx := &API{apiserver.Start(t).API()}, t.Context()
	call := func(method string, at kubeapi.Path, format string, args ...any) {
		t.Helper()
		if err := api.Call(ctx, method, at, fmt.Appendf(nil, format, args...), nil); err != nil {
			t.Fatal(err)
		}
	}
	find := func(name string) plan.Pod {
		t.Helper()
		pods, err := api.pods(ctx, "w1")
		i := slices.IndexFunc(pods, func(p plan.Pod) bool { return p.Name == name })
		if err != nil || i < 0 {
			t.Fatalf("%s is not among %v: %v", name, pods, err)
		}
		return pods[i]
	}
	shop := kubeapi.At("/api/v1/namespaces/shop")
	call(http.MethodPost, kubeapi.At("/api/v1/namespaces"), `{"metadata":{"name":"shop"}}`)
	call(http.MethodPost, shop.Object("serviceaccounts"), `{"metadata":{"name":"default"}}`)
	for _, name := range []string{"db", "stuck", "web"} {
		call(http.MethodPost, shop.Object("pods"), `{"metadata":{"name":%q,"labels":{"app":%[1]q},"finalizers":["example.net/keep"]},
			"spec":{"nodeName":"w1","containers":[{"name":"c","image":"i"}],"volumes":[{"name":"data"}]}}`, name)
		call(http.MethodPatch, shop.Object("pods").Object(name).Object("status"), `{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}`)
	}
	if p := find("db"); p.EmptyDirs != "data" || p.ToleratesCordon || p.UID == "" { // a volume without a source is an emptyDir
		t.Errorf("%#v", p)
	}

	budgets := kubeapi.At("/apis/policy/v1/namespaces/shop/poddisruptionbudgets")
	call(http.MethodPost, budgets, `{"metadata":{"name":"quorum"},"spec":{"minAvailable":1,"selector":{"matchLabels":{"app":"db"}}}}`)
	for _, want := range []string{"The disruption budget quorum is still being processed", "The disruption budget quorum needs 1 healthy pods and has 1"} {
		if err := api.evict(ctx, find("db")); !strings.HasPrefix(fmt.Sprint(err), want) || errors.Is(err, plan.ErrThrottled) {
			t.Errorf("%v, expected %q", err, want)
		}
		call(http.MethodPatch, budgets.Object("quorum").Object("status"), `{"status":{"observedGeneration":1,"currentHealthy":1,"desiredHealthy":1,"expectedPods":1}}`)
	}

	if err := api.evict(ctx, plan.Pod{Namespace: "shop", Name: "web", UID: "of-its-predecessor"}); err != nil || find("web").Terminating {
		t.Errorf("evicting a pod that was replaced: %v, %#v", err, find("web"))
	}
	if err := api.evict(ctx, plan.Pod{Namespace: "shop", Name: "gone", UID: "a"}); err != nil {
		t.Errorf("evicting a pod that is gone: %v", err)
	}

	began := time.Now().Truncate(time.Second)
	err := api.evict(ctx, find("stuck"))
	if p := find("stuck"); err != nil || !p.Terminating || p.Finalizers != "example.net/keep" || p.Deleted.Before(began) || p.Deleted.After(time.Now()) {
		t.Errorf("evicting a pod with a finalizer: %v, %#v", err, p)
	}

	hook := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review struct{ Request struct{ UID string } }
		json.NewDecoder(r.Body).Decode(&review)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion":"admission.k8s.io/v1","kind":"AdmissionReview","response":{"uid":%q,"allowed":false,"status":{"code":429,"message":"not now"}}}`, review.Request.UID)
	}))
	defer hook.Close()
	ca, _ := json.Marshal(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: hook.Certificate().Raw}))
	call(http.MethodPost, kubeapi.At("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"), `{"metadata":{"name":"guard"},"webhooks":[{
		"name":"guard.example.net","sideEffects":"None","admissionReviewVersions":["v1"],"clientConfig":{"url":%q,"caBundle":%s},
		"rules":[{"apiGroups":[""],"apiVersions":["v1"],"operations":["CREATE"],"resources":["pods/eviction"]}]}]}`, hook.URL, ca)
	for deadline := time.Now().Add(30 * time.Second); ; <-time.After(50 * time.Millisecond) { // the API server loads webhooks asynchronously
		err := api.evict(ctx, find("db"))
		if fmt.Sprint(err) == `admission webhook "guard.example.net" denied the request: not now` {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the webhook is not named: %v", err)
		}
	}
}
