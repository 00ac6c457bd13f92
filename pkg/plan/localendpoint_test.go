package plan

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

func TestLocalEndpointOpensAPIServerOnlyOnRequest(t *testing.T) {
	var spec cluster.Spec
	spec.Kubernetes.Endpoint = cluster.Endpoint{Address: "api.lab.internal:6443", Local: true}
	if f := FirewallFor(spec, device.Device{}); f.AnyAddress || len(f.APIServerFrom) > 0 {
		t.Errorf("by default: %+v", f)
	}
	office := []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
	spec.Network.Firewall.APIServerFrom = office
	if f := FirewallFor(spec, device.Device{}); !f.AnyAddress || !slices.Equal(f.APIServerFrom, office) {
		t.Errorf("with apiServerFrom: %+v", f)
	}
}
