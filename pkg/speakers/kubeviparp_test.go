package speakers

import (
	"net/netip"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/golden"
)

func TestKubeVIPARP(t *testing.T) {
	spec := cluster.Spec{
		Kubernetes: cluster.Kubernetes{Endpoint: cluster.Endpoint{Address: "192.168.1.50:6443"}},
		Network: cluster.Network{
			ElasticIPs: []cluster.ElasticIP{{Address: netip.MustParsePrefix("192.168.1.50/32"), Via: cluster.ViaLink}},
			Link:       cluster.Link{Interface: "bond0.20"},
		},
	}
	pod, err := KubeVIPARP(spec, nil)
	if err != nil {
		t.Fatal(err)
	}
	manifest := rendered(t, []Document{pod})
	golden.Compare(t, "testdata/kube-vip-arp.yaml", string(manifest))
	if _, managed := KubeVIPAddress(manifest); managed {
		t.Error("muster would delete the manifest as its own")
	}
	spec.Network.ElasticIPs[0].Via = cluster.ViaBGP
	if _, err := KubeVIPARP(spec, nil); err == nil {
		t.Error("a BGP endpoint was accepted")
	}
}
