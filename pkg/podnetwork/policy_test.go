package podnetwork

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/internal/enforcer"
	"github.com/mustermetal/muster/pkg/internal/probe"
)

func TestPolicyAddons(t *testing.T) {
	const dualStack = "    podSubnets: [10.56.0.0/16, \"fd01::/48\"]\n    serviceSubnets: [10.57.0.0/20, \"fd98::/108\"]\n    endpoint: {address: \"api.example.net:443\", external: true}"
	for _, tt := range []struct{ golden, kubernetes, network string }{
		{"", "", "podNetwork: none"},
		{"", "", "podNetwork: flannel"},
		{"policy-flannel", "", "podNetwork: flannel, networkPolicy: {enforce: true}"},
		{"policy-dual-stack", dualStack, "podNetwork: flannel, networkPolicy: {enforce: true, image: \"mirror.example.net/netpol:1@sha256:" + strings.Repeat("a", 64) + "\"}"},
		{"policy-calico", "", "podNetwork: calico"},
	} {
		list := Latest.PolicyAddons(parsed(t, tt.kubernetes, tt.network))
		if tt.golden == "" {
			if list != nil {
				t.Errorf("%s: got %+v, want no add-on", tt.network, list)
			}
			continue
		}
		if len(list) != 1 || len(list[0].Wait) > 0 {
			t.Fatalf("%s: got %+v, want one add-on that waits for nothing", tt.network, list)
		}
		compare(t, tt.golden, []byte(list[0].Inline))
	}
}

// These packages are in the same layer, so the manifests cannot use their constants.
func TestPolicyManifestsAgreeWithTheAgent(t *testing.T) {
	for _, want := range []string{
		fmt.Sprintf("--nfqueue-id=%d\n", enforcer.Queue), fmt.Sprintf("{protocol: UDP, port: %d}, {protocol: TCP, port: %[1]d}", probe.Port),
	} {
		if !strings.Contains(enforcerManifest+probePolicy, want) {
			t.Errorf("the manifests lack %q", want)
		}
	}
}
