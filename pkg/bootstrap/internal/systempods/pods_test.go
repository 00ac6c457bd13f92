package systempods

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return v
}

func ago(seconds int) string {
	return time.Now().Add(-time.Duration(seconds) * time.Second).UTC().Format(time.RFC3339)
}

func running(since int) string { return fmt.Sprintf(`{"running":{"startedAt":%q}}`, ago(since)) }

func waiting(reason, message string) string {
	return fmt.Sprintf(`{"waiting":{"reason":%q,"message":%q}}`, reason, message)
}

func exited(code int, reason string, started, finished int) string {
	return fmt.Sprintf(`{"terminated":{"exitCode":%d,"reason":%q,"startedAt":%q,"finishedAt":%q}}`, code, reason, ago(started), ago(finished))
}

func statuses(restarts int, state, last string) string {
	return fmt.Sprintf(`[{"name":"main","image":"example.net/main:v1","imageID":"","ready":false,"restartCount":%d,"state":%s,"lastState":%s}]`, restarts, state, last)
}

func containers(restarts int, state, last string) string {
	return `"containerStatuses":` + statuses(restarts, state, last)
}

func TestPodSymptom(t *testing.T) {
	const crashed = "is crash-looping: container main exited with code 1 (Error)"
	backOff := waiting("CrashLoopBackOff", "back-off 10s restarting failed container")
	now := time.Now()
	for name, test := range map[string]struct {
		status, want string
		patience     time.Duration
	}{
		"running but not ready":   {status: containers(0, running(600), "{}")},
		"first crash":             {status: containers(0, exited(1, "Error", 2, 1), "{}")},
		"restarted once":          {status: containers(1, running(1), exited(1, "Error", 3, 2))},
		"killed after a long run": {status: containers(7, backOff, exited(137, "Error", 500, 2))},
		"rebooted":                {status: containers(3, exited(255, "Unknown", 20, 1), "{}")},
		"recovered":               {status: containers(4, running(12), exited(1, "Error", 60, 59))},
		"init container repeated": {status: `"initContainerStatuses":` + statuses(2, exited(0, "Completed", 2, 1), "{}")},
		"second crash":            {containers(1, exited(1, "Error", 2, 1), exited(1, "Error", 4, 3)), crashed, 5 * time.Second},
		"backing off":             {containers(1, backOff, exited(1, "Error", 2, 1)), crashed, 5 * time.Second},
		"between crashes":         {containers(2, running(1), exited(1, "Error", 12, 11)), crashed, 5 * time.Second},
		"init container crashes":  {`"initContainerStatuses":` + statuses(2, backOff, exited(1, "Error", 2, 1)), crashed, 5 * time.Second},
		"slow loop":               {containers(3, backOff, exited(137, "OOMKilled", 200, 18)), "is crash-looping: container main exited with code 137 (OOMKilled)", 5 * time.Second},
		"no such command":         {containers(1, backOff, exited(128, "StartError", 1e9, 1)), "is crash-looping: container main exited with code 128 (StartError)", 5 * time.Second},
		"pull fails":              {containers(0, waiting("ImagePullBackOff", ""), "{}"), "cannot pull image example.net/main:v1", 5 * time.Second},
		"bad configuration":       {containers(0, waiting("CreateContainerConfigError", "no key\b."), "{}"), "cannot start container main (CreateContainerConfigError: no key", briefly},
		"runtime overloaded":      {containers(0, waiting("CreateContainerError", "context deadline exceeded"), "{}"), "cannot start container main", slowly},
		"no sandbox":              {`"phase":"Pending","conditions":[{"type":"PodReadyToStartContainers","status":"False"}]`, "cannot be created", slowly / 2},
		"pulling":                 {`"phase":"Pending",` + containers(0, waiting("ContainerCreating", ""), "{}"), "is not starting", 2 * slowly},
	} {
		p := decode[pod](t, `{"metadata":{"name":"p"},"status":{`+test.status+`}}`)
		s, found := podSymptom(component{namespace: "ns"}, p, now)
		if found != (test.want != "") || found && (!strings.HasPrefix(s.text, "pod ns/p "+test.want) || s.patience != test.patience || strings.Contains(s.text, "\b")) {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}

func TestComponents(t *testing.T) {
	for _, test := range []struct{ network, skip, want string }{ // * marks a pod that every node needs
		{cluster.PodNetworkFlannel, "", "kube-proxy* kube-flannel-ds* kube-network-policies coredns"},
		{cluster.PodNetworkCalico, "addon/coredns", "kube-proxy* calico-node* calico-kube-controllers"},
		{"none", "", "kube-proxy coredns"},
		{"none", "addon/kube-proxy", "coredns"},
		{"none", "addon", ""},
	} {
		var spec cluster.Spec
		spec.Network.PodNetwork, spec.Kubernetes.SkipPhases = test.network, []string{test.skip}
		var names []string
		for _, c := range components(spec) {
			names = append(names, c.name+strings.Repeat("*", min(1, len(c.recreate))))
		}
		if got := strings.Join(names, " "); got != test.want {
			t.Errorf("%s without %q: %s", test.network, test.skip, got)
		}
	}
}

func TestHealthAddress(t *testing.T) {
	for value, want := range map[any]string{
		nil: "127.0.0.1:10256", "0.0.0.0:1234": "10.0.0.1:1234", "0.0.0.0": "10.0.0.1:10256", "[::1]:99": "[::1]:99",
		"": "invalid AddrPort", 7: "invalid AddrPort", "192.0.2.1:10256": "invalid AddrPort",
	} {
		var k cluster.Kubernetes
		if value != nil {
			k.KubeProxy = map[string]any{"healthzBindAddress": value}
		}
		if got := healthAddress(k, netip.MustParseAddr("10.0.0.1")).String(); got != want {
			t.Errorf("%v: got %s, want %s", value, got, want)
		}
	}
}

func TestDNSSymptom(t *testing.T) {
	const (
		service    = `"Service":{"spec":{"selector":{"k8s-app":"kube-dns"}}}`
		template   = `"template":{"metadata":{"labels":{"k8s-app":"kube-dns"}}}`
		deployment = `"Deployment":{"spec":{"replicas":2,` + template + `}}`
	)
	for objects, want := range map[string]string{
		deployment: "kube-dns does not exist",
		service:    "coredns does not exist",
		service + `,"Deployment":{"spec":{"replicas":0,` + template + `}}`:                                                                                                  "scaled to 0",
		`"Service":{"spec":{"selector":{"k8s-app":"dns"}}},` + deployment:                                                                                                   "selector does not match",
		service + `,"Deployment":{"spec":{"replicas":2,` + template + `},"status":{"conditions":[{"type":"ReplicaFailure","status":"True","message":"exceeded quota"}]}}`:   "cannot be created (exceeded quota)",
		service + "," + deployment + `,"Pods":[{"status":{"conditions":[{"type":"PodScheduled","status":"False","reason":"Unschedulable","message":"0/5 nodes match."}]}}]`: "cannot be scheduled (0/5 nodes match)",
		service + "," + deployment + `,"Pods":[{"status":{"phase":"Running","conditions":[{"type":"PodScheduled","status":"True"},{"type":"Ready","status":"False"}]}}]`:    "",
		service + "," + deployment: "", // the controllers are about to create the pods
	} {
		if s, found := decode[dnsObjects](t, "{"+objects+"}").symptom(); found != (want != "") || !strings.Contains(s.text, want) {
			t.Errorf("got %q, want %q for %s", s.text, want, objects)
		}
	}
}
