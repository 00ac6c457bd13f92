package link

import (
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/test/lan"
)

func TestHandover(t *testing.T) {
	r, holder := heldByFirst(t)
	r.measure(both...)
	r.expectSteady(200*time.Millisecond, both...)
	r.must(holder.Yield(t.Context(), true))
	r.expectMove(holder, member.MoveHandover, both...)

	// If all servers yield, the addresses stay.
	for _, s := range r.servers[1:] {
		r.must(s.Yield(t.Context(), true))
	}
	last := r.servers[2]
	last.expect(member.LinkHeld, "no other server has taken it", both...)

	// A yielding server is the last resort.
	if err := last.end(syscall.SIGTERM); err != nil {
		t.Errorf("exit after SIGTERM: %v", err)
	}
	if last.has(endpoints[0]) || last.has(endpoints[1]) {
		t.Error("an Elastic IP is still on the interface after SIGTERM")
	}
	r.expectMove(last, member.MoveHandover, both...)
}

func TestShutdownHandsOver(t *testing.T) {
	r, holder := heldByFirst(t)
	r.measure(both...)
	r.expectSteady(200*time.Millisecond, both...)
	r.must(holder.end(syscall.SIGTERM))
	r.expectMove(holder, member.MoveHandover, both...)
	log, err := os.ReadFile(holder.dir + "/log")
	r.must(err)
	for _, want := range []string{"READY=1", "WATCHDOG=1", "STOPPING=1", "STATUS=holding 192.0.2.50 on eth0", `"took the address" address=192.0.2.50 interface=eth0 cause=handover former=cp2`} {
		if !strings.Contains(string(log), want) {
			t.Errorf("the log lacks %q", want)
		}
	}
}

func TestOnlyControlPlane(t *testing.T) {
	r := newRack(t, 1, both...)
	s := r.servers[0]
	s.plan.HealthURL += plan.Alone
	s.start()
	r.settle(both...)

	r.must(s.Withhold(t.Context(), true))
	if s.has(endpoints[0]) || s.has(endpoints[1]) {
		t.Error("an Elastic IP is still on the interface after Withhold")
	}
	s.expect(member.LinkUnfit, "withheld", endpoints...)
	s.expect(member.LinkHeld, "", services...)
	r.must(s.Withhold(t.Context(), false))
	r.settle(both...)

	// An invalid plan is rejected, and a smaller one releases the other addresses.
	r.must(os.WriteFile(s.dir+"/link.json", []byte("{"), 0o600))
	if err := s.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "invalid link plan") {
		t.Errorf("reloading an invalid plan: %v", err)
	}
	s.plan.ElasticIPs, s.plan.Services = endpoints[:1], nil
	s.writePlan()
	r.must(s.Reload(t.Context()))
	if !s.has(endpoints[0]) || s.has(endpoints[1]) {
		t.Error("the interface does not match the new plan")
	}

	s.end(syscall.SIGKILL)
	if out, err := s.Run("", "ip", "addr", "show", "to", endpoints[0].String()); !strings.Contains(out, "valid_lft forever") {
		t.Errorf("the Elastic IP of the only control plane expires: %s %v", out, err)
	}
}

func TestPolicyLocal(t *testing.T) {
	r := newRack(t, 3, services...)
	var withPod atomic.Int32
	withPod.Store(2)
	for n, s := range r.servers {
		l, err := s.Listen("127.0.0.1:31999")
		r.must(err)
		defer l.Close()
		go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if int(withPod.Load()) != n {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}))
		s.plan.HealthURL = "" // a worker
		for i := range s.plan.Services {
			s.plan.Services[i].HealthURL = "http://127.0.0.1:31999/healthz"
		}
		s.start()
	}
	for _, n := range []int32{2, 0} {
		withPod.Store(n)
		r.servers[n].expect(member.LinkHeld, "", services...)
		for _, s := range r.others(r.servers[n]) {
			s.expect(member.LinkUnfit, "no ready pod on this server", services...)
		}
		for _, addr := range services {
			r.settleOn(r.servers, addr)
		}
	}
}

// With this many addresses, a beat takes several datagrams.
func TestServicesSpreadWhenOneServerStartsFirst(t *testing.T) {
	var addrs []netip.Addr
	for addr := lan.Addr6(1000); len(addrs) < 120; addr = addr.Next() {
		if !strings.HasSuffix(addr.String(), "50") {
			addrs = append(addrs, addr)
		}
	}
	r := newRack(t, 3, addrs...)
	r.servers[0].start()
	r.servers[0].expect(member.LinkHeld, "", addrs...)
	r.servers[1].start()
	r.servers[2].start()
	r.eventually(func() string {
		var held []int
		for _, s := range r.servers {
			st, _ := s.Status(t.Context())
			held = append(held, len(slices.DeleteFunc(st.Addresses, func(a member.LinkAddress) bool { return a.State != member.LinkHeld })))
		}
		return unless(held[0]+held[1]+held[2] == len(addrs) && slices.Min(held) >= len(addrs)/5, "the servers hold %v addresses", held)
	})
	r.settle(addrs[0], addrs[len(addrs)-1])
}

func TestSingleStack(t *testing.T) {
	for i, remove := range []func(*server) error{
		func(s *server) error { return s.Sysctl("net/ipv6/conf/all/disable_ipv6=1") },
		func(s *server) error { return s.IP(fmt.Sprintf("addr del %s/24 dev eth0", s.IPv4)) },
	} {
		t.Run([]string{"IPv4", "IPv6"}[i], func(t *testing.T) {
			r := newRack(t, 2, both...)
			for _, s := range r.servers {
				r.must(remove(s))
				s.start()
			}
			holder := r.settle(endpoints[i], services[i])[endpoints[i]]
			holder.expect(member.LinkNoInterface, "set network.link.interface", endpoints[1-i], services[1-i])
			r.must(holder.Unplug())
			r.expectMove(holder, member.MoveSilent, endpoints[i])
		})
	}
}

func TestInterfaceChanges(t *testing.T) {
	r := newRack(t, 1, both...)
	s := r.servers[0]
	second := netip.MustParseAddr("203.0.113.50")
	s.plan.ElasticIPs = append(s.plan.ElasticIPs, second)
	r.must(s.IP("link del eth0", "link add eth1 up type veth peer name peer1", "link set peer1 up", "addr add 203.0.113.4/24 dev eth1"))
	s.start()
	s.expect(member.LinkNoInterface, "", both...)
	s.expect(member.LinkHeld, "", second)
	r.must(s.Attach())
	r.settle(both...)
	if got := s.view(second).Interface + " " + s.view(endpoints[0]).Interface; got != "eth1 eth0" {
		t.Errorf("the addresses are on %s, want eth1 eth0", got)
	}

	// A bond with fail_over_mac changes its MAC address like this.
	s.MAC = "02:00:00:00:00:77"
	r.must(s.IP("link set eth0 address " + s.MAC))
	r.settle(both...)
	if v := s.view(endpoints[0]); v.Moves != 1 {
		t.Errorf("got %+v, want an address that was taken once", v)
	}

	r.must(s.IP("link del eth0"))
	s.expect(member.LinkNoInterface, "", both...)
	r.must(s.Attach())
	r.settle(both...)
}

func TestOwnAddressIsLeftAlone(t *testing.T) {
	r := newRack(t, 1)
	s := r.servers[0]
	s.plan.ElasticIPs = []netip.Addr{s.IPv4, s.IPv6}
	s.start()
	s.expect(member.LinkUnfit, "as an address of this server", s.IPv4, s.IPv6)
	r.must(s.end(syscall.SIGTERM))
	if !s.has(s.IPv4) || !s.has(s.IPv6) {
		t.Error("the server's own address was removed")
	}
}

func TestOtherClusterIsAForeignHost(t *testing.T) {
	r := newRack(t, 2, both...)
	ours, theirs := r.servers[0], r.servers[1]
	theirs.plan.Cluster = strings.Repeat("d2", 16)
	theirs.start()
	theirs.expect(member.LinkHeld, "", both...)
	ours.start()
	ours.expect(member.LinkBlocked, theirs.MAC, both...)
}

// Neighbours confirm a cache entry with unicast requests. Without an answer, they drop it.
func TestUnicastRequestsAreAnswered(t *testing.T) {
	r := newRack(t, 1, services...)
	s := r.servers[0]
	s.start()
	s.expect(member.LinkHeld, "", services...)
	for _, addr := range services {
		r.must(r.Client.IP(fmt.Sprintf("neigh replace %s lladdr %s dev eth0 nud probe", addr, s.MAC)))
		r.eventually(func() string {
			out, err := r.Client.Run("", "ip", "neigh", "show", addr.String())
			return unless(strings.Contains(out, "REACHABLE"), "the client's entry is %q (error: %v)", out, err)
		})
	}
}
