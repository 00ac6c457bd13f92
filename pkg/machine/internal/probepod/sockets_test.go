package probepod

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/probe"
)

func TestHealthyPath(t *testing.T) {
	a, b := newPod(t, 1), newPod(t, 2)
	addresses, mtu, err := a.Interface()
	if err != nil || mtu != 1500 || !slices.Equal(addresses, []netip.Addr{a.v4, a.v6}) {
		t.Fatalf("Interface() = %v, %d, %v", addresses, mtu, err)
	}
	a.expect(t, probe.Answered, "", echo(a.v4, 9, 0), syn(a.v6, probe.Port))
	eachFamily(t, b, func(t *testing.T, to netip.Addr) {
		a.expect(t, probe.Answered, "", echo(to, 1, 0), echo(to, 2, mtu), syn(to, probe.Port))
		a.expect(t, probe.TooBig, "MTU 1500", echo(to, 3, mtu+1))
		a.expect(t, probe.Reset, "connection refused", syn(to, 80))
		a.expect(t, probe.Unreachable, "connection refused", query(to, "a."))
		if got := b.Arrived([]uint64{1, 2, 3, 9}); !slices.Equal(got, []uint64{1, 2}) {
			t.Errorf("arrived: %v, want 1 and 2", got)
		}
	})
}

func TestFaultyPath(t *testing.T) {
	a, b := newPod(t, 1), newPod(t, 2)
	var id uint64
	for _, c := range []struct {
		name, rules       string
		small, large, syn probe.Outcome
		arrives           bool // the large packet
	}{
		{"drop", "drop", probe.Silence, probe.Silence, probe.Silence, false},
		{"replies are dropped", `iifname "pod2" drop`, probe.Silence, probe.Silence, probe.Silence, true},
		{"MTU black hole", "meta length > 1499 drop", probe.Answered, probe.Silence, probe.Answered, false},
		{"MTU black hole for replies", `iifname "pod2" meta length > 1499 drop`, probe.Answered, probe.Silence, probe.Answered, true},
		{"reject", "reject", probe.Unreachable, probe.Unreachable, probe.Unreachable, false},
		{"reject with a reset", "meta l4proto tcp reject with tcp reset", probe.Answered, probe.Answered, probe.Reset, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			eachFamily(t, b, func(t *testing.T, to netip.Addr) {
				a.expect(t, probe.Answered, "", echo(to, 0, 0)) // resolves the neighbours
				filter(t, "filter hook forward", c.rules)
				id++
				for p, want := range map[probe.Packet]probe.Outcome{echo(to, 0, 0): c.small, echo(to, id, 1500): c.large, syn(to, probe.Port): c.syn} {
					a.expect(t, want, map[probe.Outcome]string{probe.Unreachable: "connection refused", probe.Reset: "connection refused"}[want], p)
				}
				if got := len(b.Arrived([]uint64{id})) == 1; got != c.arrives {
					t.Errorf("the large packet arrived: %t, want %t", got, c.arrives)
				}
			})
		})
	}
}

func TestPathMTU(t *testing.T) {
	a, b := newPod(t, 1), newPod(t, 2)
	eachFamily(t, b, func(t *testing.T, to netip.Addr) {
		must(t, shell("ip link set pod2 mtu 1400"))
		a.expect(t, probe.TooBig, "MTU 1400", echo(to, 0, 1500))
		a.expect(t, probe.Answered, "", echo(to, 0, 1400))
		t.Run("the cached MTU does not hide a black hole", func(t *testing.T) {
			filter(t, "filter hook output", "icmp type destination-unreachable drop; icmpv6 type packet-too-big drop")
			a.expect(t, probe.Silence, "", echo(to, 0, 1500))
		})
		must(t, shell("ip link set pod2 mtu 1500"))
		a.expect(t, probe.Answered, "", echo(to, 0, 1500))

		// The other end of the pod's own interface drops the packet without an ICMP error.
		must(t, shell("ip link set pod1 mtu 1400"))
		a.expect(t, probe.Silence, "", echo(to, 0, 1500))
		must(t, shell("ip link set pod1 mtu 1500"))
	})
}

func TestServices(t *testing.T) {
	a, b := newPod(t, 1), newPod(t, 2)
	var application net.Listener
	var udp net.PacketConn
	must(t, b.in(func() (err error) { application, err = net.Listen("tcp", ":6443"); return err }))
	defer application.Close()
	must(t, b.in(func() (err error) { udp, err = net.ListenPacket("udp", ":53"); return err }))
	defer udp.Close()
	var mu sync.Mutex
	sources := map[string]bool{}
	go dns.ActivateAndServe(nil, udp, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		mu.Lock()
		sources[w.RemoteAddr().String()] = true
		mu.Unlock()
		m := new(dns.Msg).SetReply(query)
		switch q := query.Question[0]; q.Name {
		case "kubernetes.":
			record, _ := dns.NewRR(q.Name + map[uint16]string{dns.TypeA: " A 10.96.0.1", dns.TypeAAAA: " AAAA fd96::1"}[q.Qtype])
			m.Answer = []dns.RR{record}
		case "broken.":
			m.Rcode = dns.RcodeServerFailure
		case "garbage.":
			w.Write([]byte{byte(m.Id >> 8), byte(m.Id), 0xff})
			return
		}
		w.WriteMsg(m)
	}))
	filter(t, "nat hook prerouting", `ip daddr 10.96.0.1 tcp dport 443 dnat ip to 10.0.2.2:6443; ip daddr 10.96.0.1 dnat ip to 10.0.2.2
		ip6 daddr fd96::1 tcp dport 443 dnat ip6 to [fd00:2::2]:6443; ip6 daddr fd96::1 dnat ip6 to fd00:2::2`)
	for _, service := range []netip.Addr{netip.MustParseAddr("10.96.0.1"), netip.MustParseAddr("fd96::1")} {
		a.expect(t, probe.Answered, "", syn(service, 443), query(service, "kubernetes."))
		a.expect(t, probe.Reset, "connection refused", syn(service, 444))
		a.expect(t, probe.BadAnswer, "SERVFAIL", query(service, "broken."))
		a.expect(t, probe.BadAnswer, "no address", query(service, "empty."))
		a.expect(t, probe.BadAnswer, "malformed response", query(service, "garbage."))
	}
	mu.Lock()
	defer mu.Unlock()
	if len(sources) < 6 { // a random port may repeat
		t.Errorf("8 queries came from %v, want a new port for each", sources)
	}
	raw, _ := application.(*net.TCPListener).SyscallConn()
	raw.Control(func(fd uintptr) {
		if _, _, err := unix.Accept(int(fd)); !errors.Is(err, unix.EAGAIN) {
			t.Errorf("the application saw a connection: %v", err)
		}
	})
}

// A sweep has more packets than there are sockets, and errors for some must not affect the others.
func TestConcurrentSweeps(t *testing.T) {
	a, b := newPod(t, 1), newPod(t, 2)
	a.expect(t, probe.Answered, "", echo(b.v4, 0, 0), echo(b.v6, 0, 0))
	var packets []probe.Packet
	var want []probe.Outcome
	for i := range 50 {
		for _, to := range []netip.Addr{b.v4, b.v6} {
			packets = append(packets, echo(to, uint64(i), 1500), syn(to, probe.Port), echo(to, 0, 1501))
			want = append(want, probe.Answered, probe.Answered, probe.TooBig)
		}
		packets, want = append(packets, query(b.v4, "a.")), append(want, probe.Unreachable)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var callers sync.WaitGroup
	for range 3 {
		callers.Go(func() {
			for i, r := range a.Probe(ctx, packets) {
				if r.Outcome != want[i] {
					t.Errorf("%+v: got %+v, want outcome %d", packets[i], r, want[i])
				}
			}
		})
	}
	callers.Wait()
}

func TestCallersReadWhileTheReaderIsNotScheduled(t *testing.T) {
	a, b := newPod(t, 1), newPod(t, 2)
	for _, p := range []*testPod{a, b} {
		s := p.Sockets.(*sockets)
		must(t, s.epoll.SetReadDeadline(time.Unix(1, 0)))
		s.reader.Wait()
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	replies := make(chan []probe.Reply)
	go func() { replies <- a.Probe(ctx, []probe.Packet{echo(b.v4, 7, 0)}) }()
	readable := func(p *testPod) {
		fds := []unix.PollFd{{Fd: int32(p.Sockets.(*sockets).epollFD), Events: unix.POLLIN}}
		for fds[0].Revents == 0 {
			unix.Poll(fds, -1)
		}
	}
	readable(b)
	a.Interface() // waits until Probe has released the lock
	if got := b.Arrived([]uint64{7}); len(got) != 1 {
		t.Error("Arrived did not read the waiting packet")
	}
	readable(a)
	cancel()
	if got := <-replies; got[0].Outcome != probe.Answered {
		t.Errorf("got %+v, want the waiting reply", got)
	}
}

func TestResponderIgnoresInvalidPackets(t *testing.T) {
	b := newPod(t, 2)
	eachFamily(t, b, func(t *testing.T, to netip.Addr) {
		conn, err := net.Dial("udp", netip.AddrPortFrom(to, probe.Port).String())
		must(t, err)
		defer conn.Close()
		const id = "\x00\x00\x00\x00\x00\x00\x00\x05"
		for _, packet := range []string{"", "m", "muQ1", "muQ1abcd1234567", "muR1abcd" + id, strings.Repeat("x", 4000), "muQ1abcd12345678 valid"} {
			_, err := conn.Write([]byte(packet))
			must(t, err)
		}
		conn.SetReadDeadline(time.Now().Add(time.Minute))
		buffer := make([]byte, 5000)
		if n, err := conn.Read(buffer); string(buffer[:n]) != "muR1abcd12345678 valid" {
			t.Errorf("the first reply is %q (%v), want that to the valid request", buffer[:n], err)
		}
		if got := b.Arrived([]uint64{5}); got != nil {
			t.Errorf("a reply was recorded as a request: %v", got)
		}
	})
}

func TestConnectionsDoNotFillTheListener(t *testing.T) {
	a, b := newPod(t, 1), newPod(t, 2)
	must(t, unix.Listen(b.Sockets.(*sockets).fds[1+listenerSocket], 2))
	for range 5 {
		conn, err := net.DialTimeout("tcp", netip.AddrPortFrom(b.v4, probe.Port).String(), time.Minute)
		must(t, err)
		conn.(*net.TCPConn).SetLinger(0)
		conn.Close()
	}
	a.expect(t, probe.Answered, "", syn(b.v4, probe.Port))
}

func TestResponderMemoryIsBounded(t *testing.T) {
	var r recentIDs
	now := time.Unix(1e9, 0)
	const count = 10 * rememberIDs
	for id := range uint64(count) {
		r.add(id, now)
	}
	if size := len(r.newer) + len(r.older); size > 2*rememberIDs {
		t.Errorf("%d IDs are stored", size)
	}
	if !r.has(count-rememberIDs, now) {
		t.Error("a recent ID was forgotten")
	}
	r.add(1, now)
	if !r.has(1, now.Add(rememberFor)) || r.has(1, now.Add(3*rememberFor)) {
		t.Errorf("an ID must be remembered for %s, and then expire", rememberFor)
	}
}

func TestInterfaceFollowsThePod(t *testing.T) {
	for i, c := range []struct {
		name   string
		change func(p *testPod) error
		want   string
	}{
		{"new MTU", func(p *testPod) error { return p.shell("ip link set eth0 mtu 1450") }, "1450 <nil>"},
		{"route with an MTU", func(p *testPod) error { return p.shell("ip route replace default dev eth0 mtu 1400") }, "1400 <nil>"},
		{"interface deleted", func(p *testPod) error { return p.shell("ip link delete eth0") }, "torn down"},
		{"sandbox stopped", func(p *testPod) error { return os.RemoveAll(p.path(bundles + "/a")) }, "torn down"},
		{"address removed", func(p *testPod) error { return p.shell("ip -6 address flush eth0") }, "addresses changed"},
		{"closed", func(p *testPod) error { return p.Close() }, "closed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPod(t, i+1)
			must(t, c.change(p))
			if _, mtu, err := p.Interface(); !strings.Contains(fmt.Sprint(mtu, " ", err), c.want) {
				t.Errorf("got %d, %v; want %s", mtu, err, c.want)
			}
		})
	}
}

func TestReopen(t *testing.T) {
	a, b := newPod(t, 1), newPod(t, 2)
	openFiles := func() int { entries, _ := os.ReadDir("/proc/self/fd"); return len(entries) }
	before := openFiles()
	must(t, a.Close())
	a.expect(t, probe.Unreachable, net.ErrClosed.Error(), echo(b.v4, 0, 0))
	a.open(t)
	if after := openFiles(); after > before {
		t.Errorf("%d open files before, %d after", before, after)
	}
	b.expect(t, probe.Answered, "", echo(a.v4, 0, 0), syn(a.v4, probe.Port))

	must(t, a.Close())
	must(t, a.shell("ip -6 address flush eth0; ip route delete default"))
	a.open(t)
	a.expect(t, probe.Unreachable, "the probe pod has no address in the family of fd00:2::2", echo(b.v6, 0, 0))
	a.expect(t, probe.Unreachable, "network is unreachable", echo(b.v4, 0, 0), syn(b.v4, probe.Port))
}

func TestUnitRefusesAnotherNamespace(t *testing.T) {
	p := newPod(t, 1)
	p.RunUnit = func(context.Context) error { return PassSockets(p.path("/run/muster/probe")) }
	if _, err := p.Open(t.Context()); err == nil || !strings.Contains(err.Error(), "not running in the probe pod's network namespace") {
		t.Errorf("got %v", err)
	}
}
