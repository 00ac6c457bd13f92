package machines

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/google/nftables"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/podnetwork"
	"github.com/mustermetal/muster/test/apiserver"
)

// policyPods have the addresses 10.244.1.2 and up.
var policyPods = []string{"shop", "friend", "stranger"}

const shopPolicy = `{"metadata": {"name": "shop"}, "spec": {"podSelector": {"matchLabels": {"app": "shop"}},
"ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "friend"}}}]}]}}`

func enforcerManifest() []byte {
	var spec cluster.Spec
	spec.Network.PodNetwork, spec.Network.NetworkPolicy.Enforce = cluster.PodNetworkFlannel, true
	return []byte(podnetwork.Latest.PolicyAddons(spec)[0].Inline)
}

// prepareEnforcer starts an API server with the pods and their policy, and puts the enforcer into files.
func prepareEnforcer(t *testing.T, r *rack, files string) {
	unpackImage(t, images.Options{Cache: r.cache, Log: os.Stderr}, "kube-network-policies_", files+"/enforcer")
	access := apiserver.Start(t)
	call := func(method string, path kubeapi.Path, body []byte) {
		must(t, access.API().Call(t.Context(), method, path, body, nil))
	}
	accounts, pods := kubeapi.At("/api/v1/namespaces/kube-system/serviceaccounts"), kubeapi.At("/api/v1/namespaces/default/pods")
	for kind, path := range map[string]kubeapi.Path{
		"ServiceAccount": accounts, "ClusterRole": kubeapi.At("/apis/rbac.authorization.k8s.io/v1/clusterroles"),
		"ClusterRoleBinding": kubeapi.At("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"),
	} {
		var object map[string]any
		manifestObject(t, enforcerManifest(), kind, &object)
		body, err := json.Marshal(object)
		must(t, err)
		call(http.MethodPost, path, body)
	}
	call(http.MethodPost, kubeapi.At("/api/v1/namespaces/default/serviceaccounts"), []byte(`{"metadata": {"name": "default"}}`))
	for i, name := range policyPods {
		pod := fmt.Appendf(nil, `{"metadata": {"name": %q, "labels": {"app": %[1]q}}, "spec": {"nodeName": "node", "containers": [{"name": "a", "image": "a"}]},
"status": {"phase": "Running", "podIP": "10.244.1.%d"}}`, name, i+2)
		call(http.MethodPost, pods, pod)
		call(http.MethodPut, pods.Object(name).Object("status"), pod)
	}
	call(http.MethodPost, kubeapi.At("/apis/networking.k8s.io/v1/namespaces/default/networkpolicies"), []byte(shopPolicy))
	offerAPI(t, r, access, accounts.Object("kube-network-policies"), files)
}

// TestPolicyQueue runs the enforcer with nft_queue, which the kernel of the end-to-end tests may lack.
func TestPolicyQueue(t *testing.T) {
	if !inGuest() {
		r, files := newRack(t, newEmptySite(t), "policy"), t.TempDir()
		prepareEnforcer(t, r, files)
		runInGuest(t, r, files)
		return
	}
	const node, account = namespace("node"), "/var/run/secrets/kubernetes.io"
	t.Log(run(t, "sh", "-ec", fmt.Sprintf("uname -r; modprobe -a virtio_net br_netfilter; ip link set eth0 up; ip address add %s/24 dev eth0; ip route add %s via %s; "+
		"ip netns attach %s 1; ip link add cni0 up type bridge; ip address add 10.244.1.1/24 dev cni0; mkdir -p %s; ln -s %saccount %[5]s/serviceaccount",
		stockAddress, apiService, router, node, account, guestFiles)))
	for i, name := range policyPods {
		pod := newNamespace(t, name)
		node.ip(t, "link add %s up master cni0 type veth peer name eth0 netns %[1]s", name)
		pod.ip(t, "link set eth0 up\naddress add 10.244.1.%d/24 dev eth0", i+2)
	}
	serve(namespace("shop").listen(t, ":80"), func(net.Conn) {})
	await := func(client namespace, want bool) {
		t.Helper()
		eventually(t, fmt.Sprintf("connections from %s succeed: %t", client, want), func() error {
			conn, err := client.dial("tcp", "10.244.1.2:80")
			if err == nil {
				conn.Close()
			}
			switch {
			case want:
				return err
			case os.IsTimeout(err):
				return nil
			}
			return errors.Join(errors.New("the connection did not time out"), err)
		})
	}
	c := daemonContainer(t, enforcerManifest())
	start := func() process {
		p := node.start(t, strings.Fields("env KUBERNETES_SERVICE_PORT=443 KUBERNETES_SERVICE_HOST="+apiService+" "+guestFiles+"enforcer"+c.Command[0]+" "+
			strings.ReplaceAll(strings.Join(c.Args, " "), "$(NODE_NAME)", string(node)))...)
		eventually(t, "the enforcer reads its queue", func() error {
			_, err := os.Stat("/proc/net/netfilter/nfnetlink_queue")
			if err == nil && run(t, "cat", "/proc/net/netfilter/nfnetlink_queue") == "" {
				return errors.New("no queue is open")
			}
			return err
		})
		return p
	}
	hasRules := func() bool {
		rules, err := new(nftables.Conn).GetRules(&nftables.Table{Name: "kube-network-policies", Family: nftables.TableFamilyINet}, &nftables.Chain{Name: "postrouting"})
		must(t, err)
		return len(rules) > 0
	}

	// This is the state that bootstrap doctor reports as a missing module. The test build would fall
	// back to xt_NFQUEUE, so that module stays unavailable throughout.
	const without, fallback = "/etc/modprobe.d/queue.conf", "install xt_NFQUEUE /bin/false\n"
	write(t, without, fallback+"install nft_queue /bin/false\n")
	enforcer := start()
	await("stranger", true)
	if hasRules() {
		t.Fatal("the enforcer has rules without nft_queue")
	}
	enforcer.kill()

	write(t, without, fallback)
	enforcer = start()
	await("stranger", false)
	await("friend", true)
	t.Log(run(t, "grep", "-i", "queue", "/proc/modules"))
	enforcer.kill()
	await("stranger", true)
	if !hasRules() {
		t.Error("the rules have not outlived the enforcer, so the agent need not delete them")
	}
}
