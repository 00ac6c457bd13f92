package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/rig"
)

// publicFile describes servers by their public addresses alone. The test kernel has no WireGuard, so
// the pods use the rig's routed network, whose range must be trusted.
func publicFile(t *testing.T, servers []*rig.Server) string {
	t.Helper()
	cp1, n := servers[0], len(servers)-1 // the last server joins later
	spec := rig.Cluster{
		Servers: n, ControlPlanes: n, Platform: "nocloud", NoEndpoint: true, Discovery: []netip.Addr{cp1.Public},
		Kubernetes: []string{fmt.Sprintf(`endpoint: {address: "%s:6443", external: true}`, cp1.Public)},
	}
	var static, pods []string
	for _, s := range servers {
		static = append(static, fmt.Sprintf(`{match: {mac: "%s"}, id: %s, hostname: %[2]s, addresses: [{address: %s/31, gateway: %s, public: true}]}`, s.MAC, s.Name, s.Public, s.PublicGateway))
		pods = append(pods, s.Pods.String())
	}
	spec.Eligible = `{hostname: "cp*"}`
	spec.Spec = []string{
		"static: [" + strings.Join(static, ", ") + "]",
		fmt.Sprintf("network: {nodeAddress: public, firewall: {trusted: [%s], apiServerFrom: [%s/32]}}", strings.Join(pods, ", "), cp1.PublicGateway),
	}
	file, err := rig.ClusterFile(spec)
	if err != nil {
		t.Fatal(err)
	}
	return replaced(t, string(file), "platform: nocloud", "platform: static")
}

// bootPublic boots the formation's servers that are off, and routes their pods to their public addresses.
func (c *formation) bootPublic() {
	c.t.Helper()
	c.each(func(ctx context.Context, s *rig.Server) error {
		if s.Running() {
			return nil
		}
		if err := s.Boot(ctx); err != nil {
			return err
		}
		_, err := c.rig.ToR().Exec(ctx, "ip", "route", "replace", s.Pods.String(), "via", s.Public.String())
		return err
	})
}

// TestPublicNodes forms a cluster of servers that have only public addresses, adds and removes a
// worker, and cuts the power. Clients behind the routers stand in for the provider's other customers.
func TestPublicNodes(t *testing.T) {
	long(t, "pkg/firewall and pkg/bootstrap test the firewall and its list of members")
	c := begin(t, testImage(t))
	var all []*rig.Server
	for i, name := range []string{"cp1", "cp2", "cp3", "w1"} {
		dropIn := fmt.Sprintf("[Service]\nExecStartPre=-+/usr/bin/ip address delete %s/31 dev eth0\n", rig.ServerAddr(i+1))
		s, err := c.rig.Add(rig.ServerOptions{Name: name, Public: true, Platform: rig.Static, Files: map[string]string{"/etc/systemd/system/muster.service.d/no-private-address.conf": dropIn}})
		c.must(err)
		all = append(all, s)
	}
	controlPlanes := all[:len(all)-1]
	cp1, last, w1, file := all[0], all[len(all)-2], all[len(all)-1], []byte(publicFile(t, all))
	data, err := c.rig.Render(c.ctx, binary(t, "userdata"), file)
	c.must(err)
	c.servers = controlPlanes
	c.each(func(_ context.Context, s *rig.Server) error { return s.SetUserData(data) })
	c.bootPublic()
	c.awaitReady(8 * time.Minute)

	data, err = c.rig.Render(c.ctx, binary(t, "userdata"), file, "--join", "--ca", c.status(cp1).Decree.CAHash)
	c.must(errors.Join(err, w1.SetUserData(data)))
	c.servers = all
	c.bootPublic()
	c.awaitReady(5 * time.Minute)
	for _, s := range all {
		if got := c.kubectl("get", "node", s.Name, "-o", `jsonpath={.status.addresses[?(@.type=="InternalIP")].address}`); strings.TrimSpace(got) != s.Public.String() {
			t.Errorf("node %s has the address %q, want %s", s.Name, got, s.Public)
		}
		if out, err := s.Exec(c.ctx, "ip", "-brief", "address"); err != nil || strings.Contains(out, s.Addr.String()+"/") {
			t.Errorf("%s has a private address: %v\n%s", s.Name, err, out)
		}
	}
	for _, a := range []string{stranger, colleague} {
		_, err := c.rig.ToR().Exec(c.ctx, "ip", "addr", "add", a+"/32", "dev", "lo")
		c.must(err)
	}
	checkPublicPorts(c, last, w1)

	c.each(func(ctx context.Context, s *rig.Server) error { return s.PowerLoss(ctx) })
	c.bootPublic()
	c.awaitReady(8 * time.Minute)
	for _, s := range all {
		if out, err := s.Exec(c.ctx, "systemctl", "is-active", "muster-routes"); err != nil {
			t.Errorf("%s: the unit that restores the firewall is %s: %v", s.Name, out, err)
		}
	}
	checkPublicPorts(c, last, w1)

	c.must(w1.PowerLoss(c.ctx))
	c.servers = controlPlanes
	c.eventually(4*time.Minute, "w1 to be removed", func() error {
		_, err := cp1.Exec(c.ctx, "bootstrap", "remove", "--yes", w1.Name)
		return err
	})
	for _, s := range c.servers {
		c.eventually(2*time.Minute, s.Name+" to stop admitting w1", func() error {
			out, err := s.Exec(c.ctx, "nft", "list", "set", "inet", "muster", "members4")
			if words := strings.Fields(strings.ReplaceAll(out, ",", " ")); err != nil || slices.Contains(words, w1.Public.String()) || !slices.Contains(words, cp1.Public.String()) {
				return errors.Join(errors.New(out), err)
			}
			return nil
		})
	}
}

// checkPublicPorts checks that only members reach the protected ports of a control plane and a worker.
func checkPublicPorts(c *formation, controlPlane, worker *rig.Server) {
	c.t.Helper()
	for _, tt := range []struct {
		on, member *rig.Server
		ports      []uint16
	}{{controlPlane, worker, []uint16{2379, 2380, 6443, 9763, 10250}}, {worker, controlPlane, []uint16{10250}}} {
		for _, port := range tt.ports {
			to := netip.AddrPortFrom(tt.on.Public, port)
			c.eventually(time.Minute, fmt.Sprintf("%s to reach %s", tt.member.Name, to), func() error {
				_, err := tt.member.Exec(c.ctx, "timeout", "15", "bash", "-c", fmt.Sprintf(": </dev/tcp/%s/%d", to.Addr(), port))
				return err
			})
			for _, from := range []string{stranger, colleague} {
				if connected, err := connects(c, from, to, refused); connected || err != nil {
					c.t.Errorf("%s reaches %s on %s (%v)", from, to, tt.on.Name, err)
				}
			}
		}
		if err := comesThrough(c, stranger, netip.AddrPortFrom(tt.on.Public, 9762)); err != nil {
			c.t.Errorf("a new server cannot enrol: %v", err)
		}
	}
	c.eventually(3*time.Minute, "CoreDNS to reach the API server", func() error {
		_, err := c.rig.Kubectl(c.ctx, "-n", "kube-system", "rollout", "status", "deployment/coredns", "--timeout=4s")
		return err
	})
}
