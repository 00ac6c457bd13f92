package cluster

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestPublicNodes(t *testing.T) {
	const flannel = "podNetwork: flannel, podEncryption: wireguard"
	for name, tt := range map[string]struct{ network, addresses, discovery, problem string }{
		"unmarked address":          {},
		"marked address":            {addresses: "{address: 147.75.100.3/24, public: true}"},
		"private address first":     {addresses: "{address: 10.0.0.3/24}, {address: 147.75.100.3/24}"},
		"only a private address":    {addresses: "{address: 10.0.0.3/24}", problem: "server cp1 has no public IPv4 address"},
		"only the other family":     {addresses: `{address: "2604:1380::3/64"}`, problem: "server cp1 has no public IPv4 address"},
		"API clients, no endpoint":  {network: flannel + ", firewall: {apiServerFrom: [185.1.2.0/24]}"},
		"firewall off":              {network: flannel + `, firewall: {mode: "off"}`, problem: "cannot be off"},
		"flannel with VXLAN":        {network: "podNetwork: flannel", problem: "unencrypted"},
		"Calico":                    {network: "podNetwork: calico", problem: "Calico without encryption"},
		"the user's pod network":    {network: "podNetwork: none", problem: "warning"},
		"DNS":                       {discovery: "{dns: servers.corp.net}"},
		"multicast":                 {discovery: "{multicast: true}", problem: "other customers"},
		"private subnet":            {discovery: "{subnet: private}", problem: "finds only private addresses"},
		"shared subnet":             {discovery: "{subnet: 147.75.100.0/24}", problem: "servers of other people"},
		"partly trusted subnet":     {network: flannel + ", firewall: {trusted: [147.75.100.0/28]}", discovery: "{subnet: 147.75.100.0/24}", problem: "servers of other people"},
		"subnet that the user owns": {network: flannel + ", firewall: {trusted: [147.75.100.0/24]}", discovery: "{subnet: 147.75.100.0/28}"},
	} {
		_, problems := Parse("cluster.yaml", []byte(`apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: static
  static: [{match: {hostname: cp1}, id: cp1, hostname: cp1, addresses: [`+cmp.Or(tt.addresses, "{address: 147.75.100.3/24}")+`]}]
  servers: {expect: 1, controlPlanes: 1}
  discovery: [`+cmp.Or(tt.discovery, "{static: [147.75.100.3]}")+`]
  kubernetes: {version: v1.36.3}
  network: {nodeAddress: public, `+cmp.Or(tt.network, flannel)+"}\n"))
		if len(problems) != min(len(tt.problem), 1) || len(problems) == 1 && !strings.Contains(problems[0].String(), tt.problem) {
			t.Errorf("%s: %v, want %q", name, problems, tt.problem)
		}
	}
}

func TestPublicServersExample(t *testing.T) {
	page, err := os.ReadFile("../../docs/public-servers.md")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(page)
	if c, problems := Parse("cluster.yaml", example[1]); len(problems) > 0 || !c.Spec.Network.PublicNodes() {
		t.Errorf("problems: %v", problems)
	}
}
