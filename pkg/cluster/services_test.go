package cluster

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestOwnServices: what the file says for network.bgp.services: builtin.
func TestOwnServices(t *testing.T) {
	const pools = "    loadBalancer: {pools: [{name: public, addresses: [147.75.40.8/29]}]}\n"
	for _, row := range []struct {
		name, network string
		want          []string
	}{
		{"all of it", "    bgp: {services: builtin, maxPrefixes: 5}\n    loadBalancer: {class: own, pools: [{name: a, addresses: [147.75.40.8/29]}, {name: b, addresses: [147.75.40.16/29], retired: true}]}\n", nil},
		{"no pool", "    bgp: {services: builtin}\n", []string{
			"18:3: spec.network.loadBalancer.pools: is missing (set spec.network.loadBalancer.pools: [{name: public, addresses: [147.75.40.8/29]}] with your own range, or remove spec.network.bgp.services)",
		}},
		{"a namespace", "    bgp: {services: builtin, namespace: x}\n" + pools, []string{
			"19:41: spec.network.bgp.namespace: only applies to a speaker that you install yourself, but network.bgp.services is set to builtin (remove it, or set spec.network.bgp.services to metallb, calico or cilium)",
		}},
		{"for another speaker", "    bgp: {services: metallb, maxPrefixes: 5}\n    loadBalancer: {class: any, pools: [{name: a, addresses: [147.75.40.8/29], retired: true}]}\n", []string{
			"19:43: spec.network.bgp.maxPrefixes: requires services: builtin, but network.bgp.services is set to metallb (remove it, or set spec.network.bgp.services: builtin)",
			"20:27: spec.network.loadBalancer.class: requires services: builtin, but network.bgp.services is set to metallb (remove it, or set spec.network.bgp.services: builtin)",
			"20:88: spec.network.loadBalancer.pools[0].retired: requires services: builtin, but network.bgp.services is set to metallb (remove it, or set spec.network.bgp.services: builtin)",
		}},
		{"every pool is retired", "    bgp: {services: builtin}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29], retired: true}]}\n", []string{
			"20:27: warning: spec.network.loadBalancer.pools: new Services cannot be assigned an address: every pool is retired (add a pool that is not retired)",
		}},
		{"a family without Services", "    bgp: {services: builtin}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29, '2604:1380:1::/64']}]}\n", []string{
			"20:66: warning: spec.network.loadBalancer.pools[0].addresses[1]: 2604:1380:1::/64 will not be used: Services in this cluster are IPv4-only (remove it; in a new cluster, add an IPv6 range to serviceSubnets and podSubnets)",
		}},
		{"no prefix at all", "    bgp: {services: builtin, maxPrefixes: 0}\n" + pools, []string{
			"19:43: spec.network.bgp.maxPrefixes: invalid value 0: must be at least 1 (remove it, or use the number of prefixes that your routers accept per server)",
		}},
		{"prefixes for Elastic IPs only", "    bgp: {services: builtin, maxPrefixes: 1}\n" + pools, []string{
			"19:43: spec.network.bgp.maxPrefixes: no prefixes are left for Services: routers accept 1 per server, and the Elastic IPs use 1 (use 2 or more if your routers accept that many, or remove an Elastic IP)",
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			_, problems := parseAndFollow(t, []byte(strings.Replace(good, "  network:\n", "  network:\n"+row.network, 1)))
			var got []string
			for _, p := range problems {
				got = append(got, strings.TrimPrefix(p.String(), "c.yaml:"))
			}
			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
}

// Where every server is a control plane, Services need those that run pods.
func TestServicesOnControlPlanes(t *testing.T) {
	const skipped = `spec.network.bgp.services: Services will not be announced until a worker joins: every server is a control plane, and muster skips control planes because kubeadm labels them node.kubernetes.io/exclude-from-external-load-balancers`
	for workloads, want := range map[string]string{"workers": skipped, "all": ""} {
		file := strings.Replace(good, "expect: 5", "expect: 3\n    workloads: "+workloads, 1)
		file = strings.Replace(file, "  network:\n", "  network:\n    bgp: {services: builtin}\n    loadBalancer: {pools: [{name: public, addresses: [147.75.40.8/29]}]}\n", 1)
		got := ""
		_, problems := parseAndFollow(t, []byte(file))
		for _, p := range problems {
			got += p.Path + ": " + p.Message
		}
		if got != want {
			t.Errorf("workloads: %s: %q, want %q", workloads, got, want)
		}
	}
}

func TestPrefixLimit(t *testing.T) {
	for _, row := range []struct {
		given    int
		platform string
		want     int
	}{{0, PlatformPacket, 10}, {0, PlatformStatic, 0}, {20, PlatformPacket, 20}, {3, PlatformEC2, 3}} {
		if got := (BGP{MaxPrefixes: row.given}).PrefixLimit(row.platform); got != row.want {
			t.Errorf("maxPrefixes %d on %s: %d, want %d", row.given, row.platform, got, row.want)
		}
	}
}
