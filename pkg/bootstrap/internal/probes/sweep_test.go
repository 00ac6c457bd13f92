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

func TestRequestsAreBounded(t *testing.T) {
	settled(t, "echo IDs", 1, func(t *testing.T, w *world) {
		if _, err := w.servers[0].Prober.Probe(t.Context(), agent.Caller{}, agent.ProbeRequest{Echoes: make([]uint64, maxEchoes+1)}); !errors.Is(err, agent.ErrRefused) {
			t.Errorf("got %v", err)
		}
	})
}
