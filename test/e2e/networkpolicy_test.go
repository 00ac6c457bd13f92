package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/rig"
)

// policyPod is a real pod that answers HTTP, and from whose network namespace a test connects.
type policyPod struct {
	namespace, name string
	on              *rig.Server
	port            string
	addresses       []string
}

func (c *formation) applyManifest(manifest string) {
	c.t.Helper()
	c.must(c.servers[0].WriteFile(c.ctx, "/run/policy.yaml", []byte("---\n"+manifest), 0o600))
	c.sh(c.servers[0], "kubectl apply --server-side -f /run/policy.yaml")
}

func (p *policyPod) manifest(name, labels string) string {
	return fmt.Sprintf(`---
apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: %s, labels: {%s}}
spec:
  nodeName: %s
  tolerations: [{operator: Exists}]
  containers: [{name: web, image: %q, imagePullPolicy: Never, args: ["--listen=:%s"]}]
`, name, p.namespace, labels, p.on.Name, images.WebImage, p.port)
}

func (c *formation) awaitAddresses(pods ...*policyPod) {
	c.t.Helper()
	for _, p := range pods {
		c.eventually(3*time.Minute, "pod "+p.name+" to have an address", func() error {
			out, err := c.servers[0].Exec(c.ctx, "kubectl", "-n", p.namespace, "get", "pod", p.name, "-o", "jsonpath={.status.podIPs[*].ip}")
			if p.addresses = strings.Fields(out); err == nil && len(p.addresses) == 0 {
				return errors.New("it has none")
			}
			return err
		})
	}
}

// awaitTraffic waits until the clients reach every address of a pod, or until their connections time out.
func (c *formation) awaitTraffic(flows bool, to *policyPod, clients ...*policyPod) {
	c.t.Helper()
	// 28 is curl's exit status for a timeout. A refused connection would not be the work of a policy.
	want := map[bool]string{true: "0", false: "28"}[flows]
	const script = `pod=$(crictl pods --namespace %s --name '^%s$' --state ready -q)
nsenter --net=/proc/$(crictl inspectp "$pod" | jq .info.pid)/ns/net sh -c 'curl -sf -o /dev/null --connect-timeout 1.5 -m 20 "http://%s"; echo $?'`
	for _, from := range clients {
		for _, address := range to.addresses {
			c.eventually(2*time.Minute, fmt.Sprintf("curl from %s to %s (%s) to exit with %s", from.name, to.name, address, want), func() error {
				out, err := from.on.Exec(c.ctx, "sh", "-ec", fmt.Sprintf(script, from.namespace, from.name, net.JoinHostPort(address, to.port)))
				if got := strings.TrimSpace(out); err == nil && got != want {
					return errors.New("it exits with " + got)
				}
				return err
			})
		}
	}
}

func denyAll(namespace string) string {
	return `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny-all, namespace: ` + namespace + `},
spec: {podSelector: {}, policyTypes: [Ingress, Egress]}}`
}

// allowFriend lets the pod friend reach the pod shop. The other pods may send, so it is shop that refuses them.
const allowFriend = `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: allow-friend, namespace: policies},
spec: {podSelector: {matchLabels: {app: shop}}, ingress: [{from: [{podSelector: {matchLabels: {app: friend}}}], ports: [{port: 8080}]}]}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: allow-egress, namespace: policies},
spec: {podSelector: {}, policyTypes: [Egress], egress: [{}]}}`

// testNetworkPolicy leaves the policies in place, and returns a pod and a client that they keep apart.
func testNetworkPolicy(t *testing.T, c *formation, a, b *rig.Server) (shop, stranger *policyPod) {
	c.t = t
	began := time.Now()
	manifest := "apiVersion: v1\nkind: Namespace\nmetadata: {name: policies}\n---\napiVersion: v1\nkind: ServiceAccount\nmetadata: {name: default, namespace: policies}\n"
	pod := func(name string, on *rig.Server) *policyPod {
		p := &policyPod{namespace: "policies", name: name, on: on, port: "8080"}
		manifest += p.manifest(name, "app: "+name)
		return p
	}
	shop, friend, stranger, neighbour := pod("shop", a), pod("friend", b), pod("stranger", b), pod("neighbour", a)
	c.applyManifest(manifest)
	c.awaitAddresses(shop, friend, stranger, neighbour)
	c.awaitTraffic(true, shop, friend, stranger, neighbour)
	c.applyManifest(denyAll("policies"))
	c.awaitTraffic(false, shop, friend)
	c.applyManifest(allowFriend)
	c.awaitTraffic(true, shop, friend)
	c.awaitTraffic(false, shop, stranger, neighbour)
	t.Logf("the NetworkPolicy test took %s", time.Since(began).Round(100*time.Millisecond))
	return shop, stranger
}

// TestNetworkPolicy enables the enforcer on a running dual-stack cluster, breaks it, and disables it.
func TestNetworkPolicy(t *testing.T) {
	long(t, "forms a cluster and applies two revisions")
	c := form(t, shape{controlPlanes: 1, workers: 1, stack: rig.DualStack, podNetwork: cluster.PodNetworkFlannel})
	c.bootAll()
	c.awaitReady(8 * time.Minute)
	cp, worker := c.servers[0], c.servers[1]
	defer func() {
		if t.Failed() {
			out, err := worker.Exec(c.ctx, "sh", "-c", "tail -n 30 /var/log/pods/*kube-network-policies*/*/*; nft list table inet kube-network-policies")
			t.Log(out, err)
		}
	}()
	off, err := os.ReadFile(filepath.Join(c.rig.Dir(), "cluster.yaml"))
	c.must(err)
	on := replaced(t, string(off), "podNetwork: flannel", "podNetwork: flannel\n    networkPolicy: {enforce: true}")
	c.eventually(time.Minute, "the directory to have the spec", func() error {
		_, err := c.tryApply(cp, off)
		return err
	})
	c.apply(cp, []byte(on), "--yes")
	c.awaitRevision(3*time.Minute, 1)
	awaitScript := func(s *rig.Server, what, script string) {
		t.Helper()
		c.eventually(3*time.Minute, what+" on "+s.Name, func() error {
			_, err := s.Exec(c.ctx, "sh", "-ec", script)
			return err
		})
	}
	const enforced = "bootstrap doctor -o json | grep 'NetworkPolicies are enforced'"
	awaitScript(cp, "the enforcer", enforced)
	awaitScript(worker, "the enforcer", enforced)
	shop, stranger := testNetworkPolicy(t, c, worker, cp)

	// The pod stays Running without its rules, so only the agent can notice.
	c.sh(worker, "nft delete table inet kube-network-policies")
	c.awaitSays(cp, 3*time.Minute, worker.Name+": NetworkPolicies are not enforced", "crictl stop $(crictl ps -q --name kube-network-policies)")
	c.sh(worker, "crictl stop $(crictl ps -q --name kube-network-policies)")
	awaitScript(worker, "the restarted enforcer", enforced)
	c.awaitTraffic(false, shop, stranger)

	// Once the queue of a hung enforcer is full, all connections pass, including the probes.
	c.sh(worker, "pkill -STOP -x netpol")
	c.awaitSays(cp, time.Minute, worker.Name+": NetworkPolicies are not enforced", "not reading its queue")
	c.sh(worker, "pkill -CONT -x netpol")
	c.awaitTraffic(false, shop, stranger)

	testProbesUnderDefaultDeny(c, shop, stranger)

	c.eventually(3*time.Minute, "bootstrap apply", func() error { // the API server has just restarted
		_, err := c.tryApply(cp, off, "--yes")
		return err
	})
	c.awaitRevision(3*time.Minute, 2)
	for _, s := range c.servers {
		awaitScript(s, "the enforcer's rules to be removed", "test ! -e "+layout.PolicyEnforcer+"; test -z \"$(nft list tables | grep kube-network-policies)\"")
	}
	c.awaitTraffic(true, shop, stranger)
	awaitScript(cp, "the enforcer's objects to be deleted", `all=$(kubectl get -n kube-system -o name daemonsets,serviceaccounts,clusterroles,clusterrolebindings,networkpolicies)
! echo "$all" | grep -E '/(kube-network-policies|muster-probe)$'`)
}

// testProbesUnderDefaultDeny uses static pods with the label of the probe pods, which answer on their port.
func testProbesUnderDefaultDeny(c *formation, shop, stranger *policyPod) {
	cp, worker := c.servers[0], c.servers[1]
	static := func(name, labels string, on *rig.Server) *policyPod {
		p := &policyPod{namespace: "kube-system", name: name + "-" + on.Name, on: on, port: "9766"}
		c.must(on.WriteFile(c.ctx, layout.Manifests+"/"+name+".yaml", []byte(p.manifest(name, labels)), 0o600))
		return p
	}
	const label = "app.kubernetes.io/name: muster-probe"
	a, b, other := static("labelled", label, cp), static("labelled", label, worker), static("other", "app: other", worker)
	c.awaitAddresses(a, b, other)
	c.awaitTraffic(true, other, a)
	c.applyManifest(denyAll("kube-system"))
	c.awaitTraffic(false, other, a) // so policies apply to mirror pods
	c.awaitTraffic(true, b, a)
	c.awaitTraffic(true, a, b)

	// A pod that starts without an API server has no mirror pod.
	c.sh(cp, "mv "+layout.Manifests+"/kube-apiserver.yaml /run; while test -n \"$(crictl ps -q --name kube-apiserver)\"; do sleep 0.5; done")
	late := static("late", label, cp)
	c.awaitTraffic(true, b, a, late)
	c.awaitTraffic(false, shop, stranger)
	c.sh(cp, "mv /run/kube-apiserver.yaml "+layout.Manifests)
}
