package hostfirewall

import (
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestRulesForPublicNodes(t *testing.T) {
	spec, d := labServer()
	spec.Discovery, spec.Network.NodeAddress, spec.Network.PodEncryption = nil, cluster.AddressPublic, cluster.PodEncryptionWireGuard
	rules := Rules(spec, d)
	for _, from := range prefixes("0.0.0.0/0", "::/0") {
		for protocol, ports := range map[string]cluster.PortRange{"tcp": {First: 9760, Last: 9763}, "udp": {First: 51820, Last: 51821}} {
			if !slices.ContainsFunc(rules, func(r Rule) bool {
				return r.Validate() == nil && r.From == from && r.Protocol == protocol && slices.Contains(r.Ports, ports)
			}) {
				t.Errorf("no rule for %s %v from %s in %+v", protocol, ports, from, rules)
			}
		}
	}
}
