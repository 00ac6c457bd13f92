package cluster

import (
	"strings"
	"testing"
)

func TestFlannelSettings(t *testing.T) {
	const ipv6 = `, podSubnets: ["fd01::/48"], serviceSubnets: ["fd98::/108"]`
	for _, tt := range []struct {
		network, kubernetes, ports string
		port                       uint16
		problem                    string
	}{
		{network: "podNetwork: flannel", port: 8472},
		{network: "podNetwork: calico", port: 4789},
		{network: "podNetwork: flannel, flannel: {mtu: 9000, port: 4789}", port: 4789},
		{network: "podNetwork: flannel, flannel: {port: 4790}", ports: "gossip: 8472", port: 4790},
		{network: "podNetwork: flannel, flannel: {mtu: 1300}", port: 8472},
		{network: "podNetwork: flannel, flannel: {mtu: 1300}", kubernetes: ipv6, problem: "mtu: 1300 is out of range: must be between 1330 and 65535"},
		{network: "podNetwork: flannel, flannel: {mtu: 625}", problem: "must be between 626 and 65535"},
		{network: "podNetwork: flannel, flannel: {mtu: 65536}", problem: "must be between 626 and 65535"},
		{network: "podNetwork: flannel, flannel: {port: 53}", problem: "port 53 is used by system services"},
		{network: "podNetwork: flannel, flannel: {port: 5353}", problem: "is used by mDNS"},
		{network: "podNetwork: flannel, flannel: {port: 30001}", problem: "is used by NodePorts"},
		{network: "podNetwork: flannel, flannel: {port: 9760}", problem: "is used by muster (spec.ports)"},
		{network: "podNetwork: flannel, flannel: {port: 7000}", ports: "gossip: 7000", problem: "is used by muster (spec.ports)"},
		{network: "podNetwork: flannel, podEncryption: wireguard, flannel: {mtu: 1400}", ports: "gossip: 8472", port: 51820},
		{network: "podNetwork: flannel, podEncryption: none", ports: "gossip: 51820", port: 8472},
		{network: "podNetwork: flannel, podEncryption: wireguard", ports: "gossip: 51821", problem: "is used by WireGuard"},
		{network: "podNetwork: flannel, podEncryption: wireguard, flannel: {port: 4790}", problem: "is the VXLAN port"},
		{network: "podNetwork: flannel, podEncryption: wireguard, flannel: {mtu: 1330}", kubernetes: ipv6, problem: "must be between 1360 and 65535"},
		{network: "podNetwork: calico, podEncryption: wireguard", problem: "only available with flannel"},
		{network: "podEncryption: wireguard", problem: "only available with flannel"},
		{network: "podNetwork: calico, flannel: {mtu: 1400}", problem: "the pod network is not flannel"},
	} {
		c, problems := Parse("cluster.yaml", []byte(`apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: nocloud
  servers: {expect: 1, controlPlanes: 1}
  kubernetes: {version: v1.36.3`+tt.kubernetes+`}
  ports: {`+tt.ports+`}
  network: {`+tt.network+"}\n"))
		if tt.problem != "" {
			if len(problems) != 1 || !strings.Contains(problems[0].String(), tt.problem) {
				t.Errorf("%s: %v, want %q", tt.network, problems, tt.problem)
			}
			continue
		}
		var tunnel uint16
		for _, l := range c.Spec.Listeners() {
			if strings.Contains(l.What, "pod traffic") {
				tunnel = l.First
			}
		}
		if len(problems) > 0 || tunnel != tt.port {
			t.Errorf("%s: port %d, want %d; problems: %v", tt.network, tunnel, tt.port, problems)
		}
	}
}
