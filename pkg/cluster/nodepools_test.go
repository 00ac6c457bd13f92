package cluster

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestNodePools(t *testing.T) {
	const at, planes, all = "network.loadBalancer.pools[0]", "controlPlanes: 3}", "controlPlanes: 3, workloads: all}"
	pool := func(keys string) string {
		return "network: {loadBalancer: {pools: [{name: a, via: nodes" + keys + "}]}}"
	}
	runChecks(t,
		inSpec("", pool(""), planes, all),
		inSpec("", pool(", of: private"), planes, "controlPlanes: 1}"),
		inSpec("warning "+at+".of: use private", pool(", of: public"), planes, all),
		inSpec("", pool(", of: public"), planes, all, "{address: 10.0.1.3/24}", "{address: 10.0.1.3/24}, {address: 147.75.40.9/31, public: true}"),
	)
}

func TestPrivatePoolOnPublicNodes(t *testing.T) {
	for addresses, warns := range map[string]bool{
		"{address: 65.108.1.9/26}":                         true,
		"{address: 65.108.1.9/26, public: true}":           true,
		"{address: 65.108.1.9/26}, {address: 10.0.0.9/24}": false,
	} {
		_, problems := parseAndFollow(t, []byte(`apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: rented}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: static
  static: [{match: {hostname: a}, id: a, hostname: a, addresses: [`+addresses+`]}]
  servers: {expect: 1, controlPlanes: 1, workloads: all}
  kubernetes: {version: v1.36.3}
  network:
    nodeAddress: public
    podNetwork: flannel
    podEncryption: wireguard
    loadBalancer: {pools: [{name: a, via: nodes, of: private}]}
`))
		if got := fmt.Sprint(problems); strings.Contains(got, "no server in spec.static has a private address") != warns || !warns && len(problems) > 0 {
			t.Errorf("%s: %s", addresses, got)
		}
	}
}

func TestNodeServicesPageExample(t *testing.T) {
	page, err := os.ReadFile("../../docs/node-services.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "```yaml\nspec:\n")
	example, _, _ = strings.Cut(example, "```")
	c, problems := parseAndFollow(t, []byte(strings.Replace(good, "  network:\n", example, 1)))
	if len(problems) > 0 || len(c.Spec.Network.LoadBalancer.PoolsVia(ViaNodes)) != 1 {
		t.Errorf("pools %+v, problems %v", c.Spec.Network.LoadBalancer.Pools, problems)
	}
}
