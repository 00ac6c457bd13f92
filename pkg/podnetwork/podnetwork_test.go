package podnetwork

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
)

var update = flag.Bool("update", false, "write the golden files")

// parsed is a cluster file with some lines below spec.kubernetes and podNetwork.
func parsed(t *testing.T, kubernetes, podNetwork string) cluster.Spec {
	t.Helper()
	text := `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: a}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: packet
  metadata: {url: "http://169.254.169.254"}
  servers: {expect: 3, controlPlanes: 1}
  discovery: [{multicast: true}]
  kubernetes:
    version: v1.36.3
` + kubernetes + `
  network: {` + podNetwork + `}
`
	c, problems := cluster.Parse("cluster.yaml", []byte(text))
	if err := cluster.Err(problems); err != nil {
		t.Fatal(err)
	}
	return c.Spec
}

// TestManifest compares manifests with reviewed ones. Type of the backend, and that it has
// no number or port by default, must stay as they are (Addon).
func TestManifest(t *testing.T) {
	sum := func(digit string) cluster.Digest { return cluster.Digest{SHA256: strings.Repeat(digit, 64), Size: 1} }
	for name, tt := range map[string]struct {
		kubernetes string
		flannel    string
		encryption string
		lock       []cluster.Pin
	}{
		"mtu-and-port": {kubernetes: "    kubeProxy: {mode: iptables}", flannel: "mtu: 1400, port: 4790"},
		"one":          {kubernetes: "    podSubnets: [172.16.0.0/12]"},
		"pinned": {
			kubernetes: "    endpoint: {address: \"api.example.net:443\", external: true}\n    kubeProxy: {mode: nftables}",
			lock: []cluster.Pin{
				{Name: "flannel", Version: "v0.28.11", AMD64: sum("a"), ARM64: sum("a")},
				{Name: "flannel-cni-plugin", Version: "v0.0.1", AMD64: sum("b")}, // of another version: not this image
			},
		},
		"wireguard": {
			kubernetes: "    podSubnets: [10.244.0.0/16, \"fd01::/48\"]\n    serviceSubnets: [10.96.0.0/16, \"fd98::/108\"]",
			flannel:    "mtu: 1400", encryption: ", podEncryption: wireguard",
		},
		"ipv6-first": {kubernetes: "    podSubnets: [\"fd01::/48\", 10.244.0.0/16]\n    serviceSubnets: [\"fd98::/108\", 10.96.0.0/16]"},
	} {
		t.Run(name, func(t *testing.T) {
			got := Manifest(parsed(t, tt.kubernetes, "podNetwork: flannel, flannel: {"+tt.flannel+"}"+tt.encryption), tt.lock)
			compare(t, name, got)
		})
	}
}

// TestAddon: what is applied is as good as what operators write, and only where it is
// asked for.
func TestAddon(t *testing.T) {
	for _, none := range []string{"", "podNetwork: none"} {
		if a, ours := Addon(parsed(t, "", none)); ours {
			t.Errorf("%q: add-on %q", none, a.Name)
		}
	}
	a, ours := Addon(parsed(t, "", "podNetwork: flannel"))
	if !ours {
		t.Fatal("no add-on")
	}
	c := cluster.Cluster{APIVersion: cluster.APIVersion, Kind: cluster.Kind, Metadata: cluster.Metadata{Name: "a"}, Spec: parsed(t, "", "")}
	a.Name = "as-an-operator"
	c.Spec.Addons = []cluster.Addon{a}
	data, err := cluster.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	if _, problems := cluster.Parse("cluster.yaml", data); cluster.Err(problems) != nil {
		t.Error(cluster.Err(problems))
	}
}

func compare(t *testing.T, name string, got []byte) {
	t.Helper()
	golden := filepath.Join("testdata", name+".yaml")
	if *update {
		if err := os.WriteFile(golden, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("go test -update writes it (-want +got):\n%s", diff)
	}
}
