package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// TestLAN is CI's formation without BGP: make demo NETWORK=lan, and the move that make disaster
// shows. It checks outcomes, not durations; make bench measures those.
func TestLAN(t *testing.T) {
	d := newDemo(t)
	c := d.formation
	said := d.demo("--network", "lan")
	t.Log(said)
	c.contains(said, "--vip "+rig.LANEndpoint.String(), "--pool "+rig.LANPoolRange, "5 of 5 nodes are Ready", "holds the API endpoint", "served by node")
	d.reopen()
	web := c.serviceAddresses("web")[0]
	if !rig.LANPool.Contains(web) {
		t.Errorf("the Service has the address %s, which is not in %s", web, rig.LANPool)
	}
	c.step(t, "one control plane holds the endpoint", func() { c.checkEndpoint(rig.LANEndpoint) })
	c.step(t, "nodes use their own addresses", c.checkNodeAddresses)
	c.step(t, "a Service answers only at its port", func() { c.checkService(web) })
	c.step(t, "policy Local follows the pod", func() { c.checkLocalPolicy(c.servers[3:]) })
	c.step(t, "status reports no problem", c.checkNoProblem)
	c.step(t, "restarting the agents moves nothing", func() { c.checkAgentRestart(rig.LANEndpoint, web) })
	c.step(t, "the holder loses power", d.checkMove)
	c.step(t, "a second control plane is lost, and etcd is restored", func() {
		long(c.t, "TestDemo restores etcd with BGP")
		d.checkRestore(web)
	})
}

// step runs a subtest.
func (c *formation) step(t *testing.T, name string, check func()) {
	t.Run(name, func(t *testing.T) {
		c.t = t
		check()
	})
	c.t = t
}

// holder waits until exactly one MAC address answers for a, and it belongs to one of the servers.
func (c *formation) holder(a netip.Addr, among ...*rig.Server) (holder *rig.Server) {
	c.t.Helper()
	c.eventually(3*time.Minute, "one holder of "+a.String(), func() (err error) {
		holder, err = c.rig.Holder(a)
		if err == nil && !slices.ContainsFunc(among, func(s *rig.Server) bool { return s.Name == holder.Name }) {
			err = fmt.Errorf("%s holds it", holder.Name)
		}
		return err
	})
	return holder
}

// held waits until a server's status says that it holds an address, and returns that entry.
func (c *formation) held(s *rig.Server, a netip.Addr) (entry member.LinkAddress) {
	c.t.Helper()
	c.eventually(time.Minute, fmt.Sprintf("the status of %s to list %s as held", s.Name, a), func() error {
		list, err := readStatus(c.ctx, s)
		for _, one := range list {
			if one.Name != s.Name || one.Network.Link == nil {
				continue
			}
			for _, entry = range one.Network.Link.Addresses {
				if entry.Address == a && entry.State == member.LinkHeld {
					return nil
				}
			}
			return fmt.Errorf("it has %+v", *one.Network.Link)
		}
		return errors.Join(err, errors.New("it has no link status"))
	})
	return entry
}

func (c *formation) serviceAddresses(name string) (addresses []netip.Addr) {
	for _, text := range strings.Fields(c.kubectl("get", "service", name, "-o", "jsonpath={.status.loadBalancer.ingress[*].ip}")) {
		addresses = append(addresses, netip.MustParseAddr(text))
	}
	if len(addresses) == 0 {
		c.t.Fatalf("Service %s has no address", name)
	}
	return addresses
}

func (c *formation) lanClients() []rig.Client {
	return []rig.Client{c.rig.OnLink(), c.rig.BehindRouter()}
}

func (c *formation) visitAPI(from rig.Client, endpoint netip.Addr) *visit.Visitor {
	c.t.Helper()
	v, err := visit.StartAPI(c.ctx, c.rig, from.Namespace(), endpoint)
	c.must(err)
	c.t.Cleanup(func() { v.Stop() })
	c.awaitVisits(v, 3)
	return v
}

func (c *formation) visitService(from rig.Client, a netip.Addr) *visit.Visitor {
	c.t.Helper()
	v := visit.Start(c.ctx, from.Namespace(), netip.Addr{}, netip.AddrPortFrom(a, visit.Port))
	c.t.Cleanup(func() { v.Stop() })
	c.awaitVisits(v, 3)
	return v
}

func (c *formation) checkEndpoint(endpoint netip.Addr) {
	for _, client := range c.lanClients() {
		c.visitAPI(client, endpoint).Stop()
	}
	var holder *rig.Server
	c.eventually(time.Minute, "only the holder to have "+endpoint.String(), func() error {
		holder = c.holder(endpoint, c.servers[:3]...)
		for _, s := range c.servers {
			if got := c.sh(s, "ip -o addr show to "+endpoint.String()); strings.Contains(got, " eth0 ") != (s.Name == holder.Name) || strings.Contains(got, " lo ") {
				return fmt.Errorf("%s holds it, and %s has %q", holder.Name, s.Name, got)
			}
		}
		return nil
	})
	c.held(holder, endpoint)
	c.awaitLine(c.servers[len(c.servers)-1], endpoint.String(), holder.Name)
}

// awaitLine waits until one line of bootstrap status contains all the texts.
func (c *formation) awaitLine(s *rig.Server, texts ...string) {
	c.t.Helper()
	c.eventually(2*time.Minute, fmt.Sprintf("a line with %q in the status on %s", texts, s.Name), func() error {
		out, err := s.Exec(c.ctx, "bootstrap", "status")
		for line := range strings.Lines(out) {
			if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
				c.t.Logf("bootstrap status on %s:\n%s", s.Name, out)
				return nil
			}
		}
		return errors.Join(err, errors.New(out))
	})
}

// checkNodeAddresses verifies that the kubelet, flannel and the API servers ignore shared addresses.
func (c *formation) checkNodeAddresses() {
	const flannel = `{.metadata.annotations.flannel\.alpha\.coreos\.com/public-ip}`
	var planes []string
	for i, s := range c.servers {
		got := c.kubectl("get", "node", s.Name, "-o", `jsonpath={.status.addresses[?(@.type=="InternalIP")].address} `+flannel+` {.metadata.annotations.flannel\.alpha\.coreos\.com/public-ipv6}`)
		if own := addressesOf(s); strings.Join(strings.Fields(got), ",") != own+","+own {
			c.t.Errorf("%s has the InternalIP and flannel addresses %q, expected %s for both", s.Name, got, own)
		}
		if i < 3 {
			planes = append(planes, s.Addr.String())
		}
	}
	for _, a := range strings.Fields(c.kubectl("get", "endpointslice", "kubernetes", "-o", "jsonpath={.endpoints[*].addresses[*]}")) {
		if !slices.Contains(planes, a) {
			c.t.Errorf("an API server advertises %s, expected one of %v", a, planes)
		}
	}
}

func (c *formation) checkService(a netip.Addr) {
	holder := c.holder(a, c.servers[3:]...)
	c.held(holder, a)
	for _, client := range c.lanClients() {
		c.visitService(client, a).Stop()
	}
	ssh := func(from rig.Client, a netip.Addr) error {
		return fabric.In(from.Namespace(), func() error {
			conn, err := net.DialTimeout("tcp", netip.AddrPortFrom(a, 22).String(), 2*time.Second)
			if err == nil {
				conn.Close()
			}
			return err
		})
	}
	c.sh(holder, "systemctl start ssh")
	own := holder.Lines()[slices.IndexFunc(holder.Lines(), func(l rig.Line) bool { return l.Addr.Is4() == a.Is4() })].Addr
	for _, client := range c.lanClients() {
		c.eventually(time.Minute, "sshd at the holder's own address", func() error { return ssh(client, own) })
		err := ssh(client, a)
		if c.t.Logf("port 22 from %s: %v", client.Addr, err); err == nil {
			c.t.Errorf("%s can connect to port 22 of the Service address %s", client.Addr, a)
		}
	}
}

// checkLocalPolicy makes the pod of the holder unready, once for each of two workers.
func (c *formation) checkLocalPolicy(workers []*rig.Server) {
	_, err := visit.Service{Name: "local", Local: true}.Expose(c.ctx, c.rig)
	c.must(err)
	addresses := c.serviceAddresses("local")
	for i, unready := range workers {
		ready := workers[1-i]
		c.setReady(unready, false)
		for _, a := range addresses {
			c.holder(a, ready)
			for _, client := range c.lanClients() {
				want := client.Addr
				if a.Is6() {
					want = client.Addr6
				}
				for _, answer := range c.visitService(client, a).Stop() {
					if answer.Err == nil && (answer.Node != ready.Name || answer.Client != want.String()) {
						c.t.Errorf("the pod on %s saw the client %s, expected %s and %s", answer.Node, answer.Client, ready.Name, want)
					}
				}
			}
		}
		c.setReady(unready, true)
	}
	c.kubectl("delete", "service", "local", "--ignore-not-found")
	for _, a := range addresses {
		c.eventually(time.Minute, "the address of a deleted Service to be released", func() error {
			macs, err := c.rig.Answering(a)
			if len(macs) > 0 {
				return fmt.Errorf("%v answer for %s", macs, a)
			}
			return err
		})
	}
}

// awaitCauses waits until status, on a server, reports exactly these kinds of problem.
func (c *formation) awaitCauses(s *rig.Server, want ...diagnosis.Kind) {
	c.t.Helper()
	c.eventually(2*time.Minute, fmt.Sprintf("the status on %s to report the problems %v", s.Name, want), func() error {
		out, err := s.Exec(c.ctx, "bootstrap", "status", "-o", "json")
		if err != nil {
			return err
		}
		var status struct {
			Causes  []diagnosis.Cause
			Servers []member.Status
		}
		c.must(json.Unmarshal([]byte(out), &status))
		// An overloaded machine fails health checks, so the endpoint can really move several times.
		status.Causes = slices.DeleteFunc(status.Causes, func(cause diagnosis.Cause) bool {
			return cause.Code == "link-flapping" && strings.Contains(cause.Text, "failed a health check")
		})
		if !slices.EqualFunc(status.Causes, want, func(c diagnosis.Cause, k diagnosis.Kind) bool { return c.Kind == k }) {
			return fmt.Errorf("it reports %+v", status.Causes)
		}
		for _, one := range status.Servers {
			if len(want) == 0 && (one.Problem != "" || one.Phase != member.Ready) {
				return fmt.Errorf("%s is in phase %s: %s", one.Name, one.Phase, one.Problem)
			}
		}
		return nil
	})
}

func (c *formation) checkNoProblem() {
	holder := c.holder(rig.LANEndpoint, c.servers[:3]...)
	for _, s := range []*rig.Server{holder, c.servers[len(c.servers)-1]} {
		c.awaitCauses(s)
		c.t.Logf("%s:\n%s", s.Name, c.sh(s, "bootstrap doctor; bootstrap net status"))
		c.contains(c.sh(s, "bootstrap net plan"), "no changes")
	}
}

func (c *formation) checkAgentRestart(addresses ...netip.Addr) {
	state := func() (lines []string) {
		for _, a := range addresses {
			holder := c.holder(a, c.servers...)
			entry := c.held(holder, a)
			lines = append(lines, fmt.Sprintf("%s: %s since %s, %d moves, PID %s", a, holder.Name, entry.Since, entry.Moves, c.sh(holder, "systemctl show -P MainPID "+layout.UnitLink)))
		}
		return lines
	}
	// A slow API server can lose the endpoint at any time, but a restart that moves it does so every time.
	for range 3 {
		before := state()
		c.each(func(ctx context.Context, s *rig.Server) error {
			_, err := s.Exec(ctx, "systemctl", "restart", layout.UnitAgent)
			return err
		})
		c.awaitReady(2 * time.Minute)
		after := state()
		if slices.Equal(before, after) {
			return
		}
		c.t.Logf("before the restart:\n%safter it:\n%s", strings.Join(before, ""), strings.Join(after, ""))
	}
	c.t.Error("every restart moved an address or restarted muster-link.service")
}

func (d demoRun) checkMove() {
	former := d.holder(rig.LANEndpoint, d.servers[:3]...)
	onLink := d.visitAPI(d.rig.OnLink(), rig.LANEndpoint) // the demo's client is behind the router
	said := d.demo("--disaster")
	d.t.Log(said)
	d.reopen()
	d.awaitVisits(onLink, 3)
	d.t.Logf("the client on the bridge: %s", onLink.Stop())
	next := d.holder(rig.LANEndpoint, d.servers[:3]...)
	d.contains(said, "Powered off "+former.Name+".", fmt.Sprintf("%s (%s) now holds %s", next.Name, next.MAC, rig.LANEndpoint), "The client had no response for")
	if entry := d.held(next, rig.LANEndpoint); entry.Cause != member.MoveSilent || entry.Former != former.Name {
		d.t.Errorf("%s lost power, and the status of %s has %+v", former.Name, next.Name, entry)
	}
	worker := d.servers[3]
	d.awaitLine(worker, rig.LANEndpoint.String(), next.Name, former.Name)
	d.awaitCauses(worker, diagnosis.Silent)
	d.contains(d.operate("kubectl get nodes"), next.Name)
}

// checkRestore follows the second and third run of make disaster.
func (d demoRun) checkRestore(web netip.Addr) {
	said := d.demo("--disaster")
	d.reopen()
	d.visitService(d.rig.BehindRouter(), web).Stop()
	d.holder(rig.LANEndpoint, d.restoreAsPrinted(said))
	d.demo("--disaster")
	d.reopen()
	d.awaitUpkeep(8*time.Minute, "three etcd members", func(s member.Status) bool {
		return s.Phase == member.Ready && s.Restore+s.Etcd == "" && (s.Role == member.Worker || s.Health != nil && s.Health.Etcd != nil && len(s.Health.Etcd.Voters) == 3)
	})
	d.checkEndpoint(rig.LANEndpoint)
	d.checkService(web)
	d.checkNoProblem()
}
