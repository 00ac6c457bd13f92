package podnetwork

import (
	"os"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestCalico(t *testing.T) {
	input, err := os.ReadFile("testdata/calico-input.yaml")
	if err != nil {
		t.Fatal(err)
	}
	lock := []cluster.Pin{{Name: "calico-node", Version: "v3.32.1", AMD64: cluster.Digest{SHA256: strings.Repeat("a", 64)}}}
	for name, kubernetes := range map[string]string{
		"calico-ipv4": "    kubeProxy: {mode: nftables}",
		"calico-ipv6": "    podSubnets: [\"fd01::/48\"]\n    serviceSubnets: [\"fd98::/108\"]",
	} {
		got, err := Calico(input, parsed(t, kubernetes, "podNetwork: calico"), lock)
		if err != nil {
			t.Fatal(err)
		}
		compare(t, name, got)
	}
	for changed, want := range map[string]string{
		"DaemonSet":   `is missing ["DaemonSet calico-node"]`,
		"calico-ipam": "cni_network_config has no",
		"calico/cni":  `unexpected image "quay.io/other:v3.32.1"`,
	} {
		_, err := Calico([]byte(strings.Replace(string(input), changed, "other", 1)), parsed(t, "", "podNetwork: calico"), nil)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("without %s: %v", changed, err)
		}
	}
}

func TestCalicoBlockSize(t *testing.T) {
	spec := parsed(t, "    podSubnets: [10.8.0.0/14, \"fd01::/48\"]\n    serviceSubnets: [10.96.0.0/16, \"fd98::/108\"]\n    nodePrefixLength: {ipv4: 23, ipv6: 64}", "podNetwork: calico")
	env := Latest.calicoNode(spec.Kubernetes)
	if v4, v6 := env["CALICO_IPV4POOL_BLOCK_SIZE"], env["CALICO_IPV6POOL_BLOCK_SIZE"]; v4 != "23" || v6 != "116" {
		t.Errorf("got block sizes %q and %q, want 23 and Calico's limit of 116", v4, v6)
	}
}
