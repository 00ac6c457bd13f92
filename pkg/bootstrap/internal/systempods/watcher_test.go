package systempods

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/apiserver"
)

// fakeHost is a server whose kube-proxy is its only pod of a DaemonSet.
type fakeHost struct {
	api     *kubeapi.API
	started time.Time

	mu             sync.Mutex
	code           int
	latency        time.Duration
	starved, noPSI bool
	requests       int
}

func (h *fakeHost) Admin(netip.AddrPort) (*kubeapi.API, error)    { return h.api, nil }
func (h *fakeHost) AsKubelet() (*kubeapi.API, error)              { return h.api, nil }
func (*fakeHost) SYN(context.Context, netip.AddrPort) probe.Reply { panic("unused") }
func (h *fakeHost) Started() time.Time                            { return h.started }

func (h *fakeHost) Livez(ctx context.Context, _ netip.AddrPort) (int, error) {
	h.mu.Lock()
	code, latency := h.code, h.latency
	h.requests++
	h.mu.Unlock()
	if err := session.Sleep(ctx, latency); err != nil {
		return 0, err
	}
	return code, nil
}

func (h *fakeHost) Stalled(string) (time.Duration, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.starved {
		return time.Since(h.started), true
	}
	return 0, !h.noPSI
}

func newWatcher(h *fakeHost) *Watcher {
	s := session.New(session.Deps{Now: time.Now, Notify: func(string) {}})
	s.Cluster.Spec.Network.PodNetwork, s.Self.Node.Name = cluster.PodNetworkFlannel, "w1"
	s.Board.Update(func(s *member.Status) { s.Phase = member.Ready })
	return New(s, Deps{Host: h})
}

// world runs the checking loop without the watches.
type world struct {
	*Watcher
	*fakeHost
	t *testing.T
}

func newWorld(t *testing.T) world {
	h := &fakeHost{started: time.Now(), code: http.StatusOK, latency: time.Millisecond}
	w := newWatcher(h)
	w.components, w.proxyHealth = components(w.session.Cluster.Spec), healthAddress(cluster.Kubernetes{}, netip.Addr{})
	w.readDNS = func(ctx context.Context) (dnsObjects, error) {
		return dnsObjects{}, session.Sleep(ctx, 100*time.Millisecond)
	}
	var loop sync.WaitGroup
	loop.Go(func() { w.loop(t.Context()) })
	t.Cleanup(loop.Wait)
	return world{w, h, t}
}

// setProxy gives the node a kube-proxy pod with the given status, or none. A user's pod is always crashing.
func (w world) setProxy(status string) {
	const format = `{"metadata":{"namespace":"kube-system","name":"%[1]s-x","uid":"%[1]s","ownerReferences":[{"kind":"DaemonSet","name":%[1]q}]},"status":{%s}}`
	pods := []pod{decode[pod](w.t, fmt.Sprintf(format, "log-shipper", crashing()))}
	if status != "" {
		pods = append(pods, decode[pod](w.t, fmt.Sprintf(format, kubeProxy, status)))
	}
	w.update(func() { w.pods[kubeSystem] = pods })
}

func crashing() string {
	return containers(2, waiting("CrashLoopBackOff", ""), exited(1, "Error", 2, 1))
}

func (w world) setHost(change func(*fakeHost)) {
	w.fakeHost.mu.Lock()
	defer w.fakeHost.mu.Unlock()
	change(w.fakeHost)
}

func summary(checks []member.Check) string {
	var lines []string
	for _, c := range checks {
		lines = append(lines, c.Name+": "+c.Text)
	}
	return strings.Join(lines, "\n")
}

// expect requires the report to appear within the deadline and to persist, or never if want is empty.
func (w world) expect(want string, deadline, duration int) {
	w.t.Helper()
	for second := 1; second <= duration; second++ {
		time.Sleep(time.Second)
		synctest.Wait()
		if got := summary(w.Failed()); got != want && (second >= deadline || got != "") {
			w.t.Fatalf("after %d s: got %q, want %q", second, got, want)
		}
	}
}

const crashLooping = "system-pod: pod kube-system/kube-proxy-x is crash-looping: container main exited with code 1 (Error)"

func TestFaults(t *testing.T) {
	status := func(w world, change func(*member.Status)) { w.session.Board.Update(change) }
	for name, test := range map[string]struct {
		fault func(world)
		want  string
	}{
		"crash loop":    {func(w world) { w.setProxy(crashing()) }, crashLooping},
		"missing":       {func(w world) { w.setProxy("") }, "system-pod: DaemonSet kube-system/kube-proxy has no pod on this node"},
		"hung":          {func(w world) { w.setHost(func(h *fakeHost) { h.latency = time.Hour }) }, "kube-proxy: kube-proxy (pod kube-system/kube-proxy-x) is not responding"},
		"not syncing":   {func(w world) { w.setHost(func(h *fakeHost) { h.code = 503 }) }, "kube-proxy: kube-proxy (pod kube-system/kube-proxy-x) has stopped syncing its rules"},
		"no DNS":        {func(w world) { w.update(func() { w.dns = dnsDown }) }, "cluster-dns-pods: Service kube-system/kube-dns does not exist"},
		"starved":       {func(w world) { w.setHost(func(h *fakeHost) { h.latency, h.starved = time.Hour, true }) }, ""},
		"maybe starved": {func(w world) { w.setHost(func(h *fakeHost) { h.latency, h.noPSI = time.Hour, true }) }, ""},
		"watch lost":    {func(w world) { w.update(func() { clear(w.pods); w.dns = dnsUnknown }) }, ""},
		"rollout": {func(w world) {
			w.setProxy("")
			time.AfterFunc(8*time.Second, func() { w.setProxy(`"phase":"Pending"`) })
			time.AfterFunc(time.Minute, func() { w.setProxy(containers(0, running(0), "{}")) })
		}, ""},
		"upgrade": {func(w world) {
			status(w, func(s *member.Status) { s.Upkeep.State = member.UpkeepRunning })
			w.setProxy(crashing())
		}, ""},
		"node deleted": {func(w world) {
			status(w, func(s *member.Status) { s.Phase = member.Waiting })
			w.setProxy("")
			w.update(func() { w.dns = dnsDown })
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.expect("", 0, 2)
				repair := func() {
					w.setHost(func(h *fakeHost) { h.code, h.latency = http.StatusOK, time.Millisecond })
					w.setProxy(containers(0, running(0), "{}"))
					w.update(func() { w.dns = dnsReady })
				}
				repair()
				w.expect("", 0, 40) // still within startGrace, but the components have worked
				if w.requests > 10 {
					t.Errorf("%d idle requests in 40 s", w.requests)
				}
				test.fault(w)
				w.expect(test.want, 19, 240)
				repair()
				time.Sleep(checkInterval)
				w.expect("", 0, 30)
			})
		})
	}
}

func TestComponentsGetTimeAfterABoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.setProxy(containers(0, running(86400), "{}")) // the status from before the boot
		w.expect("", 0, 10)
		w.setProxy(crashing())
		w.expect("", 0, 110)
		w.expect(crashLooping, 15, 30)
	})
}

func TestWithRealAPIServer(t *testing.T) {
	if testing.Short() {
		t.Skip("starts an API server; run without -short")
	}
	api := apiserver.Start(t).API()
	call := func(method string, p kubeapi.Path, format string, args ...any) {
		t.Helper()
		if err := api.Call(t.Context(), method, p, fmt.Appendf(nil, format, args...), nil); err != nil {
			t.Fatal(err)
		}
	}
	system := kubeapi.At("/api/v1/namespaces/kube-system")
	call("POST", system.Object("serviceaccounts"), `{"metadata":{"name":"default"}}`)
	for name, p := range map[string]struct{ node, kind, owner, status string }{
		"coredns-5d78c-a": {"w1", "ReplicaSet", "coredns-5d78c", containers(0, waiting("ErrImagePull", ""), "{}")},
		"kube-proxy-a":    {"w1", "DaemonSet", kubeProxy, containers(0, running(600), "{}")},
		"kube-proxy-b":    {"w2", "DaemonSet", kubeProxy, crashing()},
	} {
		call("POST", system.Object("pods"), `{"metadata":{"name":%q,"labels":{"pod-template-hash":"5d78c"},"ownerReferences":[{"apiVersion":"apps/v1","kind":%q,"name":%q,"uid":"1"}]},
			"spec":{"nodeName":%q,"containers":[{"name":"main","image":"example.net/main:v1"}]}}`, name, p.kind, p.owner, p.node)
		call("PATCH", system.Object("pods").Object(name).Object("status"), `{"status":{"phase":"Running",%s}}`, p.status)
	}
	call("POST", system.Object("services"), `{"metadata":{"name":"kube-dns"},"spec":{"selector":{"k8s-app":"kube-dns"},"ports":[{"port":53}]}}`)
	call("POST", kubeapi.At("/apis/apps/v1/namespaces/kube-system/deployments"), `{"metadata":{"name":"coredns"},"spec":{"replicas":0,"selector":{"matchLabels":{"k8s-app":"kube-dns"}},
		"template":{"metadata":{"labels":{"k8s-app":"kube-dns"}},"spec":{"containers":[{"name":"main","image":"x"}]}}}}`)

	w := newWatcher(&fakeHost{api: api, code: http.StatusOK})
	ctx, stop := context.WithCancel(t.Context())
	var run sync.WaitGroup
	defer run.Wait()
	defer stop()
	run.Go(func() { w.Run(ctx, true) })
	// The symptoms are compared, because the reports would take as long as their patience.
	await := func(want ...string) {
		t.Helper()
		var got []string
		for deadline := time.After(time.Minute); fmt.Sprint(got) != fmt.Sprint(want); {
			select {
			case <-deadline:
				t.Fatalf("got %q, want %q", got, want)
			case <-time.After(20 * time.Millisecond):
			}
			w.mu.Lock()
			got = nil
			for _, s := range w.symptoms {
				got = append(got, s.text)
			}
			w.mu.Unlock()
		}
	}
	const noFlannel, noImage = "DaemonSet kube-flannel/kube-flannel-ds has no pod on this node", "pod kube-system/coredns-5d78c-a cannot pull image example.net/main:v1"
	await(noFlannel, noImage, "the cluster DNS has no pods: Deployment kube-system/coredns is scaled to 0")
	call("POST", kubeapi.At("/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices"),
		`{"metadata":{"name":"other-dns","labels":{"kubernetes.io/service-name":"kube-dns"}},"addressType":"IPv4","endpoints":[{"addresses":["10.244.1.2"],"conditions":{"ready":true}}]}`)
	await(noFlannel, noImage)
}
