package cluster

import (
	"fmt"
	"strings"
	"testing"
)

// Errors are in testdata/mistakes.txt. These files are valid, with at most one warning.
func TestLinkWarnings(t *testing.T) {
	const (
		vip  = "static K.endpoint: 10.0.1.50:6443 && N.elasticIPs: [{address: 10.0.1.50/32, on: control-planes, via: link}]"
		all  = " && servers.workloads: all"
		pool = "static N.loadBalancer.pools: [{name: a, addresses: [10.0.1.200-10.0.1.220], via: link}]"
		ipv6 = `static N.loadBalancer.pools: [{name: a, addresses: ["fd00::100-fd00::1ff"], via: link}] && N.link.interface: eth1` + all
		away = "static N.elasticIPs: [{address: 10.0.2.50/32, on: control-planes, via: link}]"
	)
	for line, want := range map[string]string{
		vip:                                   "",
		vip + " && K.kubeProxy: {mode: ipvs}": "",
		pool + all:                            "",
		pool + all + " && N.loadBalancer.class: own":                                                              "",
		pool + all + " && K.kubeProxy: {mode: ipvs, ipvs: {strictARP: true}}":                                     "",
		away + " && N.link.interface: eth1":                                                                       "",
		away + " && static[0].addresses[0].address: 10.0.1.1/32 && static[1].addresses[0].address: 10.0.1.2/32":   "",
		"static ports.metrics: 9765":                                                                              "",
		"N.elasticIPs[1]: {address: 10.0.1.50/32, on: control-planes, via: link} && N.bgp.controlPlane: kube-vip": "",
		"N.elasticIPs[1]: {address: 10.0.1.50/32, on: control-planes, via: link} && N.bgp: {services: builtin, maxPrefixes: 2} && N.loadBalancer.pools: [{name: a, addresses: [147.75.40.8/29]}]": "",
		vip + " && static[2].addresses[0].address: 10.0.2.3/24 && servers: {expect: 3, controlPlanes: 1, eligible: {list: [n1]}}":                                                                 "",

		vip + " && static[2].addresses[0].address: 10.0.2.3/24": "cannot move to 1 possible control plane outside its subnet, such as n3",
		vip + " && platform: ec2":                               "a VPC does not forward ARP",
		pool:                                                    "every server is a control plane",
		pool + all + " && N.loadBalancer.pools[0].retired: true": "every pool is retired",
		ipv6:                            "will not be used: Services in this cluster are IPv4-only",
		"static N.link.interface: eth1": "has no effect",
		"static platform: nocloud && K.endpoint: 10.0.1.50:6443 && N.elasticIPs: [10.0.1.50]": "(set spec.network.elasticIPs[0].via: link)",
		"static N.elasticIPs: [10.0.1.50] && N.bgp.controlPlane: none":                        "(set spec.network.elasticIPs[0].via: link)",
	} {
		var got []string
		_, problems := parseAndFollow(t, []byte(edited(t, line)))
		for _, p := range problems {
			// A range of a pool has the same warning for each of its CIDRs.
			if text := fmt.Sprint(p); p.Hint != unchecked && (len(got) == 0 || got[0] != text) {
				got = append(got, text)
			}
		}
		if Err(problems) != nil || len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("%s\ngot %q, want %q", line, got, want)
		}
	}
}

func TestLinkAddressOfAServer(t *testing.T) {
	problems := check(edited(t, "static N.loadBalancer.pools: [{name: a, addresses: [10.0.1.3-10.0.1.9], via: link}]"))
	if want := "pool range 10.0.1.3-10.0.1.9 conflicts with 10.0.1.3, the address of server n3"; !strings.Contains(fmt.Sprint(problems), want) {
		t.Errorf("got %v, want %s", problems, want)
	}
}

// Each of these mistakes has one error, whose hint leads to a valid file.
func TestHabitsFromOtherLoadBalancers(t *testing.T) {
	const (
		vip  = "static K.endpoint: 10.0.1.50:6443 && N.elasticIPs: [{on: control-planes, %s}]"
		pool = "static N.loadBalancer.pools: [{name: a, %s}]"
		one  = "address: 10.0.1.50/32, "
		some = "addresses: [10.0.1.200/30], "
	)
	for _, tt := range []struct{ format, keys, hint string }{
		{vip, one + "via: ARP", "did you mean link?"},
		{vip, one + "via: vrrp", "did you mean link?"},
		{vip, one + "via: nodes", "allowed: bgp, link"},
		{vip, one + "mode: layer2", "remove it and set spec.network.elasticIPs[0].via: link"},
		{vip, one + "arp: true", "remove it and set spec.network.elasticIPs[0].via: link"},
		{vip, one + "via: link, mode: arp", "remove it; via is already set"},
		{vip, "vip: 10.0.1.50, via: link", "did you mean address?"},
		{vip, "address: 10.0.1.50/24, via: link", "use 10.0.1.50/32"},
		{pool, some + "via: l2", "did you mean link?"},
		{pool, some + "via: layer-2", "did you mean link?"},
		{pool, some + "protocol: layer2", "remove it and set spec.network.loadBalancer.pools[0].via: link"},
		{pool, some + "via: link, autoAssign: false", "remove it; manual: true"},
		{pool, "addresses: [10.0.1.200/24], via: link", "use 10.0.1.200/32, or "},
		{"static K.endpoint: 10.0.1.50:6443 && N.virtualIPs: [{on: control-planes, %s}]", one + "via: link", "did you mean elasticIPs?"},
	} {
		line := fmt.Sprintf(tt.format, tt.keys)
		_, problems := parseAndFollow(t, []byte(edited(t, line)))
		if errs := errorsOf(problems); len(errs) != 1 || !strings.HasPrefix(errs[0].Hint, tt.hint) {
			t.Errorf("%s\ngot %v, want one error with the hint %q", line, errs, tt.hint)
		}
	}
}
