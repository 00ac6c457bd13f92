package claim

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

var epoch = time.Date(2026, 12, 27, 0, 0, 0, 0, time.UTC)

type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

// world is a link in virtual time. Each server has a kernel, which keeps Elastic IPs for Lifetime and
// answers probes for them even while the process is frozen.
type world struct {
	t       fataler
	now     time.Time
	rand    *rand.Rand
	servers []*server
	wants   []Want
	flight  []delivery // by arrival

	loss      float64
	delay     time.Duration // the most
	dropBeats bool
	foreign   map[netip.Addr]MAC
	cache     map[netip.Addr]*server // of a client that follows the announcements
	takes     int
}

type server struct {
	Server
	m            *Machine // nil while the process is not running
	frozen, fit  bool
	yielding     bool
	slow         bool // matters only while the server is not fit
	side         int
	negotiating  bool // like a bond before LACP has finished: it has a carrier, but sending fails
	wake         time.Time
	inbox        []delivery
	kernel       map[netip.Addr]time.Time // when each address expires
	arp          []time.Time
	beats, ticks int
}

type delivery struct {
	at   time.Time
	to   *server
	beat []byte
	// An ARP or neighbour discovery packet.
	from  *server
	mac   MAC
	addr  netip.Addr
	probe bool
	mark  Mark
}

// newWorld returns stopped servers. The first address is an Elastic IP.
func newWorld(t fataler, seed uint64, servers, addresses int, six bool) *world {
	w := &world{t: t, now: epoch, rand: rand.New(rand.NewPCG(seed, 1)), delay: time.Millisecond, cache: map[netip.Addr]*server{}}
	addr := netip.MustParseAddr("192.0.2.50")
	if six {
		addr = netip.MustParseAddr("2001:db8::50")
	}
	for i := range addresses {
		w.wants, addr = append(w.wants, Want{Addr: addr, Elastic: i == 0}), addr.Next()
	}
	for i := range servers {
		self := Server{ID{1}, ID{1, byte(i), byte(seed), byte(seed >> 8)}, MAC{2, 0, 0, 0, 0, byte(i)}, fmt.Sprint("s", i)}
		w.servers = append(w.servers, &server{Server: self, fit: true, kernel: map[netip.Addr]time.Time{}})
	}
	return w
}

func (w *world) endpoint() netip.Addr { return w.wants[0].Addr }

func (w *world) start(servers ...*server) {
	for _, s := range servers {
		s.m, s.frozen, s.yielding, s.inbox, s.arp = New(s.Server), false, false, nil, nil
		s.m.SetLink(s.MAC, true, w.now)
		w.setFit(s, s.fit)
		for addr, expires := range s.kernel {
			if expires.After(w.now) {
				s.m.Adopt(addr, w.now)
			}
		}
	}
}

func (w *world) powerOff(s *server) { s.m, s.kernel = nil, map[netip.Addr]time.Time{} }

func (w *world) setFit(s *server, fit bool) {
	if s.fit, s.wake = fit, w.now; s.m != nil {
		wants := slices.Clone(w.wants)
		for i := range wants {
			wants[i].Fit, wants[i].Slow = fit, s.slow && !fit && wants[i].Elastic
		}
		s.m.SetWants(wants, w.now)
	}
}

func (w *world) setYield(s *server, yield bool) {
	if s.m != nil {
		s.yielding, s.wake = yield, w.now
		s.m.SetYield(yield, w.now)
	}
}

func (s *server) running() bool { return s.m != nil && !s.frozen }

func (w *world) send(d delivery) {
	if w.rand.Float64() < w.loss {
		return
	}
	d.at = w.now.Add(time.Duration(1 + w.rand.Int64N(int64(w.delay))))
	i, _ := slices.BinarySearchFunc(w.flight, d.at, func(e delivery, t time.Time) int { return e.at.Compare(t) })
	w.flight = slices.Insert(w.flight, i, d)
}

func (w *world) broadcast(from *server, d delivery) {
	for _, d.to = range w.servers {
		if d.to != from && d.to.side == from.side && !from.negotiating && !d.to.negotiating {
			w.send(d)
		}
	}
}

// until advances the time until done returns true, or by at most limit. It returns the elapsed time.
func (w *world) until(limit time.Duration, done func() bool) time.Duration {
	begin, end := w.now, w.now.Add(limit)
	for steps := 0; done == nil || !done(); steps++ {
		next := end
		if len(w.flight) > 0 {
			next = earliest(next, w.flight[0].at)
		}
		for _, s := range w.servers {
			if s.running() && !s.wake.IsZero() {
				next = earliest(next, s.wake)
			}
		}
		if w.now = latest(w.now, next); !w.now.Before(end) {
			break
		}
		if steps > 5e6 {
			w.t.Fatalf("the servers are busy without end at %v", w.now.Sub(epoch))
		}
		for len(w.flight) > 0 && !w.flight[0].at.After(w.now) {
			d := w.flight[0]
			w.flight = w.flight[1:]
			w.deliver(d)
		}
		for _, s := range w.servers {
			if s.running() && !s.wake.IsZero() && !s.wake.After(w.now) {
				w.tick(s)
			}
		}
	}
	return w.now.Sub(begin)
}

func (w *world) run(d time.Duration) { w.until(d, nil) }

func (w *world) deliver(d delivery) {
	s := d.to
	if d.probe && s.kernel[d.addr].After(w.now) {
		w.send(delivery{to: d.from, mac: s.MAC, addr: d.addr})
	}
	if s.m == nil || d.probe && !s.m.Holds(d.addr) {
		return
	}
	s.inbox = append(s.inbox, d)
	if d.beat == nil || d.beat[FlagsOffset]&FlagUrgent != 0 {
		s.wake = w.now
	} else if s.wake.IsZero() {
		s.wake = w.now.Add(silence)
	}
}

// tick is one round of the main loop in package link.
func (w *world) tick(s *server) {
	for _, d := range s.inbox {
		if d.beat != nil {
			b, err := ParseBeat(d.beat)
			if err != nil {
				w.t.Fatalf("%v", err)
			}
			s.m.Hear(b, d.at, w.now)
		}
	}
	for _, d := range s.inbox {
		if d.probe {
			if mark, ok := s.m.Answer(d.addr, d.mark, w.now); ok {
				w.send(delivery{to: d.from, mac: s.MAC, addr: d.addr, mark: mark})
			}
		} else if d.beat == nil {
			s.m.See(d.addr, d.mac, d.mark, w.now)
		}
	}
	out := s.m.Tick(w.now)
	s.inbox, s.wake, s.ticks, w.takes = nil, out.Wake, s.ticks+1, w.takes+len(out.Taken)
	if !out.Wake.IsZero() && !out.Wake.After(w.now) {
		w.t.Fatalf("%s asks for a Tick in the past", s.Node)
	}
	for _, addr := range out.Renew {
		// Linux rounds the timer twice. With HZ=250, an address was seen to last up to 400 ms longer.
		s.kernel[addr] = w.now.Add(Lifetime + time.Duration(w.rand.Int64N(int64(450*time.Millisecond))))
	}
	for _, datagram := range out.Beat.Datagrams() {
		if s.beats++; !w.dropBeats {
			w.broadcast(s, delivery{beat: datagram})
		}
	}
	for _, p := range out.Packets {
		if s.negotiating {
			s.m.Unsent(p, w.now)
			continue
		}
		w.broadcast(s, delivery{from: s, mac: s.MAC, addr: p.Addr, probe: p.Kind == Probe, mark: p.Mark})
		if mac, ok := w.foreign[p.Addr]; ok && p.Kind == Probe {
			w.send(delivery{to: s, mac: mac, addr: p.Addr})
		}
		if p.Kind != Probe && s.side == 0 {
			w.cache[p.Addr] = s
		}
		if s.arp = append(s.arp, w.now); p.Addr.Is4() && len(s.arp) >= 10 && w.now.Sub(s.arp[len(s.arp)-10]) < time.Second {
			w.t.Fatalf("%s sent 10 ARP packets within a second", s.Node)
		}
	}
	for _, addr := range out.Remove {
		delete(s.kernel, addr)
	}
}

func (w *world) view(s *server, addr netip.Addr) member.LinkAddress { return s.m.View(addr, w.now) }

// answering returns the servers that would answer a client's request for addr.
func (w *world) answering(addr netip.Addr) (out []*server) {
	for _, s := range w.servers {
		if s.kernel[addr].After(w.now) || s.running() && s.m.Holds(addr) {
			out = append(out, s)
		}
	}
	return out
}

func (w *world) holder(addr netip.Addr) *server {
	w.t.Helper()
	holders := w.answering(addr)
	if len(holders) != 1 {
		w.t.Fatalf("%d servers answer for %s at %v", len(holders), addr, w.now.Sub(epoch))
	}
	return holders[0]
}

// movedFrom returns a condition: clients have learnt of another holder for all addresses.
func (w *world) movedFrom(s *server, wants ...Want) func() bool {
	return func() bool {
		return !slices.ContainsFunc(wants, func(a Want) bool { return w.cache[a.Addr] == s })
	}
}

// heldByFirst returns a settled world in which the first server firmly holds all addresses.
func heldByFirst(t fataler, seed uint64, servers, addresses int) (*world, *server) {
	w := newWorld(t, seed, servers, addresses, false)
	w.start(w.servers[0])
	w.run(settling + time.Minute)
	w.start(w.servers[1:]...)
	w.run(5*time.Second + time.Duration(w.rand.Int64N(int64(Period))))
	w.takes = 0
	return w, w.servers[0]
}
