package probes

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

func TestSweepOf1000Servers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1000)
		for _, s := range w.servers {
			s.dual, s.name = true, strings.Repeat(strings.Repeat("n", 60)+".", 4)+s.name
		}
		w.servers[10].old, w.servers[11].stalled, w.servers[12].lag = true, true, 3*time.Second
		s := w.servers[0]
		w.start(0)
		w.pass(2 * time.Minute)
		sweep := func() (working, failing, skipped int) {
			start := time.Now()
			report := s.Sweep(t.Context())
			data, _ := json.Marshal(report)
			if took := time.Since(start); took > SweepTimeout || len(data) > 3<<19 { // a reply may have 2 MiB
				t.Errorf("%d bytes after %s", len(data), took)
			}
			for _, r := range report.Results {
				switch {
				case failed(r):
					failing++
				case r.Skipped:
					if skipped++; r.Undecided != (r.Detail == outOfTime) {
						t.Errorf("got %+v", r)
					}
				default:
					working++
				}
			}
			return working, failing, skipped
		}

		lostOnce := false
		w.change(func() {
			w.link = drop(func(_, to *server, _ probe.Packet) bool {
				first := to.n == 600 && !lostOnce
				lostOnce = lostOnce || first
				return first || to.n == 500
			})
		})
		if working, failing, skipped := sweep(); working != 2+2*996 || failing != 2 || skipped != 2 {
			t.Errorf("one faulty peer: %d work, %d fail, %d are skipped", working, failing, skipped)
		}
		if w.pass(13 * time.Second); !s.Suspects(t.Context()) {
			t.Error("status does not show the failure that the sweep found")
		}

		w.change(func() { w.link = isolate(0) })
		if working, failing, skipped := sweep(); working != 2 || failing < 500 || failing+skipped != 2*997+2 {
			t.Errorf("isolated: %d work, %d fail, %d are skipped", working, failing, skipped)
		}
	})
}

func (s *server) verifyAll(ctx context.Context) error {
	for _, path := range []member.Path{member.PathPod, member.PathClusterIP, member.PathDNS} {
		if err := s.Verify(ctx, time.Now(), path); err != nil {
			return err
		}
	}
	return nil
}

func TestVerify(t *testing.T) {
	for _, c := range []struct {
		name  string
		fault func(*world)
		want  string
	}{
		{"healthy", func(*world) {}, ""},
		{"outbound", func(w *world) { w.link = isolate(0) }, "the pod probe from s0 to s1 (10.64.1.1) is failing: request-lost"},
		{"only new inbound connections", func(w *world) {
			w.link = drop(func(_, to *server, p probe.Packet) bool { return to.n == 0 && p.To.Port() != 0 })
		}, "the pod probe from s1 to s0 (10.64.0.1) is failing: request-lost"},
		{"DNS", func(w *world) {
			w.service = func(from *server, p probe.Packet) (probe.Outcome, time.Duration) {
				if p.Kind == probe.DNS {
					return probe.BadAnswer, latency
				}
				return probe.Answered, latency
			}
		}, "the dns probe from s0 to kube-system/kube-dns (10.96.0.10) is failing: bad-answer"},
		{"another server is faulty", func(w *world) { w.link = isolate(2) }, ""},
		{"no peer responds", func(w *world) { w.servers[0].stalled = true }, "the pod probe from s0 to s1 has no result: its agent is not responding"},
		{"no peer probes in return", func(w *world) { w.servers[0].dropsBack = true }, "the pod probe from s1 to s0 has no result: s1 did not probe"},
		{"one peer does not respond", func(w *world) { w.servers[1].stalled = true }, ""},
		{"all peers are in upkeep", func(w *world) {
			for _, s := range w.servers {
				s.Board.Update(func(s *member.Status) { s.Upkeep.State = member.UpkeepRunning })
			}
		}, "the pod probe from s0 to s1 has no result: it is starting or in upkeep"},
		{"no peer can have a pod", func(w *world) {
			w.servers[1].old, w.servers[2].old = true, true
			w.servers[3].killPod(probe.ErrNodeFull)
		}, ""},
		{"no pod, and no peer responds", func(w *world) {
			w.servers[0].stalled = true
			w.servers[0].killPod(errors.New("no sandbox"))
		}, "the probe pod is not running: "},
		{"no pod", func(w *world) { w.servers[0].killPod(errors.New("no sandbox")) }, "the probe pod is not running: "},
		{"node full", func(w *world) { w.servers[0].killPod(probe.ErrNodeFull) }, ""},
		{"no server has a pod", func(w *world) {
			for _, s := range w.servers {
				s.killPod(errors.New("no sandbox"))
			}
		}, ""},
	} {
		settled(t, c.name, 4, func(t *testing.T, w *world) {
			s := w.servers[0]
			s.Board.Update(func(s *member.Status) { s.Upkeep.State = member.UpkeepRunning })
			w.change(func() { c.fault(w) })
			w.pass(20 * time.Second)
			err := s.verifyAll(t.Context())
			if (err == nil) != (c.want == "") || err != nil && !strings.HasPrefix(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if c.name == "DNS" {
				if failure, _ := errors.AsType[probe.PathError](err); failure.Path != member.PathDNS {
					t.Errorf("the gate cannot tell that only DNS fails: %#v", err)
				}
				w.pass(5 * time.Second)
				if r := s.Report(t.Context(), false); r.State != member.ProbesRunning || !slices.ContainsFunc(r.Results, failed) {
					t.Errorf("status does not show why upkeep is waiting: %+v", r)
				}
			}
		})
	}
}

func TestVerifyLooksBeyondOlderAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 30)
		for _, s := range w.servers[2:] {
			s.old = true
		}
		w.start()
		w.pass(time.Minute)
		w.servers[0].Board.Update(func(s *member.Status) { s.Upkeep.State = member.UpkeepRunning })
		w.pass(probe.Interval)
		w.change(func() { w.link = isolate(0) })
		if err := w.servers[0].verifyAll(t.Context()); err == nil || !strings.Contains(err.Error(), "from s0 to s1") {
			t.Errorf("got %v", err)
		}
	})
}

func TestVerifyKubelets(t *testing.T) {
	broken, slow := member.Probe{Failure: member.BadAnswer}, member.Probe{Skipped: true, Detail: "slow"}
	for _, c := range []struct {
		name                  string
		servers, planes, self int
		old                   bool // the other servers' agents
		match                 func(from, to int) bool
		result                member.Probe
		want                  string
	}{
		{"single server", 1, 1, 0, false, nil, broken, ""},
		{"single server, broken", 1, 1, 0, false, func(_, _ int) bool { return true }, broken, "from s0 to s0 (10.0.0.0) is failing: bad-answer"},
		{"the only control plane", 3, 1, 0, true, nil, broken, ""},
		{"its API server reaches no other kubelet", 3, 1, 0, false, func(_, to int) bool { return to != 0 }, broken, "from s0 to s1"},
		{"another kubelet is broken", 3, 1, 0, false, func(_, to int) bool { return to == 1 }, broken, ""},
		{"no other API server reaches a control plane", 3, 3, 0, false, func(from, _ int) bool { return from != 0 }, broken, "from s1 to s0"},
		{"a worker", 4, 3, 3, false, func(_, to int) bool { return to == 3 }, broken, "from s0 to s3"},
		{"a worker, and one API server is broken", 4, 3, 3, false, func(from, _ int) bool { return from == 0 }, broken, ""},
		{"a worker without a result", 4, 3, 3, false, func(_, to int) bool { return to == 3 }, slow, "has no result: slow"},
		{"older control planes", 4, 3, 3, true, func(_, _ int) bool { return true }, broken, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, c.servers)
				for i, s := range w.servers {
					w.peers[i].ControlPlane, s.old = i < c.planes, c.old && i != c.self
				}
				w.kubelet = func(from *server, to int) member.Probe {
					if c.match != nil && c.match(from.n, to) {
						return c.result
					}
					return member.Probe{}
				}
				w.start()
				err := w.servers[c.self].Verify(t.Context(), time.Now(), member.PathKubelet)
				if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want %q", err, c.want)
				}
			})
		})
	}
}

func TestRequestsAreBounded(t *testing.T) {
	settled(t, "echo IDs", 1, func(t *testing.T, w *world) {
		if _, err := w.servers[0].Prober.Probe(t.Context(), agent.Caller{}, agent.ProbeRequest{Echoes: make([]uint64, maxEchoes+1)}); !errors.Is(err, agent.ErrRefused) {
			t.Errorf("got %v", err)
		}
	})
}
