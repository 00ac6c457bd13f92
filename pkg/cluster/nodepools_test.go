package cluster

import (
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
