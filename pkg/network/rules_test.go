package network

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/test/netns"
)

var (
	pool   = plan.Stray{To: prefix("147.75.40.8/29"), On: tor.Src}
	pool6  = plan.Stray{To: prefix("2604:1380:2::/120"), On: tor6.Src}
	local  = plan.Stray{To: prefix("147.75.40.9/32"), On: tor.Src, Silent: true}
	nobody = plan.Stray{To: prefix("147.75.41.8/30"), On: ip("10.97.0.1")}
)

func testRules(t *testing.T, w world) {
	expect := func(step string, want ...plan.Stray) {
		t.Helper()
		have, err := w.table.ListRules()
		must(t, err)
		var rules []rule
		for _, s := range want {
			link, err := w.table.LinkOf(s.On)
			must(t, err)
			rules = append(rules, rule{s.To, link, s.Silent})
		}
		if diff := cmp.Diff(rules, have, netipValues); diff != "" {
			t.Errorf("%s (-want +got):\n%s", step, diff)
		}
	}
	r := w.reconciler(t)
	r.Reject([]plan.Stray{local, pool, pool, pool6})
	must(t, r.Apply(t.Context(), plan.Network{}))
	expect("laid", local, pool, pool6)
	if changes, err := r.lookAtRules(); err != nil || len(changes) > 0 {
		t.Errorf("all is there, and it would change %v, %v", changes, err)
	}
	quiet := countWrites(t, w)
	must(t, r.Apply(t.Context(), plan.Network{}))
	if n := quiet(); n != 0 {
		t.Errorf("the second pass wrote %d times", n)
	}

	second := w.reconciler(t)
	must(t, second.Apply(t.Context(), plan.Network{}))
	expect("no order after a restart", local, pool, pool6)
	second.Reject([]plan.Stray{pool6, nobody})
	if err := second.Apply(t.Context(), plan.Network{}); err == nil || !strings.Contains(err.Error(), "10.97.0.1 is not assigned to any interface") {
		t.Errorf("an address that is not there yet: %v", err)
	}
	expect("nothing goes while one is not known", local, pool, pool6)
	if changes, err := second.lookAtRules(); err != nil || len(changes) != 1 || !strings.HasPrefix(changes[0].String(), "cannot add the routing rule for 147.75.41.8/30: ") {
		t.Errorf("it would change %v, %v", changes, err)
	}
	second.Reject([]plan.Stray{pool6})
	must(t, second.Apply(t.Context(), plan.Network{}))
	expect("a pool went", pool6)
	second.Reject(nil)
	changes, err := second.lookAtRules()
	if err != nil || len(changes) != 1 || !strings.HasPrefix(changes[0].String(), "remove routing rule to 2604:1380:2::/120 iif ") {
		t.Errorf("it would change %v, %v", changes, err)
	}
	must(t, second.Apply(t.Context(), plan.Network{}))
	expect("the key went")
}

// TestStraysAreAnswered: what a client sends to an address of a pool comes by the link of
// the private address. The default route leads back by it, as on a server.
func TestStraysAreAnswered(t *testing.T) {
	netns.Need(t)
	for _, tt := range []struct{ client, server, via, to, pool string }{
		{"10.99.14.8/31", "10.99.14.9/31", "10.99.14.8", "147.75.40.9", "147.75.40.8/29"},
		{"fd00:1::8/127", "fd00:1::9/127", "fd00:1::8", "2604:1380:2::9", "2604:1380:2::/120"},
	} {
		t.Run(tt.pool, func(t *testing.T) {
			t.Parallel() // it waits for what does not come
			strayIsAnswered(t, tt.client, tt.server, tt.via, tt.to, tt.pool)
		})
	}
}

func strayIsAnswered(t *testing.T, client, server, via, to, pool string) {
	inside, outside := twoNamespaces(t)
	outside(func() {
		up(t, "cl0", client)
		defaultRoute(t, "cl0", prefix(server).Addr())
	})
	inside(func() {
		up(t, "up0", server)
		defaultRoute(t, "up0", ip(via))
		for _, path := range []string{"ipv4/ip_forward", "ipv4/conf/up0/forwarding", "ipv6/conf/all/forwarding"} {
			must(t, os.WriteFile("/proc/sys/net/"+path, []byte("1"), 0o644))
		}
	})
	ask := func() (err error) {
		outside(func() {
			// The first answer comes while the socket is still busy with the call, and only
			// the one to the second packet ends it, a second later.
			d := net.Dialer{Timeout: 3 * time.Second}
			var c net.Conn
			if c, err = d.DialContext(t.Context(), "tcp", netip.AddrPortFrom(ip(to), 81).String()); err == nil {
				err = c.Close()
			}
		})
		return err
	}
	// Until the link is up on both sides nothing answers at all.
	within(t, patience, "the server answers for itself", func() (there bool) {
		outside(func() {
			_, err := net.DialTimeout("tcp", netip.AddrPortFrom(prefix(server).Addr(), 81).String(), time.Second)
			there = errors.Is(err, syscall.ECONNREFUSED)
		})
		return there
	})
	stray := []plan.Stray{{To: prefix(pool), On: prefix(server).Addr()}}
	order := func(strays []plan.Stray) {
		inside(func() {
			r := New(t.TempDir()+"/network.json", testLog(t))
			r.Reject(strays)
			must(t, r.Apply(t.Context(), plan.Network{}))
		})
	}
	// Policy Local: the client must try again, and not give up.
	silent := plan.Stray{To: netip.PrefixFrom(ip(to), ip(to).BitLen()), On: stray[0].On, Silent: true}
	other := plan.Stray{To: netip.PrefixFrom(ip(to).Next(), ip(to).BitLen()), On: stray[0].On, Silent: true}
	for _, step := range []struct {
		name   string
		strays []plan.Stray
		told   bool
	}{{"an address with policy Local", append(stray, silent), false}, {"another one has it", append(stray, other), true}, {"no rule", nil, false}} {
		order(step.strays)
		err := ask()
		if told := errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EHOSTUNREACH); err == nil || told != step.told {
			t.Errorf("%s: the client hears %v; expected an answer: %t", step.name, err, step.told)
		}
	}
	order(stray)
	inside(func() {
		// A process of this server is not: kube-proxy translates after the first look.
		got, err := netlink.RouteGet(ip(to).AsSlice())
		if err != nil || len(got) != 1 || got[0].Type != unix.RTN_UNICAST {
			t.Errorf("the server's own way to %s: %v, %v", to, got, err)
		}
		// An address of this server's own, as kube-proxy makes them in ipvs mode, answers.
		lo := mustLink(t, "lo")
		must(t, netlink.AddrAdd(lo, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(ip(to), ip(to).BitLen())), Flags: unix.IFA_F_NODAD}))
	})
	if err := ask(); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("an address of the server: %v", err)
	}
}

// twoNamespaces are a server with the link up0 and a client behind it with cl0. What they
// are given runs there.
func twoNamespaces(t *testing.T) (inside, outside func(func())) {
	t.Helper()
	space := func() (func(func()), int) {
		jobs, thread := make(chan func()), make(chan int)
		go func() {
			runtime.LockOSThread() // and never unlock: the namespace ends with the thread
			if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
				t.Error(err)
			}
			thread <- unix.Gettid()
			for job := range jobs {
				job()
			}
		}()
		t.Cleanup(func() { close(jobs) })
		return func(job func()) {
			done := make(chan struct{})
			jobs <- func() { defer close(done); job() }
			<-done
		}, <-thread
	}
	inside, _ = space()
	outside, there := space()
	inside(func() {
		must(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "up0"}, PeerName: "cl0", PeerNamespace: netlink.NsPid(there)}))
	})
	return inside, outside
}

func up(t *testing.T, link, address string) {
	t.Helper()
	l := mustLink(t, link)
	must(t, netlink.LinkSetUp(mustLink(t, "lo")))
	must(t, netlink.AddrAdd(l, &netlink.Addr{IPNet: ipNet(prefix(address)), Flags: unix.IFA_F_NODAD}))
	must(t, netlink.LinkSetUp(l))
}

func defaultRoute(t *testing.T, link string, via netip.Addr) {
	t.Helper()
	all := netip.PrefixFrom(via, 0).Masked()
	must(t, netlink.RouteAdd(&netlink.Route{Dst: ipNet(all), Gw: via.AsSlice(), LinkIndex: mustLink(t, link).Attrs().Index}))
}
