package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/timeline"
)

// fakeDoctor is one server's checks, console and timeline.
type fakeDoctor struct {
	mu      sync.Mutex
	failed  []member.Check
	console []string
	marks   []member.Mark
	node    string // its annotation

	delay    time.Duration // of the checks
	accepted bool          // the other servers' kernels accept connections to a single port
}

func (d *fakeDoctor) with(do func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	do()
}

func (d *fakeDoctor) Failed(context.Context, Patient, Asked) (failed []member.Check) {
	var delay time.Duration
	d.with(func() { failed, delay = d.failed, d.delay })
	time.Sleep(delay)
	return failed
}

func (d *fakeDoctor) Notice(_ context.Context, line string) error {
	d.with(func() { d.console = append(d.console, line) })
	return nil
}

func (d *fakeDoctor) Marks() (marks []member.Mark) {
	d.with(func() { marks = d.marks })
	return marks
}

func (d *fakeDoctor) KeepMarks(all []member.Mark) error {
	d.with(func() { d.marks = all })
	return nil
}

func (*fakeDoctor) Addresses() []netip.Addr                 { return []netip.Addr{} }
func (*fakeDoctor) Support(context.Context) ([]byte, error) { return []byte("tar"), nil }
func (d *fakeDoctor) Unreached(_ context.Context, _ netip.Addr, ports []uint16) []uint16 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(ports) == 1 && !d.accepted {
		return ports
	}
	return slices.DeleteFunc(slices.Clone(ports), func(port uint16) bool { return port != 2 })
}

func (s *testServer) ReportProblem(_ context.Context, node, text string) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	for _, o := range s.world.servers {
		if o.name == node {
			o.doctor.with(func() { o.doctor.node = text })
		}
	}
	return nil
}

func (c fakeCalls) Look(ctx context.Context, p agent.Peer, r agent.LookRequest) (agent.LookReply, error) {
	reply, err := reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.LookReply, error) { return s.Look(ctx, from, r) })
	if err = cmp.Or(err, ctx.Err()); err != nil && !errors.Is(err, agent.ErrRefused) {
		<-ctx.Done() // as packets to a server that is off
	}
	return reply, err
}

// A fault is on the server's console and on its node without anybody asking, once, and so is its end.
func TestAlarm(t *testing.T) {
	inCluster(t, 1, 2, func(t *testing.T, w *world, _ []string) {
		d := &w.named("w1").doctor
		w.pass(time.Minute)
		d.with(func() {
			d.failed = []member.Check{{Name: "kubelet", State: member.CheckFail, Text: "kubelet is not running", Since: time.Now()}}
		})
		w.pass(5 * time.Minute)
		_, causes := w.named("w2").server().Diagnose(t.Context())
		_, kinds := w.named("w1").server().Measured(t.Context())
		d.with(func() {
			if len(causes) != 1 || len(d.console) != 2 || d.console[1] != "muster: PROBLEM: "+causes[0].Text || d.node != causes[0].Text || !slices.Equal(kinds, []string{"kubelet"}) {
				t.Errorf("causes %v, console %q, node %q, metrics %v", causes, d.console, d.node, kinds)
			}
			d.failed = nil
		})
		w.powerOff("w2")
		w.pass(time.Minute)
		d.with(func() {
			if last := d.console[len(d.console)-1]; !strings.Contains(last, "w2 is unreachable (first seen") || d.node != "" {
				t.Errorf("console %q, node %q", last, d.node)
			}
		})
	})
}

func TestSlowServerIsNotUnreachable(t *testing.T) {
	inCluster(t, 1, 2, func(t *testing.T, w *world, _ []string) {
		w.pass(time.Minute)
		slow, asking := &w.named("w1").doctor, &w.named("w2").doctor
		for _, tc := range []struct {
			delay    time.Duration
			accepted bool
			causes   int
		}{{4 * time.Second, true, 0}, {4 * time.Second, false, 1}, {7 * time.Second, true, 1}, {0, false, 0}} {
			slow.with(func() { slow.delay = tc.delay })
			asking.with(func() { asking.accepted = tc.accepted })
			if _, causes := w.named("w2").server().Diagnose(t.Context()); len(causes) != tc.causes {
				t.Errorf("%+v: got %v", tc, causes)
			}
		}
		w.pass(time.Minute)
	})
}

func TestSlowDirectoryIsAskedTwice(t *testing.T) {
	inCluster(t, 1, 2, func(t *testing.T, w *world, _ []string) {
		w.pass(time.Minute)
		for slow, want := range map[time.Duration]int{time.Second: 0, time.Minute: 1} {
			ctx := context.WithValue(t.Context(), slowUntil{}, time.Now().Add(slow))
			if _, causes := w.named("cp1").server().Diagnose(ctx); len(causes) != want {
				t.Errorf("slow for %v: got %v", slow, causes)
			}
		}
	})
}

// Half of a hundred members are off, and all control planes among them.
func TestDiagnoseIsQuick(t *testing.T) {
	inWorld(t, 3, 97, func(t *testing.T, w *world) {
		w.watchEvery = time.Hour
		all := w.form()
		w.pass(30 * time.Second)
		for _, name := range all[:50] {
			w.powerOff(name)
		}
		began := time.Now()
		servers, causes := w.named(all[99]).server().Diagnose(t.Context())
		if took := time.Since(began); took >= 3*time.Second || len(servers) != 100 || len(causes) != 2 || causes[0].Kind != diagnosis.NoControlPlane {
			t.Errorf("after %s: %d servers, %v", took, len(servers), causes)
		}
	})
}

// The timeline outlives a reboot, and a wrong clock does not move it.
func TestHistories(t *testing.T) {
	inWorld(t, 1, 2, func(t *testing.T, w *world) {
		w.named("w2").skew.Store(int64(20 * time.Second))
		began := time.Now()
		w.form()
		w.pass(time.Hour)
		w.powerOff("w1")
		w.boot("w1")
		w.formed(time.Minute, "w1")
		histories := w.named("cp1").server().Histories(t.Context())
		for _, h := range histories {
			if off := h.Marks[0].At.Sub(began); off.Abs() > 10*time.Millisecond {
				t.Errorf("%s began after %s", h.Name, off)
			}
		}
		if e := timeline.Episodes(histories, time.Now()); len(histories) != 3 || len(e) != 2 || e[0].Kind != "formation" || e[1].Kind != "restart" {
			t.Errorf("%d servers, %+v", len(histories), e)
		}
		marks := make([]member.Mark, 1000)
		marks[0].Doing, marks[999].Doing = "first", "last"
		if marks = session.TrimHistory(marks); len(marks) != 300 || marks[0].Doing != "first" || marks[299].Doing != "last" {
			t.Errorf("%d marks are kept", len(marks))
		}
	})
}

func TestJournalsAreForControlPlanes(t *testing.T) {
	inCluster(t, 1, 1, func(t *testing.T, w *world, _ []string) {
		w.pass(time.Minute)
		cp1, w1 := w.named("cp1"), w.named("w1")
		if all, err := cp1.server().Archives(t.Context()); err != nil || len(all) != 1 || all[0].Name != "w1" || string(all[0].Data) != "tar" {
			t.Errorf("%+v, %v", all, err)
		}
		if _, err := cp1.server().Look(t.Context(), agent.Caller{Inst: w1.inst}, agent.LookRequest{Support: true}); !errors.Is(err, agent.ErrRefused) {
			t.Errorf("a worker asks: %v", err)
		}
		if got := fmt.Sprint(w1.server().CallBack(t.Context(), []uint16{1, 2})); got != "map[cp1:[2]]" {
			t.Errorf("not reached: %s", got)
		}
	})
}
