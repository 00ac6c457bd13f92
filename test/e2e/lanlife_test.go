package e2e

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// TestLANDualStack has the slow scenarios of the LAN. The servers get their addresses from a
// metadata service that lists no BGP neighbours.
func TestLANDualStack(t *testing.T) {
	c := lives(t, shape{controlPlanes: 3, workers: 2, network: rig.LAN, stack: rig.DualStack, podNetwork: cluster.PodNetworkFlannel, services: true})
	c.must(visit.Web{End: 5 * time.Second}.Run(c.ctx, c.rig))
	_, err := visit.Service{Name: "web"}.Expose(c.ctx, c.rig)
	c.must(err)
	web := c.serviceAddresses("web")
	if len(web) != 2 {
		t.Fatalf("the Service has %v, expected an address in each family", web)
	}
	endpoints := []netip.Addr{rig.LANEndpoint, rig.LANEndpoint6}
	serves := func() {
		for i := range endpoints {
			c.checkEndpoint(endpoints[i])
			c.checkService(web[i])
		}
		c.checkNodeAddresses()
		c.checkNoProblem()
	}
	c.step(t, "both families are served", serves)
	c.step(t, "policy Local follows the pod", func() { c.checkLocalPolicy(c.servers[3:]) })
	// The addresses of deleted Services stay reserved, so this needs one that was never assigned.
	c.step(t, "a stranger has a pool address", func() { c.checkStranger(netip.MustParseAddr("10.66.0.215")) })
	c.step(t, "the holder's cable is pulled", func() { c.checkPulledCable(rig.LANEndpoint6) })
	c.step(t, "all servers lose power", func() {
		c.each(func(ctx context.Context, s *rig.Server) error { return s.PowerLoss(ctx) })
		c.bootAll()
		c.awaitReady(5 * time.Minute)
		serves()
		testOneInit(c.t, c)
	})
	c.step(t, "Kubernetes is upgraded under load", func() {
		c.checkUpgradeUnderLoad(endpoints)
		serves()
	})
}

// checkStranger creates a Service that requests an address which another host already uses.
func (c *formation) checkStranger(a netip.Addr) {
	c.must(c.rig.Stranger().Claim(c.ctx, a))
	c.sh(c.servers[0], "kubectl expose service web --name taken --type LoadBalancer --port 80 --target-port 8080 --load-balancer-ip "+a.String())
	c.awaitLine(c.servers[0], "PROBLEM", a.String(), rig.StrangerMAC)
	if macs, err := c.rig.Answering(a); err != nil || len(macs) != 1 || macs[0] != rig.StrangerMAC {
		c.t.Errorf("%v answer for the stranger's address (%v)", macs, err)
	}
	c.must(c.rig.Stranger().Release(c.ctx, a))
	c.checkService(a)
	c.checkNoProblem()
}

// checkPulledCable verifies that a former holder does not take the address back.
func (c *formation) checkPulledCable(endpoint netip.Addr) {
	former := c.holder(endpoint, c.servers[:3]...)
	client := c.visitAPI(c.rig.BehindRouter(), endpoint)
	c.must(former.Unplug(c.ctx))
	next := c.holder(endpoint, c.others(former)...)
	c.awaitVisits(client, 10)
	c.must(former.Plug(c.ctx))
	c.awaitCauses(former)
	c.holder(endpoint, next)
	c.awaitVisits(client, 10)
	c.t.Log(client.Stop())
}

func (c *formation) checkUpgradeUnderLoad(endpoints []netip.Addr) {
	next := nextKubernetes(c.t, images.NextPatch)
	clients := c.lanClients()
	var visitors []*visit.Visitor
	for i, endpoint := range endpoints {
		visitors = append(visitors, c.visitAPI(clients[i], endpoint))
	}
	c.operator().order(next)
	c.awaitVersion(next.Version)
	for i, v := range visitors {
		answers := v.Stop()
		if c.t.Logf("%s: %s", endpoints[i], answers); len(answers.Failed()) > 0 {
			c.t.Errorf("%d requests to %s failed during the upgrade", len(answers.Failed()), endpoints[i])
		}
	}
}
