package config

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestNodePrefixLength(t *testing.T) {
	got := controllerManagerArgs(cluster.Kubernetes{
		PodSubnets:       []netip.Prefix{netip.MustParsePrefix("10.8.0.0/14"), netip.MustParsePrefix("fd01::/104")},
		NodePrefixLength: cluster.NodePrefixLength{IPv4: 23, IPv6: 112},
	})
	for _, want := range []Arg{{"node-cidr-mask-size-ipv4", "23"}, {"node-cidr-mask-size-ipv6", "112"}} {
		if !slices.Contains(got, want) {
			t.Errorf("%v lacks %v", got, want)
		}
	}
}
