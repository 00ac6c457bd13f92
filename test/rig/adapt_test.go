package rig

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
)

// The demo shows the product's defaults only while Adapt changes no more than this.
func TestAdaptKeepsTheDefaults(t *testing.T) {
	written := cluster.Template("demo", "5b0c6d1f9e2a47b88c3d4e5f60718293", 5, 3)
	adapted, err := Adapt(written, 5)
	if err != nil {
		t.Fatal(err)
	}
	got, problems := cluster.Parse("cluster.yaml", adapted)
	if err := cluster.Err(problems); err != nil {
		t.Fatal(err)
	}
	for _, example := range []string{"192.0.2.", "198.51.100."} {
		if strings.Contains(string(adapted), example) {
			t.Errorf("an example address in %s0/24 is left", example)
		}
	}
	want, _ := cluster.Parse("cluster.yaml", written)
	g, w := got.Spec, &want.Spec
	w.MetadataSource, w.Discovery, w.Kubernetes.Endpoint = g.MetadataSource, g.Discovery, g.Kubernetes.Endpoint
	w.Network.ElasticIPs, w.Network.LoadBalancer = g.Network.ElasticIPs, g.Network.LoadBalancer
	w.Identity, w.Time, w.Containerd = g.Identity, g.Time, g.Containerd
	w.Kubernetes.IgnorePreflightErrors, w.Kubernetes.Kubelet, w.Kubernetes.KubeProxy = g.Kubernetes.IgnorePreflightErrors, g.Kubernetes.Kubelet, g.Kubernetes.KubeProxy
	marshal := func(c cluster.Cluster) string {
		data, err := cluster.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	if diff := cmp.Diff(marshal(want), marshal(got)); diff != "" {
		t.Errorf("more than addresses and container settings changed (-init +demo):\n%s", diff)
	}
}
