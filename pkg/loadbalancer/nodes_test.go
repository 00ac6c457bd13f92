package loadbalancer

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/services"
)

// The address in the Node object must never be used.
const nodeObject = `{"metadata":{"name":%q},"status":{"conditions":[{"type":"Ready","status":%q}],"addresses":[{"type":"ExternalIP","address":"198.51.100.1"}]}}`

const sliceObject = `{"metadata":{"namespace":"web","name":"a-1","labels":{"kubernetes.io/service-name":"a"}},"addressType":"IPv4","endpoints":[
{"addresses":["10.244.0.1"],"nodeName":"n1","conditions":{"ready":false}},{"addresses":["10.244.0.2"],"nodeName":"n2"}]}`

// runAtNodes starts three control planes, for which node nN has the public address 192.0.2.N.
func runAtNodes(t *testing.T, k *Kubernetes) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	rules := services.Rules{Pools: []cluster.Pool{{Name: "nodes", Via: cluster.ViaNodes, Of: cluster.AddressPublic}}, Reserved: services.ReservedPorts(cluster.Spec{})}
	for range 3 {
		addresses := func(_ context.Context, nodes []services.Node) ([]services.Node, error) {
			nodes = slices.Clone(nodes)
			for i, n := range nodes {
				nodes[i].Public = []netip.Addr{netip.MustParseAddr("192.0.2." + n.Name[1:])}
			}
			return nodes, nil
		}
		a := &Assigner{Cluster: k, Rules: rules, Now: time.Now, Log: slog.New(slog.DiscardHandler), Nodes: &Nodes{Kubernetes: k, Addresses: addresses}}
		running.Go(func() {
			a.Run(t.Context(), func(s State) {
				if s.Problem != nil {
					t.Log(s.Problem)
				}
			})
		})
	}
}

// awaitStatus watches Service a until it has the given pool and addresses.
func awaitStatus(t *testing.T, k *Kubernetes, want string) (last services.Service) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	got := ""
	k.Follow(ctx, func(all []services.Service) {
		if got != want {
			last, got = all[0], fmt.Sprint(all[0].NodePool, all[0].Addresses)
		}
		if got == want {
			cancel()
		}
	}, func(error) {})
	if got != want {
		t.Fatalf("the Service has %s, want %s", got, want)
	}
	return last
}

func call(t *testing.T, k *Kubernetes, method string, p kubeapi.Path, body string) {
	t.Helper()
	api, err := k.Open()
	if err == nil {
		err = api.Call(t.Context(), method, p, []byte(body), nil)
	}
	if err != nil {
		t.Fatal(err)
	}
}

var serviceA = namespaces.Object("web").Object("services").Object("a")

// testNodes leaves Service a with policy Local at node n2.
func testNodes(t *testing.T, k *Kubernetes) {
	call(t, k, http.MethodPost, nodesPath, fmt.Sprintf(nodeObject, "n1", "True"))
	call(t, k, http.MethodPost, nodesPath, fmt.Sprintf(nodeObject, "n2", "False"))
	call(t, k, http.MethodPost, kubeapi.At("/apis/discovery.k8s.io/v1/namespaces/web/endpointslices"), sliceObject)
	call(t, k, http.MethodPatch, serviceA.Object("status"), `{"status":{"conditions":[{"type":"Other","status":"True","reason":"Other","message":"","lastTransitionTime":"2026-12-22T12:00:00Z"}]}}`)
	runAtNodes(t, k)
	awaitStatus(t, k, "{nodes public} [192.0.2.1]")
	call(t, k, http.MethodPatch, nodesPath.Object("n2").Object("status"), fmt.Sprintf(nodeObject, "n2", "True"))
	awaitStatus(t, k, "{nodes public} [192.0.2.1 192.0.2.2]")
	call(t, k, http.MethodPatch, serviceA, `{"spec":{"externalTrafficPolicy":"Local"}}`)
	awaitStatus(t, k, "{nodes public} [192.0.2.2]")
}

const withSSH = `{"spec":{"ports":[{"name":"web","port":80},{"name":"ssh","port":22}]}}`

// The stand-in has no admission control, so muster has to withdraw the addresses.
func TestNodes(t *testing.T) {
	k, _ := kubernetes(t, "a")
	testNodes(t, k)
	call(t, k, http.MethodPatch, serviceA, withSSH)
	if s := awaitStatus(t, k, "{ } []"); len(s.Conditions) != 1 || s.Conditions[0].Type != "Other" {
		t.Errorf("conditions %+v, want only that of the other controller", s.Conditions)
	}
}

func TestRealNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd and an API server, which take 10 s; ALL=1 does")
	}
	k, access := real(t, "a", "other")
	call(t, k, http.MethodPatch, namespaces.Object("web").Object("services").Object("other"), `{"spec":{"ports":[{"port":179}]}}`)
	testNodes(t, k)
	// The API server loads a new policy asynchronously.
	dryRun := kubeapi.At("/api/v1/namespaces/web/services/a?dryRun=All")
	var err error
	for tick, end := time.Tick(50*time.Millisecond), time.Now().Add(time.Minute); err == nil && time.Now().Before(end); <-tick {
		err = access.API().Call(t.Context(), http.MethodPatch, dryRun, []byte(withSSH), nil)
	}
	if err == nil || !strings.Contains(err.Error(), "port 22 is reserved") {
		t.Fatalf("adding port 22: %v", err)
	}
	call(t, k, http.MethodPatch, dryRun, `{"spec":{"ports":[{"name":"web","port":80},{"name":"udp","port":22,"protocol":"UDP"}]}}`)
	call(t, k, http.MethodPatch, dryRun, `{"spec":{"type":"ClusterIP","ports":[{"port":22}]}}`)
	call(t, k, http.MethodPatch, namespaces.Object("web").Object("services").Object("other"), withSSH)
	call(t, k, http.MethodPost, namespaces.Object("web").Object("services"), `{"metadata":{"name":"name"},"spec":{"type":"ExternalName","externalName":"example.net"}}`)
	call(t, k, http.MethodPatch, namespaces.Object("web").Object("services").Object("name"), withSSH)
}

func TestEndpointSlicesAreWatchedOnlyForPolicyLocal(t *testing.T) {
	k, api := kubernetes(t)
	api.Set("/apis/discovery.k8s.io/v1/namespaces/web/endpointslices/a-1", sliceObject)
	n, changes := &Nodes{Kubernetes: k}, make(chan struct{}, 1)
	update, stop := n.watchBackends(t.Context(), changes)
	defer stop()
	for _, local := range []bool{true, false, true} {
		all := []services.Service{{Namespace: "web", Name: "a", Local: local}}
		_, _ = n.view(all, false)
		if update(); local {
			<-changes
		}
		if got, err := n.view(all, false); err != nil || got.BackendsKnown != local || got.Backends[services.Backend{Service: "web/a", Node: "n2", Family: 4}] != local {
			t.Errorf("with Local %v: %+v, %v", local, got, err)
		}
	}
}
