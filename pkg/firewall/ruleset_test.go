package firewall

import (
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/test/golden"
)

// firewallCluster is a cluster file; tests put text in the place of FIREWALL.
const firewallCluster = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: k8s-bgp}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: packet
  metadata: {url: "http://169.254.169.254"}
  servers: {expect: 5, controlPlanes: 3}
  discovery: [{static: [10.99.14.9, 10.99.14.11]}]
  kubernetes:
    version: v1.36.3
    endpoint: 147.75.194.92:6443
    podSubnets: [172.16.0.0/12]
    serviceSubnets: [192.168.0.0/16]
  network:
    elasticIPs: [{address: 147.75.194.92/32, on: control-planes}]
FIREWALL`

func firewallSpec(t *testing.T, old, new string) cluster.Spec {
	t.Helper()
	if !strings.Contains(firewallCluster, old) {
		t.Fatalf("%q is not in the file", old)
	}
	return parse(t, strings.Replace(strings.Replace(firewallCluster, old, new, 1), "FIREWALL", "", 1))
}

func parse(t *testing.T, text string) cluster.Spec {
	t.Helper()
	c, problems := cluster.Parse("c.yaml", []byte(text))
	if err := cluster.Err(problems); err != nil {
		t.Fatal(err)
	}
	return c.Spec
}

// shapes of servers.
var (
	publicServer = device.Device{Hostname: "cp1", Addresses: []device.Address{
		{Prefix: netip.MustParsePrefix("147.75.100.3/31"), Gateway: netip.MustParseAddr("147.75.100.2"), Public: true},
		{Prefix: netip.MustParsePrefix("2604:1380:1:4f00::3/127"), Gateway: netip.MustParseAddr("2604:1380:1:4f00::2"), Public: true},
		{Prefix: netip.MustParsePrefix("10.99.14.9/31"), Gateway: netip.MustParseAddr("10.99.14.8")},
	}}
	privateServer = device.Device{Hostname: "cp1", Addresses: []device.Address{
		{Prefix: netip.MustParsePrefix("10.99.14.9/31"), Gateway: netip.MustParseAddr("10.99.14.8")},
	}}
	// A private network of addresses that are not private to everybody.
	ownRange = device.Device{Hostname: "cp1", Addresses: []device.Address{
		{Prefix: netip.MustParsePrefix("147.75.100.3/31"), Gateway: netip.MustParseAddr("147.75.100.2"), Public: true},
		{Prefix: netip.MustParsePrefix("198.18.7.9/24"), Gateway: netip.MustParseAddr("198.18.7.1")},
	}}
)

// plans returns a firewall for each kind of cluster file, by the name of its files in testdata.
func plans(t *testing.T) map[string]plan.Firewall {
	out := map[string]plan.Firewall{}
	for _, tt := range []struct {
		name, old, new string
		device         device.Device
	}{
		{"public", "FIREWALL", "", publicServer},
		{"flannel", "FIREWALL", "    podNetwork: flannel\n", publicServer},
		{"private-on", "FIREWALL", "    firewall: {mode: on}\n", privateServer},
		{"metadata-root", "FIREWALL", "    firewall: {metadata: root}\n", privateServer},
		{"off", "FIREWALL", "    firewall: {mode: off}\n", publicServer},
		{"narrow", "FIREWALL", "    firewall:\n      apiServerFrom: [185.1.2.0/24, '2a02:100::/32']\n      allow: [{port: 30443, from: [0.0.0.0/0, '::/0']}, {port: 30000, through: 30099, from: [185.1.2.0/24]}]\n", publicServer},
		{"own-range", "FIREWALL", "    firewall: {trusted: [198.18.0.0/15]}\n", ownRange},
		{"external", "    endpoint: 147.75.194.92:6443", "    endpoint: {address: 'api.example.net:443', external: true}", publicServer},
		{"dual-stack", "    podSubnets: [172.16.0.0/12]\n    serviceSubnets: [192.168.0.0/16]\n  network:\n    elasticIPs: [", "    podSubnets: [172.16.0.0/12, 'fd00:10::/56']\n    serviceSubnets: [192.168.0.0/16, 'fd00:20::/108']\n  network:\n    elasticIPs: [{address: '2604:1380:1::92/128', on: control-planes}, ", publicServer},
		{"metadata-by-name", `"http://169.254.169.254"`, `"https://metadata.example.net"`, publicServer},
		{"other-metadata", `"http://169.254.169.254"`, `"http://10.1.2.3:50061"`, publicServer},
	} {
		out[tt.name] = plan.FirewallFor(firewallSpec(t, tt.old, tt.new), tt.device)
	}
	return out
}

func TestTables(t *testing.T) {
	for name, f := range plans(t) {
		if f.Wanted() {
			golden.Compare(t, filepath.Join("testdata", "tables", name+".nft"), tableFor(f).String())
		} else if table := tableFor(f); table != nil {
			t.Errorf("%s: got a table:\n%s", name, table)
		}
	}
}
