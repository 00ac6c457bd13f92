package plan

import (
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

func TestFirewallProtectsTheConfiguredFlannelPort(t *testing.T) {
	spec := cluster.Spec{Network: cluster.Network{PodNetwork: cluster.PodNetworkFlannel, Flannel: cluster.Flannel{Port: 4790}}}
	if got := FirewallFor(spec, device.Device{}).Tunnels; !slices.Equal(got, []cluster.PortRange{{First: 4790, Last: 4790}}) {
		t.Errorf("tunnel ports: %v", got)
	}
}

func TestFirewallProtectsTheWireGuardPorts(t *testing.T) {
	spec := cluster.Spec{Network: cluster.Network{PodNetwork: cluster.PodNetworkFlannel, PodEncryption: cluster.PodEncryptionWireGuard}}
	if got := FirewallFor(spec, device.Device{}).Tunnels; !slices.Equal(got, []cluster.PortRange{{First: 51820, Last: 51821}}) {
		t.Errorf("tunnel ports: %v", got)
	}
}
