package seed

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestOnLinkRoutes(t *testing.T) {
	for _, row := range []struct {
		address, gateway string
		onLink           bool
	}{
		{"10.0.0.5/24", "10.0.0.1", false}, {"10.0.0.5/32", "10.0.0.1", true},
		{"fd00::5/64", "fd00::1", false}, {"fd00::5/128", "fd00::1", true}, {"fd00::5/128", "fe80::1", false},
	} {
		got := string(network(cluster.StaticServer{
			Match:     cluster.StaticMatch{MAC: "52:54:00:ab:cd:ef"},
			Addresses: []cluster.StaticAddress{{Address: netip.MustParsePrefix(row.address), Gateway: netip.MustParseAddr(row.gateway)}},
		}, nil))
		if !strings.Contains(got, row.gateway) || strings.Contains(got, "on-link: true") != row.onLink {
			t.Errorf("%s via %s:\n%s", row.address, row.gateway, got)
		}
	}
}
