package claim

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/member"
)

const ms = time.Millisecond

// After any sequence of faults, each connected segment with a fit server has exactly one holder for
// each address, and keeps it.
func TestOneHolderPerSegment(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		servers := rapid.SampledFrom([]int{1, 2, 3, 3, 3, 4, 5, 7, 24}).Draw(t, "servers")
		addresses := rapid.SampledFrom([]int{1, 2, 2, 3, 4, 24}).Draw(t, "addresses")
		six := rapid.Bool().Draw(t, "IPv6")
		w := newWorld(t, rapid.Uint64().Draw(t, "seed"), servers, addresses, six)
		w.start(w.servers...)
		for range rapid.IntRange(0, 20).Draw(t, "faults") {
			s := w.servers[rapid.IntRange(0, servers-1).Draw(t, "server")]
			switch rapid.SampledFrom([]string{"kill", "power", "start", "freeze", "fit", "slow", "yield", "side", "loss", "delay", "filter"}).Draw(t, "fault") {
			case "kill":
				s.m = nil
			case "power":
				w.powerOff(s)
			case "start":
				w.start(s)
			case "freeze":
				s.frozen = !s.frozen
			case "fit":
				w.setFit(s, !s.fit)
			case "slow":
				s.slow = !s.slow
				w.setFit(s, !s.slow)
			case "yield":
				w.setYield(s, !s.yielding)
			case "side":
				s.side = 1 - s.side
			case "loss":
				w.loss = rapid.Float64Range(0, 0.9).Draw(t, "loss")
			case "delay":
				w.delay = time.Duration(rapid.IntRange(1, 300).Draw(t, "delay")) * ms
			case "filter":
				w.dropBeats = !w.dropBeats
			}
			w.run(time.Duration(rapid.IntRange(0, 2500).Draw(t, "pause")) * ms)
		}
		w.loss, w.delay, w.dropBeats = 0, ms, false

		check := func(wants []Want) {
			for _, a := range wants {
				for side := range 2 {
					fit := slices.DeleteFunc(slices.Clone(w.servers), func(s *server) bool { return s.side != side || !s.running() || !s.fit })
					holders := slices.DeleteFunc(w.answering(a.Addr), func(s *server) bool { return s.side != side })
					if len(fit) == 0 && len(holders) == 1 && holders[0].slow && holders[0].running() && a.Elastic {
						continue
					}
					if len(holders) != min(1, len(fit)) || len(holders) == 1 && !slices.Contains(fit, holders[0]) {
						t.Fatalf("%s has %d holders on side %d, which has %d fit servers", a.Addr, len(holders), side, len(fit))
					}
				}
			}
		}
		w.run(3500 * ms)
		check(w.wants[:1])
		if !six { // ARP is paced
			w.run(time.Duration(addresses) * time.Second)
		}
		check(w.wants)
		w.run(2 * time.Second) // for handovers from yielding and provisional holders
		w.takes = 0
		w.run(5 * time.Second)
		check(w.wants)
		if w.takes > 0 {
			t.Fatalf("%d moves without a fault", w.takes)
		}
		for _, a := range w.wants {
			for _, h := range w.answering(a.Addr) {
				if h.yielding && slices.ContainsFunc(w.servers, func(s *server) bool { return s.side == h.side && s.running() && s.fit && !s.yielding }) {
					t.Fatalf("%s holds %s although it is yielding", h.Node, a.Addr)
				}
			}
		}
	})
}

func TestFailoverTimes(t *testing.T) {
	for _, c := range []struct {
		name          string
		fault         func(*world, *server)
		cause         member.MoveCause
		median, worst time.Duration // until clients learn of the new holder
		unanswered    time.Duration // the longest time in which no server answers
		overlap       time.Duration // the longest time in which two do
	}{
		{"power loss", (*world).powerOff, member.MoveSilent, 1500 * ms, 1700 * ms, 1700 * ms, 0},
		{"frozen", func(_ *world, s *server) { s.frozen = true }, member.MoveSilent, 1810 * ms, 1970 * ms, 0, Period},
		{"unhealthy", func(w *world, s *server) { w.setFit(s, false) }, member.MoveUnhealthy, 45 * ms, 55 * ms, 55 * ms, 0},
		{"handover", func(w *world, s *server) { w.setYield(s, true) }, member.MoveHandover, 45 * ms, 55 * ms, 0, linger + 5*ms},
	} {
		t.Run(c.name, func(t *testing.T) {
			var times []time.Duration
			for seed := range uint64(15) {
				w, first := heldByFirst(t, seed, 3+int(seed%5/4)*20, 1)
				c.fault(w, first)
				var moved, unanswered, overlap time.Duration
				for range 3000 {
					if w.cache[w.endpoint()] == first {
						moved += ms
					}
					w.run(ms)
					if n := len(w.answering(w.endpoint())); n == 0 {
						unanswered += ms
					} else if n > 1 {
						overlap += ms
					}
				}
				v := w.view(w.holder(w.endpoint()), w.endpoint())
				if moved > c.worst || unanswered > c.unanswered || overlap > c.overlap || w.takes != 1 || v.Cause != c.cause || v.Former != first.Node {
					t.Errorf("seed %d: %d moves after %v, unanswered for %v, two answers for %v: %+v", seed, w.takes, moved, unanswered, overlap, v)
				}
				times = append(times, moved)
			}
			if slices.Sort(times); times[len(times)/2] > c.median {
				t.Errorf("the median is %v, want at most %v", times[len(times)/2], c.median)
			}
		})
	}
}

func TestServerThatCannotSendTakesNothing(t *testing.T) {
	for negotiation := time.Second; negotiation < 6*time.Second; negotiation += 70 * ms {
		w, first := heldByFirst(t, uint64(negotiation), 2, 3)
		returning := w.servers[1]
		returning.m.SetLink(returning.MAC, false, w.now)
		returning.m.SetLink(returning.MAC, true, w.now)
		returning.negotiating, returning.wake = true, w.now
		w.run(negotiation)
		returning.negotiating = false
		if w.run(5 * time.Second); w.takes > 0 {
			t.Fatalf("%d addresses were taken after a negotiation of %v", w.takes, negotiation)
		}

		// Without a holder, the server takes the addresses once it can send.
		w.powerOff(first)
		returning.negotiating = true
		w.run(negotiation)
		returning.negotiating = false
		if w.run(2 * time.Second); w.takes != len(w.wants) {
			t.Fatalf("%d addresses were taken from a silent holder after a negotiation of %v", w.takes, negotiation)
		}
	}
}

func TestTwentyAddressesMoveAsFastAsPacingAllows(t *testing.T) {
	for seed := range uint64(5) {
		w, first := heldByFirst(t, seed, 2, 20)
		w.powerOff(first)
		endpoint := w.until(time.Minute, w.movedFrom(first, w.wants[0]))
		// Three probes and 20 announcements, at 8 packets a second.
		if rest := w.until(time.Minute, w.movedFrom(first, w.wants...)); endpoint > 1700*ms || rest > 2100*ms {
			t.Errorf("seed %d: the endpoint moved after %v, and the last Service %v later", seed, endpoint, rest)
		}
	}
}

func TestHandoverWaitsForTheAnnouncements(t *testing.T) {
	w, first := heldByFirst(t, 1, 2, 12)
	w.setYield(first, true)
	if d := w.until(time.Minute, func() bool { return !first.m.Serving() }); d > 1100*ms || !w.movedFrom(first, w.wants...)() {
		t.Errorf("the handover ended after %v; all addresses announced: %t", d, w.movedFrom(first, w.wants...)())
	}
}

func TestSlowHolderKeepsTheAddressUntilAnotherServerIsFit(t *testing.T) {
	for _, yielding := range []bool{false, true} {
		w, first := heldByFirst(t, 1, 3, 1)
		for _, s := range w.servers {
			s.slow = true
			w.setFit(s, false)
		}
		if w.run(time.Minute); w.holder(w.endpoint()) != first || w.takes > 0 {
			t.Fatalf("%d moves while all servers are slow", w.takes)
		}
		next := w.servers[1]
		w.setYield(next, yielding)
		w.setFit(next, true)
		w.run(Period)
		if v := w.view(next, w.endpoint()); w.holder(w.endpoint()) != next || v.Cause != member.MoveUnhealthy {
			t.Errorf("yielding=%t: the fit server reports %+v", yielding, v)
		}
	}
}

func TestStarvedHolderDoesNotFlap(t *testing.T) {
	for _, c := range []struct {
		stall     time.Duration
		addresses int
		moves     int
	}{{1000 * ms, 4, 0}, {1350 * ms, 1, 0}, {1700 * ms, 1, 1}, {5 * time.Second, 4, 4}} {
		for seed := range uint64(5) {
			w, first := heldByFirst(t, seed, 3, c.addresses)
			for range 30 {
				first.frozen = true
				w.run(c.stall)
				first.frozen = false
				w.run(time.Duration(1+w.rand.IntN(700)) * ms)
			}
			if w.takes > c.moves {
				t.Errorf("stalls of %v, seed %d: %d moves, want at most %d", c.stall, seed, w.takes, c.moves)
			}
		}
	}
}

func TestPauseOfAllServersMovesNothing(t *testing.T) {
	w, first := heldByFirst(t, 1, 3, 4)
	w.now = w.now.Add(time.Minute)
	first.frozen = true // it resumes last
	w.run(80 * ms)
	first.frozen = false
	if w.run(5 * time.Second); w.takes != 0 || w.holder(w.endpoint()) != first {
		t.Errorf("%d moves", w.takes)
	}
}

// While the cluster forms, the first control plane is busy and has no peer that could take over.
func TestRecoveryOfTheSameHolderIsNoMove(t *testing.T) {
	w, only := heldByFirst(t, 1, 1, 1)
	for range 5 {
		w.setFit(only, false)
		w.run(time.Second)
		w.setFit(only, true)
		w.run(3 * time.Second)
	}
	if v := w.view(only, w.endpoint()); w.takes != 5 || v.State != member.LinkHeld || v.Moves != 1 {
		t.Errorf("taken again %d times, %+v; want 5 times, and only the first move", w.takes, v)
	}
}

func TestPacketLossMovesNothing(t *testing.T) {
	w, _ := heldByFirst(t, 1, 3, 4)
	w.loss = 0.05
	if w.run(20 * time.Minute); w.takes != 0 {
		t.Errorf("%d moves", w.takes)
	}
}

// A port can have a carrier long before spanning tree lets it forward.
func TestReturningServerGivesWay(t *testing.T) {
	for seed := range uint64(5) {
		w, first := heldByFirst(t, seed, 2, 4)
		back := w.servers[1]
		back.m.SetLink(back.MAC, false, w.now)
		back.side = 1
		w.run(5 * time.Second)
		back.m.SetLink(back.MAC, true, w.now)
		back.wake = w.now
		w.run(30 * time.Second)
		back.side = 0
		w.run(Period + 20*ms)
		for _, a := range w.wants {
			if w.holder(a.Addr) != first {
				t.Errorf("seed %d: %s moved", seed, a.Addr)
			}
		}
	}
}

// Clients on the loser's side have learnt its MAC address, whichever holder's beat crosses first.
func TestHealedPartitionCorrectsClients(t *testing.T) {
	for seed := range uint64(20) {
		w, first := heldByFirst(t, seed, 2, 4)
		first.side = 1
		w.run(10*time.Second + time.Duration(seed)*25*ms)
		first.side = 0
		w.run(2 * time.Second)
		for _, a := range w.wants {
			if h := w.holder(a.Addr); w.cache[a.Addr] != h {
				t.Errorf("seed %d: %s is on %s, but clients use %s", seed, a.Addr, h.Node, w.cache[a.Addr].Node)
			}
		}
	}
}

func TestFilteredBeats(t *testing.T) {
	w, first := heldByFirst(t, 1, 3, 3)
	w.dropBeats = true
	w.run(time.Minute)
	if v := w.view(w.servers[1], w.endpoint()); w.takes != 0 || v.State != member.LinkBlocked || v.MAC != first.MAC.String() {
		t.Errorf("%d moves; another server reports %+v", w.takes, v)
	}
	for _, fault := range []func(){func() { w.powerOff(first) }, func() { w.setYield(w.holder(w.endpoint()), true) }} {
		former := w.holder(w.endpoint())
		fault()
		w.run(5 * time.Second)
		w.takes = 0
		w.run(time.Minute)
		for _, a := range w.wants {
			if h := w.holder(a.Addr); h == former || w.cache[a.Addr] != h || w.takes != 0 {
				t.Errorf("%s is on %s, clients use %s, and there were %d more moves", a.Addr, h.Node, w.cache[a.Addr].Node, w.takes)
			}
		}
	}
}

func TestForeignHost(t *testing.T) {
	w, printer := newWorld(t, 1, 3, 1, false), MAC{2, 9, 9, 9, 9, 9}
	w.foreign = map[netip.Addr]MAC{w.endpoint(): printer}
	w.start(w.servers...)
	w.run(time.Minute)
	if w.takes != 0 || !slices.ContainsFunc(w.servers, func(s *server) bool { return w.view(s, w.endpoint()).MAC == printer.String() }) {
		t.Fatalf("%d moves, or no server reports the foreign host", w.takes)
	}
	for _, c := range []struct {
		present  bool
		wait     time.Duration
		conflict string
	}{{false, 1300 * ms, ""}, {true, refresh + time.Second, printer.String()}, {false, conflictMemory, ""}} {
		if clear(w.foreign); c.present {
			w.foreign[w.endpoint()] = printer
		}
		w.run(c.wait)
		if v := w.view(w.holder(w.endpoint()), w.endpoint()); v.Conflict != c.conflict || w.takes != 1 {
			t.Errorf("%d moves, %+v; want one move and conflict %q", w.takes, v, c.conflict)
		}
	}
}

func TestServicesSpread(t *testing.T) {
	for name, c := range map[string]struct {
		stagger time.Duration
		upgrade bool
		most    int
	}{"all start together": {0, false, 20}, "one starts first": {time.Minute, false, 20}, "after a rolling upgrade": {0, true, 30}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, 5, 61, false)
			w.start(w.servers[0])
			w.run(c.stagger)
			w.start(w.servers[1:]...)
			w.run(time.Minute)
			for _, s := range w.servers {
				if c.upgrade {
					w.setYield(s, true)
					w.run(10 * time.Second)
					w.start(s)
					w.run(10 * time.Second)
				}
			}
			held := map[string]int{}
			for _, a := range w.wants[1:] {
				h := w.holder(a.Addr)
				if held[h.Node]++; held[h.Node] > c.most || w.cache[a.Addr] != h {
					t.Fatalf("the servers hold %v addresses; %s is on %s, and clients use %s", held, a.Addr, h.Node, w.cache[a.Addr].Node)
				}
			}
			if c.stagger > 0 && w.holder(w.endpoint()) != w.servers[0] {
				t.Error("the endpoint moved for balance")
			}
		})
	}
}

func TestIdleTraffic(t *testing.T) {
	w, first := heldByFirst(t, 1, 3, 10)
	standby := w.servers[1]
	first.beats, first.arp, standby.beats, standby.arp, standby.ticks = 0, nil, 0, nil, 0
	w.run(time.Minute)
	if first.beats != 120 || len(first.arp) != 40 || standby.beats+len(standby.arp) != 0 || standby.ticks > 100 {
		t.Errorf("in a minute, the holder sent %d beats and %d ARP packets; a standby sent %d packets and woke %d times",
			first.beats, len(first.arp), standby.beats+len(standby.arp), standby.ticks)
	}
}

func TestForgedBeatsLeaveNoState(t *testing.T) {
	w, first := heldByFirst(t, 1, 1, 1)
	first.beats = 0
	for i := range 5000 {
		from := Server{first.Cluster, ID{9, byte(i), byte(i >> 8)}, MAC{2, 1}, "forged"}
		unknown := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
		first.m.Hear(Beat{Server: from, Entries: []Entry{{Hold, Firm, unknown}, {Bid, Firm, w.endpoint()}}}, w.now, w.now)
		from.Cluster = ID{2}
		first.m.Hear(Beat{Server: from, Entries: []Entry{{Hold, Firm, w.endpoint()}}}, w.now, w.now)
		w.tick(first)
		w.run(ms)
	}
	if len(first.m.byAddr) != 1 || len(first.m.farewells) != 0 || w.holder(w.endpoint()) != first || first.beats > 501 {
		t.Errorf("%d addresses, %d farewells, %d beats in 5 s", len(first.m.byAddr), len(first.m.farewells), first.beats)
	}
}
