package e2e

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/visit"
)

// The real MetalLB serves five Services by what bootstrap net render prints. Then muster takes
// over as docs/network.md says, and every Service keeps its address.
func TestFromMetalLB(t *testing.T) {
	long(t, "it compiles MetalLB")
	archives, manifest, err := images.EnsureMetalLB(t.Context(), recipe(t))
	if err != nil {
		t.Fatal(err)
	}
	c := lives(t, shape{controlPlanes: 1, workers: 2, services: true, podNetwork: cluster.PodNetworkFlannel})
	o, workers := c.operator(), c.servers[1:]
	serveBy := func(speaker string, revision uint64) {
		o.file.Spec.Network.BGP.Services = speaker
		o.save()
		c.awaitUpkeep(8*time.Minute, "services: "+speaker, func(s member.Status) bool { return idle(s) && s.Spec.Revision == revision })
	}
	serveBy(cluster.ServicesMetalLB, 1)
	for _, archive := range archives {
		c.must(os.Symlink(archive, filepath.Join(o.dir, filepath.Base(archive))))
		for _, s := range c.servers {
			c.sh(s, "curl -sSf "+o.mirror+"/"+filepath.Base(archive)+" | ctr -n k8s.io images import --local -")
		}
	}
	c.kubectl("apply", "--server-side", "-f", manifest)
	c.kubectl("label", "nodes", "w1", "w2", "metallb=here")
	c.kubectl("-n", "metallb-system", "patch", "daemonset/speaker", "-p", `{"spec":{"template":{"spec":{"nodeSelector":{"metallb":"here"}}}}}`)
	c.kubectl("-n", "metallb-system", "rollout", "status", "daemonset/speaker", "deployment/controller", "--timeout=4m", "--request-timeout=0")
	for _, s := range workers {
		rendered := filepath.Join(t.TempDir(), "metallb.yaml")
		c.must(os.WriteFile(rendered, []byte(c.sh(s, "bootstrap net render --with-secrets")), 0o600))
		c.kubectl("apply", "--server-side", "-f", rendered)
	}
	c.must(visit.Web{}.Run(c.ctx, c.rig))
	var routes []netip.Prefix
	for i := range 5 {
		e, err := visit.Service{Name: fmt.Sprint("web", i)}.Expose(c.ctx, c.rig)
		c.must(err)
		routes = append(routes, netip.PrefixFrom(e.Address, 32))
		c.awaitRoute(routes[i], time.Minute, "MetalLB to announce", workers...)
	}
	addresses := func() string { return c.kubectl("get", "services", "-o", "jsonpath={..ingress[*].ip}") }
	before, v := addresses(), c.visit(routes[0])
	defer v.Stop()

	serveBy(cluster.ServicesBuiltin, 2)
	c.kubectl("-n", "metallb-system", "delete", "deployment/controller")
	for _, s := range workers {
		c.kubectl("label", "node", s.Name, "metallb-")
		c.eventually(2*time.Minute, "muster to have the sessions of "+s.Name, func() error {
			peers := c.status(s).Network.Peers
			if len(peers) == 0 || slices.ContainsFunc(peers, func(p member.PeerStatus) bool { return p.State != "established" }) {
				return fmt.Errorf("they are %+v", peers)
			}
			return nil
		})
		for _, at := range routes {
			c.awaitRoute(at, time.Minute, "muster to announce", workers...)
		}
	}
	c.awaitVisits(v, 20)
	answers := v.Stop()
	if t.Log(answers); addresses() != before || len(answers.Failed()) > 2*len(workers) {
		t.Errorf("too many requests failed, or the addresses changed: %s, then %s", before, addresses())
	}
	c.expose(visit.Service{Name: "later"}, workers...)
}
