package link

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/lan"
)

// takeover is longer than any takeover, so a test that waits for it would see one.
const takeover = 3 * time.Second

func TestAllStartAtOnce(t *testing.T) {
	r := settledRack(t)
	r.expectSteady(takeover, both...)
	for addr, holder := range r.settle(both...) {
		if overlap := lan.Overlap(r.answers(addr)); overlap > time.Second {
			t.Errorf("two MAC addresses answered for %s for %v", addr, overlap)
		}
		if slices.Contains(endpoints, addr) && holder.view(addr).Cause != member.MoveFirst {
			t.Errorf("got %+v, want cause first", holder.view(addr))
		}
		for _, s := range r.servers {
			want := s // kube-proxy handles a server's own connections to a Service
			if slices.Contains(endpoints, addr) {
				want = holder
			}
			r.eventually(func() string { return reaches(s.Host, addr, want) })
			if got := s.has(addr); got != (s == holder && slices.Contains(endpoints, addr)) {
				t.Errorf("%s is on an interface of %s: %t", addr, s.Name, got)
			}
		}
		// The holder's own connections do not use the shared address as their source.
		to := r.Client.IPv4
		if addr.Is6() {
			to = r.Client.IPv6
		}
		out, err := holder.Run("", "ip", "route", "get", to.String())
		r.must(err)
		if strings.Contains(out, "src "+addr.String()+" ") {
			t.Errorf("%s uses %s as a source: %s", holder.Name, addr, out)
		}
	}
}

func TestPortDown(t *testing.T) {
	r, holder := heldByFirst(t)
	r.measure(both...)
	r.expectSteady(200*time.Millisecond, both...)
	r.must(holder.Unplug())
	holder.expect(member.LinkUnfit, "eth0 has no carrier", both...)
	r.expectMove(holder, member.MoveSilent, both...)
	r.must(holder.Plug())
	r.expectSteady(takeover, both...)
	r.settle(both...)
}

func TestKilled(t *testing.T) {
	r, holder := heldByFirst(t)
	r.measure(both...)
	r.expectSteady(200*time.Millisecond, both...)
	holder.end(syscall.SIGKILL)
	r.expectMove(holder, member.MoveSilent, both...)
}

func TestFrozen(t *testing.T) {
	r, holder := heldByFirst(t)
	r.measure(both...)
	r.expectSteady(200*time.Millisecond, both...)
	r.must(holder.cmd.Process.Signal(syscall.SIGSTOP))
	r.expectMove(holder, member.MoveSilent, both...)
	r.must(holder.cmd.Process.Signal(syscall.SIGCONT))
	r.expectSteady(takeover, both...)
	holder.expect(member.LinkStandby, "", both...)
}

func TestRestartAdoptsTheElasticIPs(t *testing.T) {
	r, holder := heldByFirst(t)
	holder.end(syscall.SIGKILL)
	holder.start()
	r.expectSteady(takeover, endpoints...)
	for _, addr := range endpoints {
		if v := holder.view(addr); v.State != member.LinkHeld || v.Cause != member.MoveAdopted {
			t.Errorf("got %+v, want an adopted address", v)
		}
	}
	r.settle(both...)
}

func TestAPIServerDead(t *testing.T) {
	r, holder := heldByFirst(t)
	r.measure(endpoints...)
	watch, _, err := r.Client.Connect(netip.AddrPortFrom(endpoints[0], webPort), patience)
	r.must(err)
	defer watch.Close()
	r.expectSteady(200*time.Millisecond, both...)
	holder.killAPI()
	r.expectMove(holder, member.MoveUnhealthy, endpoints...)
	holder.expect(member.LinkUnfit, "the API server is not responding", endpoints...)
	holder.expect(member.LinkHeld, "", services...)

	// An idle connection is reset, so that its client reconnects to the new holder.
	if log, _ := os.ReadFile(holder.dir + "/log"); !strings.Contains(string(log), "or close its connections") { // not every kernel can
		watch.SetDeadline(time.Now().Add(patience))
		if _, err := watch.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("reading from a connection to the former holder: %v, want a reset", err)
		}
	}
	holder.startAPI()
	holder.expect(member.LinkStandby, "", endpoints...)
	r.expectSteady(time.Second, both...)
}

// Overload is likely to slow down all API servers, and a move would only add reconnecting clients.
func TestSlowAPIServerOffersTheAddress(t *testing.T) {
	r, holder := heldByFirst(t)
	for _, s := range append(r.others(holder), holder) {
		r.must(s.api.Process.Signal(syscall.SIGSTOP))
		if s != holder {
			s.expect(member.LinkUnfit, "did not respond", endpoints...)
		}
	}
	holder.expect(member.LinkHeld, "did not respond", endpoints...)
	r.expectSteady(time.Second, both...)
	r.must(r.others(holder)[0].api.Process.Signal(syscall.SIGCONT))
	r.expectMove(holder, member.MoveUnhealthy, endpoints...)
}

func TestEtcdSilentMovesNothing(t *testing.T) {
	r := settledRack(t)
	holders := r.settle(endpoints...)
	for _, holder := range holders {
		r.must(holder.api.Process.Signal(syscall.SIGUSR1))
		defer time.AfterFunc(5*time.Second, func() { holder.api.Process.Signal(syscall.SIGUSR2) }).Stop()
	}
	r.expectSteady(6*time.Second, both...)
	for addr, holder := range holders {
		if v := holder.view(addr); v.State != member.LinkHeld || v.Moves != 1 {
			t.Errorf("got %+v, want an address that was taken once", v)
		}
	}
}

// A restarted agent writes the plan again, reloads it and lifts its orders.
func TestAgentRestartMovesNothing(t *testing.T) {
	r, holder := heldByFirst(t)
	for _, s := range r.servers {
		s.plan.HealthURL += "?verbose"
		s.writePlan()
		r.must(errors.Join(s.Reload(t.Context()), s.Yield(t.Context(), false), s.Withhold(t.Context(), false)))
	}
	r.expectSteady(takeover, both...)
	for _, addr := range both {
		if v := holder.view(addr); v.State != member.LinkHeld || v.Moves != 1 {
			t.Errorf("got %+v, want an address that was taken once", v)
		}
	}
}

func TestSplitAndHeal(t *testing.T) {
	r, holder := heldByFirst(t)
	r.must(r.Split(holder.Host))
	r.expectMove(holder, member.MoveSilent, both...)
	holder.expect(member.LinkHeld, "", both...) // each side has a holder
	r.must(r.Heal(holder.Host))
	r.measure(both...)
	r.settle(both...)
	r.expectSteady(time.Second, both...)
}

var dropBeats = fmt.Sprintf("table inet beats { chain in { type filter hook input priority 0; udp dport %d drop; }; }", beatPort)

func TestBeatsDropped(t *testing.T) {
	r, holder := heldByFirst(t)
	for _, s := range r.servers {
		r.must(s.Nft(dropBeats))
	}
	for _, s := range r.others(holder) {
		s.expect(member.LinkBlocked, holder.MAC, both...)
	}
	r.expectSteady(takeover, both...)

	// A failover still works, and ends with one holder.
	r.must(holder.Unplug())
	for _, addr := range both {
		r.eventually(func() string {
			a, b := r.servers[1].view(addr).State, r.servers[2].view(addr).State
			return unless(a == member.LinkHeld && b == member.LinkBlocked || a == member.LinkBlocked && b == member.LinkHeld, "%s is %s and %s", addr, a, b)
		})
	}
	for _, s := range r.servers {
		r.must(s.Nft("delete table inet beats"))
	}
	for _, addr := range both {
		r.settleOn(r.others(holder), addr)
	}
}

// configure adds the addresses to a host's interface, or deletes them.
func (r *rack) configure(h *lan.Host, verb string, addrs ...netip.Addr) {
	for _, addr := range addrs {
		r.must(h.IP(fmt.Sprintf("addr %s %s dev eth0", verb, netip.PrefixFrom(addr, addr.BitLen()))))
	}
}

func TestForeignHostHasTheAddress(t *testing.T) {
	r := newRack(t, 3, both...)
	foreign, err := r.AddHost("printer")
	r.must(err)
	r.configure(foreign, "add", both...)
	r.startAll()
	for _, addr := range both {
		r.eventually(func() string {
			return unless(slices.ContainsFunc(r.servers, func(s *server) bool {
				v := s.view(addr)
				return v.State == member.LinkBlocked && v.MAC == foreign.MAC
			}), "no server reports that %s has %s", foreign.MAC, addr)
		})
	}
	r.expectSteady(takeover, both...)
	r.configure(foreign, "del", both...)
	holders := r.settle(both...)

	// If the host returns and announces the address, the holder stays and reports it.
	r.must(foreign.Sysctl("net/ipv4/conf/eth0/arp_notify=1", "net/ipv6/conf/eth0/ndisc_notify=1"))
	r.configure(foreign, "add", both...)
	r.must(foreign.IP("link set eth0 address 02:00:00:00:00:99"))
	for addr, holder := range holders {
		r.eventually(func() string {
			v := holder.view(addr)
			return unless(v.State == member.LinkHeld && v.Conflict == "02:00:00:00:00:99", "%s reports %+v", holder.Name, v)
		})
	}
}

func TestFirstAnnouncementsDropped(t *testing.T) {
	r, holder := heldByFirst(t)
	for _, h := range []*lan.Host{r.Client, r.Router} {
		// Only a repeated announcement can correct these caches in time.
		r.must(h.Sysctl("net/ipv4/neigh/eth0/delay_first_probe_time=300", "net/ipv6/neigh/eth0/delay_first_probe_time=300"))
		r.must(h.Nft(`table arp drops { chain in { type filter hook input priority 0; arp daddr ip { 192.0.2.50, 192.0.2.200 } drop; }; }
			table ip6 drops { chain in { type filter hook input priority 0; ip6 daddr ff02::1 icmpv6 type nd-neighbor-advert drop; }; }`))
	}
	r.must(holder.Unplug())
	for _, addr := range both {
		r.eventually(func() string {
			return unless(slices.ContainsFunc(r.others(holder), func(s *server) bool { return s.view(addr).State == member.LinkHeld }), "%s has no holder", addr)
		})
	}
	for _, h := range []*lan.Host{r.Client, r.Router} {
		r.must(h.Nft("flush ruleset"))
	}
	r.expectMove(holder, member.MoveSilent, both...)
}

// A switch that has forgotten the holder's MAC address floods its traffic, or drops it.
func TestSwitchKeepsTheHoldersMAC(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the bridge's ageing time")
	}
	r := newRack(t, 1, both...)
	holder := r.servers[0]
	r.must(r.Switch.IP("link set br0 type bridge ageing_time 4000", "link set dev cp1 type bridge_slave flood off"))
	holder.start()
	holder.expect(member.LinkHeld, "", both...)
	for _, addr := range both {
		r.must(r.Router.IP(fmt.Sprintf("neigh replace %s lladdr %s dev eth0 nud permanent", addr, holder.MAC)))
	}
	time.Sleep(50 * time.Second) // without any traffic from the test
	out, err := r.Switch.Run("", "bridge", "fdb", "show", "brport", "cp1")
	r.must(err)
	if !strings.Contains(out, holder.MAC) {
		t.Errorf("the bridge has forgotten %s:\n%s", holder.MAC, out)
	}
	for _, addr := range both {
		r.eventually(func() string { return reaches(r.Remote, addr, holder) })
	}
}

func TestAddressFlushed(t *testing.T) {
	r, holder := heldByFirst(t)
	r.configure(holder.Host, "del", endpoints...)
	for _, addr := range endpoints {
		r.eventually(func() string { return unless(holder.has(addr), "%s has not returned", addr) })
	}
	r.expectSteady(time.Second, both...)

	// Without its own addresses, the server is no longer on the subnet.
	r.must(holder.IP("addr flush dev eth0 scope global"))
	holder.expect(member.LinkNoInterface, "no interface of this server is on a subnet", both...)
	for _, addr := range both {
		r.settleOn(r.others(holder), addr)
	}
}
