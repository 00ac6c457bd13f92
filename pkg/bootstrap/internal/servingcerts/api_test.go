package servingcerts

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/test/apiserver"
)

func TestAgainstRealAPIServer(t *testing.T) {
	if testing.Short() {
		t.Skip("starts an API server; run without -short")
	}
	access := apiserver.Start(t)
	api := adminAPI(func() (*kubeapi.API, error) { return access.API(), nil })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	create := func(name, signerName string) {
		spec := kubeletRequest("w1", "w1 10.0.0.1", nil).Spec
		ok(api.call(ctx, http.MethodPost, requestsPath, map[string]any{
			"metadata": map[string]string{"name": name},
			"spec":     map[string]any{"request": spec.Request, "signerName": signerName, "usages": spec.Usages},
		}, nil))
	}
	type change struct {
		request
		pending bool
	}
	changes := make(chan change, 10)
	next := func(name string, pending bool) request {
		t.Helper()
		c, open := <-changes
		if !open || c.Metadata.Name != name || c.pending != pending {
			t.Fatalf("got %+v, pending %v; want %s, pending %v", c.Metadata, c.pending, name, pending)
		}
		return c.request
	}
	create("another-signer", "example.com/signer")
	create("csr-a", signer)
	go func() {
		defer close(changes)
		api.watch(ctx, func(r request, pending bool) { changes <- change{r, pending} })
	}()
	a := next("csr-a", true)
	if a.Spec.Username != "admin" || !slices.Contains(a.Spec.Groups, "system:masters") || a.Metadata.CreationTimestamp.IsZero() {
		t.Errorf("the requester or creation time is missing: %+v", a)
	}

	// The second call of each pair is that of a slower control plane.
	ok(api.warn(ctx, a, "first"))
	ok(api.warn(ctx, a, "second"))
	events := must(kubeapi.List[struct{ Message string }](ctx, access.API(), eventsPath.Where("involvedObject.name", "csr-a")))
	if len(events) != 1 || events[0].Message != "first" {
		t.Errorf("events: %v", events)
	}
	if first, second := must(api.approve(ctx, a)), must(api.approve(ctx, a)); !first || second {
		t.Errorf("approvals returned %v and %v", first, second)
	}
	if got := next("csr-a", false).Status.Conditions; len(got) != 1 || got[0].Type != "Approved" {
		t.Errorf("conditions: %v", got)
	}

	// An approval must not apply to another request of the same name.
	create("csr-b", signer)
	b := next("csr-b", true)
	ok(api.call(ctx, http.MethodDelete, requestsPath.Object("csr-b"), nil, nil))
	next("csr-b", false)
	if must(api.approve(ctx, b)) {
		t.Error("a deleted request was approved")
	}
	create("csr-b", signer)
	if must(api.approve(ctx, b)) {
		t.Error("a replaced request was approved")
	}

	ok(api.call(ctx, http.MethodPost, nodesPath, map[string]any{
		"metadata": map[string]string{"name": "w1"},
		"status":   map[string]any{"addresses": []map[string]string{{"type": "Hostname", "address": "w1"}, {"type": "InternalIP", "address": "fd00::1"}}},
	}, nil))
	if found, missing := must(api.nodeAddresses(ctx, "w1")), must(api.nodeAddresses(ctx, "w2")); !slices.Equal(found, addrs("fd00::1")) || missing != nil {
		t.Errorf("node addresses: %v and %v", found, missing)
	}
}
