package probes

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// settled runs a test in a cluster whose paths have all worked.
func settled(t *testing.T, name string, servers int, test func(*testing.T, *world)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, servers)
			for _, s := range w.servers {
				s.dual = strings.Contains(name, "IPv6")
			}
			w.start()
			w.quiet(25 * time.Second)
			test(t, w)
		})
	})
}

func TestPodFaultsAreNamedWithin13Seconds(t *testing.T) {
	at2 := func(match func(probe.Packet) bool) func(from, to *server, p probe.Packet) probe.Outcome {
		return drop(func(from, to *server, p probe.Packet) bool { return (from.n == 2 || to.n == 2) && match(p) })
	}
	for _, c := range []struct {
		name    string
		link    func(from, to *server, p probe.Packet) probe.Outcome
		out, in string
	}{
		{"both directions", isolate(2), "request-lost", "request-lost"},
		{"inbound", drop(func(_, to *server, _ probe.Packet) bool { return to.n == 2 }), "reply-lost", "request-lost"},
		{"outbound", drop(func(from, _ *server, _ probe.Packet) bool { return from.n == 2 }), "request-lost", "reply-lost"},
		{"MTU", at2(func(p probe.Packet) bool { return p.Size > 1237 }), "request-lost large-packets 1237", "request-lost large-packets 1237"},
		{"TCP", at2(func(p probe.Packet) bool { return p.Kind == probe.SYN }), "no-reply tcp", "no-reply tcp"},
		{"UDP", at2(func(p probe.Packet) bool { return p.Kind == probe.Echo }), "request-lost udp", "request-lost udp"},
		{"IPv6", at2(func(p probe.Packet) bool { return p.To.Addr().Is6() }), "request-lost v6", "request-lost v6"},
		{"reject rule", func(from, to *server, _ probe.Packet) probe.Outcome {
			if from.n == 2 || to.n == 2 {
				return probe.Unreachable
			}
			return probe.Answered
		}, "rejected", "rejected"},
	} {
		for offset := range 5 {
			settled(t, fmt.Sprint(c.name, "/", offset), 4, func(t *testing.T, w *world) {
				w.pass(time.Duration(offset) * 1001 * time.Millisecond)
				w.change(func() { w.link = c.link })
				w.pass(13 * time.Second)
				w.expect(w.around(2, c.out, c.in)...)
				if r := w.servers[2].Report(t.Context(), true); len(r.Findings) != 1 {
					t.Errorf("findings: %v", r.Findings)
				}
				w.pass(30 * time.Second)
				w.expect(w.around(2, c.out, c.in)...)

				w.change(func() { w.link = nil })
				w.pass(4 * time.Second)
				w.quiet(20 * time.Second)
				if r := w.servers[2].Report(t.Context(), true); len(r.Findings) != 0 {
					t.Errorf("findings after the recovery: %v", r.Findings)
				}
				if log := w.servers[0].log.String(); strings.Count(log, "probe is failing") != 1 || strings.Count(log, "probe has recovered") != 1 {
					t.Errorf("want one failure and one recovery in the log:\n%s", log)
				}
			})
		}
	}
}

func TestPartialFaults(t *testing.T) {
	settled(t, "one pair", 5, func(t *testing.T, w *world) {
		w.change(func() { w.link = drop(func(from, to *server, _ probe.Packet) bool { return from.n == 1 && to.n == 3 }) })
		w.pass(14 * time.Second)
		w.expect("s1>s3 request-lost", "s3>s1 reply-lost")
		working := slices.DeleteFunc(w.servers[1].Report(t.Context(), true).Results, func(r member.Probe) bool { return r.Path != member.PathPod || r.Micros == 0 })
		if len(working) != 3 {
			t.Errorf("the diagnosis needs the three working paths, got %+v", working)
		}
	})
	settled(t, "one pair, and the calls too", 4, func(t *testing.T, w *world) {
		w.change(func() { w.cut = [2]int{1, 3} })
		w.pass(16 * time.Second)
		for range 60 {
			w.expect("s1>s3 no-reply", "s3>s1 no-reply")
			w.pass(time.Second)
		}
		if got := failuresOf("s1", w.servers[1].Sweep(t.Context())); !slices.Equal(got, []string{"s1>s3 no-reply"}) {
			t.Errorf("sweep: %q", got)
		}
		w.change(func() { w.cut = [2]int{} })
		w.pass(3 * time.Second)
		w.quiet(time.Minute)
	})
	settled(t, "one pair, by a REJECT rule", 4, func(t *testing.T, w *world) {
		w.change(func() { w.cut, w.rejects = [2]int{1, 3}, true })
		w.pass(16 * time.Second)
		for range 60 {
			w.expect("s1>s3 rejected", "s3>s1 rejected")
			w.pass(time.Second)
		}
		w.change(func() { w.cut = [2]int{} })
		w.pass(3 * time.Second)
		w.quiet(time.Minute)
	})
	settled(t, "half of the packets", 3, func(t *testing.T, w *world) {
		w.change(func() {
			w.link = drop(func(from, to *server, _ probe.Packet) bool { return from.n == 0 && to.n == 1 && from.rand.IntN(2) == 0 })
		})
		w.pass(time.Minute)
		if got := w.failures(); len(got) != 2 || !strings.HasSuffix(got[0], "intermittent") || !strings.HasSuffix(got[1], "intermittent") {
			t.Errorf("got %q", got)
		}
	})
	settled(t, "an MTU that also stalls the calls", 3, func(t *testing.T, w *world) {
		w.change(func() {
			w.servers[2].stalled = true
			w.link = drop(func(from, to *server, p probe.Packet) bool { return (from.n == 2 || to.n == 2) && p.Size > 1000 })
		})
		w.pass(16 * time.Second)
		w.expect(w.around(2, "no-reply large-packets 1000", "no-reply large-packets 1000")...)
	})
}

func TestEnforcerQueue(t *testing.T) {
	for offset := range 5 {
		settled(t, fmt.Sprint("stopped/", offset), 3, func(t *testing.T, w *world) {
			w.pass(time.Duration(offset) * 1001 * time.Millisecond)
			w.change(func() { w.servers[2].enforcerLag = time.Hour })
			w.pass(17 * time.Second)
			w.expect(append(w.around(2, "request-lost", "request-lost"), "s2>default/kubernetes no-reply", "s2>kube-system/kube-dns no-reply")...)
			for _, s := range w.servers {
				if seen := read(w, &s.inspected); seen[len(seen)-1].QueueStalled != (s.n == 2) {
					t.Errorf("%s inspected %+v", s.name, seen)
				}
			}
		})
	}
	settled(t, "a busy queue does not hide a fault", 3, func(t *testing.T, w *world) {
		w.change(func() { w.servers[2].enforcerLag, w.link = 500*time.Millisecond, isolate(2) })
		w.pass(15 * time.Second)
		w.expect(w.around(2, "request-lost", "request-lost")...)
	})
}

func TestHealthyClustersStayQuiet(t *testing.T) {
	for name, change := range map[string]func(*world){
		"2 % loss": func(w *world) {
			w.link = drop(func(from, _ *server, _ probe.Packet) bool { return from.rand.IntN(50) == 0 })
		},
		"starved agents": func(w *world) {
			for i, lag := range []time.Duration{700, 1500, 4000, 30000} {
				w.servers[i].lag = lag * time.Millisecond
			}
		},
		"a server loses power": func(w *world) {
			w.servers[1].down = true
			w.servers[1].killPod(probe.ErrNodeFull)
			time.AfterFunc(8*time.Second, func() { // gossip notices
				w.change(func() { w.peers = slices.Delete(slices.Clone(w.peers), 1, 2) })
			})
		},
		"an agent stops": func(w *world) {
			w.servers[1].stopped = true
			w.servers[1].killPod(probe.ErrNodeFull)
			time.AfterFunc(9*time.Second, func() { // gossip notices
				w.change(func() { w.peers = slices.Delete(slices.Clone(w.peers), 1, 2) })
			})
		},
		"a pod is recreated": func(w *world) { w.servers[1].killPod(nil) },
		"path MTU discovery": func(w *world) {
			w.link = func(from, to *server, p probe.Packet) probe.Outcome {
				if (from.n == 2 || to.n == 2) && p.Size > 1300 {
					return probe.TooBig
				}
				return probe.Answered
			}
		},
		"path MTU discovery in one direction": func(w *world) {
			w.link = func(from, _ *server, p probe.Packet) probe.Outcome {
				if from.n == 2 && p.Size > 1300 {
					return probe.TooBig
				}
				return probe.Answered
			}
		},
		"a slow enforcer":    func(w *world) { w.servers[1].enforcerLag = 4 * time.Second },
		"a starved enforcer": func(w *world) { w.servers[1].enforcerLag, w.servers[1].pressure = 20*time.Second, 99 },
		"a busy DNS server": func(w *world) {
			w.service = func(_ *server, p probe.Packet) (probe.Outcome, time.Duration) {
				if p.Kind == probe.DNS {
					return probe.Answered, 4 * time.Second
				}
				return probe.Answered, latency
			}
		},
		"a starved DNS server": func(w *world) {
			for _, s := range w.servers {
				s.pressure = 99
			}
			w.service = func(_ *server, p probe.Packet) (probe.Outcome, time.Duration) {
				if p.Kind == probe.DNS {
					return probe.Answered, 20 * time.Second
				}
				return probe.Answered, latency
			}
		},
	} {
		settled(t, name, 5, func(t *testing.T, w *world) {
			w.change(func() { change(w) })
			w.quiet(12 * time.Minute) // longer than a peer's pod is remembered
		})
	}
	settled(t, "short outages", 5, func(t *testing.T, w *world) {
		for range 10 {
			w.change(func() { w.link = isolate(1) })
			w.quiet(3 * time.Second)
			w.change(func() { w.link = nil })
			w.quiet(8 * time.Second)
		}
	})
	settled(t, "upkeep", 5, func(t *testing.T, w *world) {
		w.servers[1].Board.Update(func(s *member.Status) { s.Upkeep.State = member.UpkeepRunning })
		w.change(func() { w.link = isolate(1) })
		w.quiet(3 * time.Minute)
	})
}

func TestPeersThatCannotBeProbedAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 4)
		w.servers[1].old, w.servers[2].claims, w.servers[3].podError = true, []netip.Addr{netip.MustParseAddr("192.0.2.1")}, probe.ErrNodeFull
		w.start()
		w.quiet(4 * time.Minute)
		var got []string
		for _, r := range w.servers[0].Report(t.Context(), true).Results {
			if r.Skipped {
				got = append(got, r.To+": "+r.Detail)
			}
		}
		want := []string{
			"s1: its agent is from an earlier release, and has no probe pod",
			`s2: its probe pod's address "192.0.2.1" is outside the pod network`,
			"s3: its probe pod is not running",
		}
		if !slices.Equal(got, want) || w.servers[1].served > 2 {
			t.Errorf("got %q, and %d calls to the old agent", got, w.servers[1].served)
		}
	})
}

func TestPathsThatNeverWorkedAreReportedAfterAGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		w.link = isolate(1)
		w.service = func(*server, probe.Packet) (probe.Outcome, time.Duration) { return probe.Reset, latency }
		w.start()
		w.quiet(30 * time.Second)
		if n := len(w.servers[0].inspected); n > 0 {
			t.Errorf("%d inspections during formation", n)
		}
		w.pass(15 * time.Second)
		w.expect("s0>s1 request-lost", "s1>s0 request-lost")
		w.pass(time.Minute)
		if got := w.failures(); len(got) != 6 {
			t.Errorf("want the Services too, got %q", got)
		}
	})
}

func TestAgentRestartDoesNotRenewTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		w.servers[0].podAge, w.servers[1].podAge, w.link = time.Hour, time.Hour, isolate(1)
		w.service = func(*server, probe.Packet) (probe.Outcome, time.Duration) { return probe.Reset, latency }
		w.start()
		w.pass(15 * time.Second)
		if got := w.failures(); len(got) != 6 {
			t.Errorf("want the pods and the Services, got %q", got)
		}
	})
}

func TestServiceFaults(t *testing.T) {
	const dns, api = "s0>kube-system/kube-dns ", "s0>default/kubernetes "
	for _, c := range []struct {
		name    string
		match   func(n int, p probe.Packet) bool
		outcome probe.Outcome
		within  time.Duration
		want    string
	}{
		{"no DNS pod", func(_ int, p probe.Packet) bool { return p.To.Port() == 53 }, probe.Unreachable, 14, dns + "rejected"},
		{"DNS unreachable", func(_ int, p probe.Packet) bool { return p.To.Port() == 53 }, probe.Silence, 14, dns + "no-reply"},
		{"DNS hangs", func(_ int, p probe.Packet) bool { return p.Kind == probe.DNS }, probe.Silence, 18, dns + "no-reply udp"},
		{"DNS errors", func(_ int, p probe.Packet) bool { return p.Kind == probe.DNS }, probe.BadAnswer, 14, dns + "bad-answer"},
		{"cluster IP", func(_ int, p probe.Packet) bool { return p.To.Port() == 443 }, probe.Silence, 14, api + "no-reply"},
		{"one of three backends", func(n int, p probe.Packet) bool { return p.To.Port() == 443 && n%3 == 0 }, probe.Reset, 18, api + "rejected intermittent"},
	} {
		settled(t, c.name, 1, func(t *testing.T, w *world) {
			sent := map[uint16]int{}
			fault := func(_ *server, p probe.Packet) (probe.Outcome, time.Duration) {
				if sent[p.To.Port()]++; c.match(sent[p.To.Port()]-1, p) {
					return c.outcome, latency
				}
				return probe.Answered, latency
			}
			w.change(func() { w.service = fault })
			w.quiet(7 * time.Second)
			w.pass((c.within - 7) * time.Second)
			w.expect(c.want)
			if seen := w.servers[0].inspected; len(seen[len(seen)-1].Services) != 1 {
				t.Errorf("inspected %+v", seen)
			}
			w.change(func() { w.service = nil })
			w.pass(7 * time.Second)
			w.expect()
		})
	}
	settled(t, "kube-proxy has no rules", 1, func(t *testing.T, w *world) {
		w.change(func() { w.servers[0].unproxied = true })
		w.pass(14 * time.Second)
		w.expect(api+"rejected", dns+"rejected")
		if got := failuresOf("s0", w.servers[0].Sweep(t.Context())); len(got) != 2 {
			t.Errorf("sweep: %q", got)
		}
	})
	t.Run("the CNI plugin has replaced kube-proxy", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 2)
			s := w.servers[0]
			w.spec.Network.PodNetwork, s.unproxied = "none", true
			w.start()
			w.quiet(3 * time.Minute)
			if err := s.verifyAll(t.Context()); err != nil || s.Sockets() != nil {
				t.Errorf("Verify: %v; sockets for LoadBalancer probes: %v", err, s.Sockets())
			}
		})
	})
}

func TestPodLifecycle(t *testing.T) {
	settled(t, "lost", 3, func(t *testing.T, w *world) {
		s := w.servers[1]
		w.change(func() { s.killPod(errors.New("no sandbox")) })
		w.quiet(9 * time.Second)
		w.pass(7 * time.Second)
		w.expect("s1 no-pod")
		if r := s.Report(t.Context(), true); r.Detail != "no sandbox" || len(r.Findings) != 1 || s.Sockets() != nil || !s.Suspects(t.Context()) {
			t.Errorf("got %+v", r)
		}
		w.change(func() { s.podError = nil })
		w.pass(2 * time.Second)
		w.quiet(time.Minute)
	})
	for _, c := range []struct {
		name, probes     string
		leaving, removed bool
	}{{"agent restarts", "", false, false}, {"server leaves", "", true, true}, {"off", "off", false, true}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1)
				s := w.servers[0]
				w.spec.Network.Probes, s.leaving = c.probes, c.leaving
				stop := w.start()
				w.pass(time.Minute)
				off := s.Report(t.Context(), true).State == member.ProbesOff
				if stop(); s.removed != c.removed || off != (c.probes == "off") || off != (s.opens == 0) {
					t.Errorf("removed %t, off %t, opened %d times", s.removed, off, s.opens)
				}
			})
		})
	}
}

func TestOtherProbesCauseInspections(t *testing.T) {
	settled(t, "kubelet", 2, func(t *testing.T, w *world) {
		from, to := w.servers[0], w.servers[1]
		w.change(func() {
			from.sourced = []member.Probe{{Path: member.PathKubelet, To: "s1", Address: w.peers[1].Address, Failure: member.NoReply}}
		})
		if err := from.RequestInspection(t.Context(), agent.Peer{Address: w.peers[1].Address}, member.PathKubelet); err != nil {
			t.Fatal(err)
		}
		w.pass(6 * time.Second)
		w.expect("s0>s1 no-reply")
		for i, s := range w.servers {
			if want := []probe.Peer{{Name: w.servers[1-i].name, Node: w.peers[1-i].Address}}; !slices.Equal(s.inspected[0].Peers, want) {
				t.Errorf("%s inspected %+v", s.name, s.inspected[0])
			}
		}
		if w.pass(15 * time.Second); len(to.Report(t.Context(), true).Findings) > 0 {
			t.Error("the findings have not expired")
		}
	})
}

func TestResultsOfAPeerThatLeftExpire(t *testing.T) {
	settled(t, "while failing", 3, func(t *testing.T, w *world) {
		w.change(func() { w.link = isolate(2) })
		w.pass(15 * time.Second)
		w.change(func() {
			w.servers[2].down, w.peers = true, []seam.Peer{w.peers[0], w.peers[1]}
			w.servers[2].killPod(probe.ErrNodeFull)
		})
		w.pass(30 * time.Second)
		if r := w.servers[0].Report(t.Context(), true).Results; slices.ContainsFunc(r, func(r member.Probe) bool { return r.To == "s2" }) {
			t.Errorf("got %+v", r)
		}
	})
}

func TestCostDoesNotDependOnClusterSize(t *testing.T) {
	for _, n := range []int{5, 1000} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, n)
			s := w.servers[0]
			w.start(0)
			const rounds = 360
			w.pass(rounds*probe.Interval - time.Second)
			if calls := map[int]int{5: 16, 1000: 2*60 + 4}[n]; s.packets > 8*rounds || s.calls > calls || len(s.peers) > maxKnown {
				t.Errorf("%d servers: %d packets, %d calls, %d pods remembered", n, s.packets, s.calls, len(s.peers))
			}
			w.change(func() { w.link, s.packets, s.calls = isolate(0), 0, 0 })
			w.pass(rounds * probe.Interval / 3)
			if results := s.Report(t.Context(), true).Results; s.calls > 600*8 || s.packets > 600*80 || len(results) > 26 || len(failuresOf("", s.Report(t.Context(), true))) < 4 {
				t.Errorf("%d servers, with a fault: %d packets, %d calls, %d results", n, s.packets, s.calls, len(results))
			}
		})
	}
}

func TestAFaultyServerIsNotOverwhelmed(t *testing.T) {
	settled(t, "60 servers", 60, func(t *testing.T, w *world) {
		w.pass(time.Minute)
		w.change(func() { w.link = isolate(7) })
		w.pass(13 * time.Second)
		if own := failuresOf("s7", w.servers[7].Report(t.Context(), true)); len(own) < 6 {
			t.Errorf("the search was not widened: %q", own)
		}
		w.pass(6 * time.Minute)
		w.change(func() { w.servers[7].served = 0 })
		w.pass(time.Minute)
		if served, failures := read(w, &w.servers[7].served), w.failures(); served > 12*60 || len(failures) > maxTracked+maxComplaints {
			t.Errorf("%d calls in a minute, %d failures", served, len(failures))
		}
	})
}
