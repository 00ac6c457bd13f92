package e2e

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/rig"
)

// The cluster file of each guide makes a cluster that needs nothing more.
func TestCookbook(t *testing.T) {
	long(t, "five formations")
	pages, err := filepath.Glob("../../docs/cookbook/[a-z]*.md")
	if len(pages) != 8 {
		t.Fatalf("the guides are %v (%v)", pages, err)
	}
	for _, page := range pages {
		t.Run(filepath.Base(page), func(t *testing.T) {
			text, err := os.ReadFile(page)
			_, file, _ := strings.Cut(string(text), "```yaml\n")
			file, _, _ = strings.Cut(file, "```")
			guide, problems := cluster.Parse(page, []byte(file))
			if err := errors.Join(err, cluster.Err(problems)); err != nil {
				t.Fatal(err)
			}
			if guide.Spec.Network.UsesLink() || guide.Spec.Kubernetes.Endpoint.Local {
				t.Skip("testGuide moves a file into a rack with BGP, which this recipe does not use")
			}
			testGuide(t, guide)
		})
	}
}

func testGuide(t *testing.T, guide cluster.Cluster) {
	g := &guide.Spec
	s := shape{controlPlanes: g.Servers.ControlPlanes, workers: g.Servers.Expect - g.Servers.ControlPlanes, podNetwork: g.Network.PodNetwork, services: len(g.Network.LoadBalancer.Pools) > 0}
	if len(g.Kubernetes.PodSubnets) == 2 {
		s.stack = rig.DualStack
	}
	c := form(t, s)
	moveTo(g, c.operator().file.Spec)
	file, err := cluster.Marshal(guide)
	c.must(err)
	data, err := c.rig.Render(c.ctx, binary(t, "userdata"), file)
	c.must(err)
	c.each(func(_ context.Context, s *rig.Server) error { return s.SetUserData(data) })
	c.bootAll()
	c.awaitReady(8 * time.Minute)
	testNodes(t, c)
	testFamiliesOfPods(t, c)
	if s.services {
		c.servesEachFamily()
	}
}

// moveTo changes what a reader would: how servers are described, and the provider's addresses.
// Test servers also need their relaxations, and have no image of kube-vip.
func moveTo(g *cluster.Spec, site cluster.Spec) {
	g.Platform, g.MetadataSource, g.Static, g.Discovery, g.Servers.Eligible = site.Platform, site.MetadataSource, nil, site.Discovery, site.Servers.Eligible
	g.Identity, g.Time, g.Containerd = site.Identity, site.Time, site.Containerd
	k, n := &g.Kubernetes, &g.Network
	k.IgnorePreflightErrors, k.Kubelet, k.KubeProxy = site.Kubernetes.IgnorePreflightErrors, site.Kubernetes.Kubelet, site.Kubernetes.KubeProxy
	if len(n.ElasticIPs) > 0 {
		k.Endpoint, n.ElasticIPs = site.Kubernetes.Endpoint, site.Network.ElasticIPs
		n.BGP.ControlPlane, n.BGP.KubeVIP = site.Network.BGP.ControlPlane, site.Network.BGP.KubeVIP
	}
	if pools := n.LoadBalancer.Pools; len(pools) > 0 {
		pools[0].Addresses = site.Network.LoadBalancer.Pools[0].Addresses
		n.LoadBalancer.Pools = pools[:1]
	}
}
