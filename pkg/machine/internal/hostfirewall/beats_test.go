package hostfirewall

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

func TestRulesAdmitBeats(t *testing.T) {
	var spec cluster.Spec
	spec.Ports = cluster.Ports{Gossip: 9760, Agents: 9761, Enrolment: 9762, Directory: 9763}
	spec.Network.LoadBalancer.Pools = []cluster.Pool{{Via: cluster.ViaLink, Addresses: []netip.Prefix{netip.MustParsePrefix("192.168.1.200/29"), netip.MustParsePrefix("fd00:20::/120")}}}
	var got []string
	for _, r := range Rules(spec, device.Device{Addresses: []device.Address{{Prefix: netip.MustParsePrefix("192.168.1.11/24")}}}) {
		if err := r.Validate(); err != nil {
			t.Errorf("%+v: %v", r, err)
		}
		if r.To.IsValid() && !r.From.IsValid() {
			got = append(got, fmt.Sprintf("%s %s %s", r.To, r.Protocol, formatPorts(r.Ports, ":")))
		}
	}
	if want := []string{"255.255.255.255/32 udp [9765]", "ff02::1/128 udp [9765]"}; !slices.Equal(got, want) {
		t.Errorf("open to every source: %q, expected %q", got, want)
	}
}
