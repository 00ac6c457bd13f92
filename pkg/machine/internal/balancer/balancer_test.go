package balancer

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
)

var discard = slog.New(slog.DiscardHandler)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// health is a prober whose verdict the test sets.
type health struct{ verdict, probes atomic.Int32 }

func (h *health) set(v announce.Verdict) { h.verdict.Store(int32(v)) }

func (h *health) Close() {}

func (h *health) Probe(context.Context) (announce.Verdict, string) {
	h.probes.Add(1)
	v := announce.Verdict(h.verdict.Load())
	if v == announce.Ready {
		return v, ""
	}
	time.Sleep(time.Millisecond)
	return v, "not ready"
}

// rack is a pool of three healthy backends, which it prefers in order.
type rack struct {
	*pool
	t         *testing.T
	ctx       context.Context
	addresses []netip.Addr
	health    [3]health
	servers   [3]net.Listener
	front     net.Listener
}

func newRack(t *testing.T, port uint16) *rack {
	ctx, cancel := context.WithCancel(t.Context())
	r := &rack{t: t, ctx: ctx}
	for i := range r.health {
		r.addresses = append(r.addresses, netip.AddrFrom4([4]byte{127, 0, 0, byte(i + 2)}))
		r.health[i].set(announce.Ready)
	}
	r.pool = newPool(ctx, port, discard, func(a netip.AddrPort) prober { return &r.health[a.Addr().As4()[3]-2] })
	r.update(r.addresses)
	for i, b := range r.all() {
		b.change(func() { b.state.Rank = uint64(i) })
	}
	t.Cleanup(func() { cancel(); r.wait() })
	return r
}

func listen(t *testing.T, address string) (net.Listener, uint16) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	must(t, err)
	t.Cleanup(func() { l.Close() })
	return l, uint16(l.Addr().(*net.TCPAddr).Port)
}

// withSockets is a rack with real listeners. The test plays both ends of each connection.
func withSockets(t *testing.T) *rack {
	t.Parallel()
	front, port := listen(t, "127.0.0.1:0")
	r := newRack(t, port)
	r.front = front
	for i, a := range r.addresses {
		r.servers[i], _ = listen(t, netip.AddrPortFrom(a, port).String())
	}
	r.running.Go(func() { _ = r.serve(r.ctx, front) })
	return r
}

func (r *rack) dial() *net.TCPConn {
	r.t.Helper()
	c, err := net.Dial("tcp", r.front.Addr().String())
	must(r.t, err)
	r.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute))
	return c.(*net.TCPConn)
}

// connect opens a connection, and expects it to arrive at the given backend.
func (r *rack) connect(backend int) (client, server *net.TCPConn) {
	r.t.Helper()
	client = r.dial()
	l := r.servers[backend].(*net.TCPListener)
	l.SetDeadline(time.Now().Add(time.Minute))
	server, err := l.AcceptTCP()
	must(r.t, err)
	r.t.Cleanup(func() { server.Close() })
	server.SetDeadline(time.Now().Add(time.Minute))
	r.passes(client, server)
	return client, server
}

func (r *rack) passes(from, to net.Conn) {
	r.t.Helper()
	_, err := from.Write([]byte("x"))
	must(r.t, err)
	_, err = io.ReadFull(to, make([]byte, 1))
	must(r.t, err)
}

func (r *rack) isReset(c net.Conn) {
	r.t.Helper()
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, io.EOF) || os.IsTimeout(err) {
		r.t.Errorf("read returned %v, want a reset", err)
	}
}

func TestHalfClose(t *testing.T) {
	r := withSockets(t)
	large := strings.Repeat("watch event\n", 500_000)
	for _, clientFirst := range []bool{true, false} {
		second, first := r.connect(0)
		if clientFirst {
			first, second = second, first
		}
		must(t, first.CloseWrite())
		if data, err := io.ReadAll(second); err != nil || len(data) > 0 {
			t.Fatalf("read %q, %v", data, err)
		}
		go func() { io.WriteString(second, large); second.Close() }()
		if data, err := io.ReadAll(first); err != nil || string(data) != large {
			t.Errorf("read %d of %d bytes after a half-close: %v", len(data), len(large), err)
		}
	}
}

func TestResetIsPassedOn(t *testing.T) {
	r := withSockets(t)
	client, server := r.connect(0)
	r.passes(server, client)
	abort(server)
	r.isReset(client)
}

func TestFailedDialTriesNextBackend(t *testing.T) {
	r := withSockets(t)
	r.servers[0].Close()
	r.connect(1)
	r.servers[1].Close()
	r.servers[2].Close()
	if _, err := r.dial().Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("with no backend left, read returned %v", err)
	}
}

func TestUnreadyBackendIsAvoided(t *testing.T) {
	r := withSockets(t)
	r.health[0].set(announce.Failed)
	r.connect(1)
}

func TestAllAreTriedIfNoneIsReady(t *testing.T) {
	r := withSockets(t)
	for i := range r.health {
		r.health[i].set(announce.Failed)
	}
	r.servers[0].Close()
	client, server := r.connect(1) // which never answers
	client.Close()
	io.ReadAll(server)
	for r.all()[1].read().Failed.IsZero() && r.ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	r.connect(2)
}

func TestConnectionsToFailedBackendAreClosed(t *testing.T) {
	r := withSockets(t)
	client, server := r.connect(0)
	r.health[0].set(announce.Failed)
	r.all()[0].check(0) // saves waiting for the periodic probe
	r.isReset(client)
	r.isReset(server)
	r.connect(1)
}

func TestSlowBackendGetsNoNewConnections(t *testing.T) {
	r := withSockets(t)
	client, server := r.connect(0)
	r.health[0].set(announce.Busy)
	r.all()[0].check(0)
	if s := r.all()[0].check(0); !s.Ready {
		t.Errorf("a slow backend is reported as not ready: %+v", s)
	}
	r.connect(1)
	r.passes(server, client)
}

func TestUpdateClosesOnlyRemovedBackends(t *testing.T) {
	r := withSockets(t)
	client, server := r.connect(0)
	r.update(r.addresses[:2])
	r.passes(server, client)
	r.update(r.addresses[1:2])
	r.isReset(client)
	r.connect(1)
}

// hold registers a connection without a socket, so that time can be virtual. The result reports
// whether the pool has closed it, according to the log.
func (r *rack) hold(i int) (closed func() bool) {
	var warned atomic.Bool
	b := r.all()[i]
	synctest.Wait()
	b.log = slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		if strings.Contains(string(line), "closing connections") {
			warned.Store(true)
		}
	}), nil))
	r.ordered()
	b.change(func() { b.conns[&net.TCPConn{}] = &net.TCPConn{} })
	return warned.Load
}

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) { f(p); return len(p), nil }

func TestProbesPerHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRack(t, 0)
		closed := r.hold(0)
		time.Sleep(time.Hour + time.Second)
		if used, others := r.health[0].probes.Load(), r.health[1].probes.Load()+r.health[2].probes.Load(); used != 721 || others != 2 || closed() {
			t.Errorf("%d probes of the backend in use, %d of the others; closed: %t", used, others, closed())
		}
	})
}

func TestWhenConnectionsAreClosed(t *testing.T) {
	for _, row := range []struct {
		name        string
		own, others announce.Verdict
		lasts       time.Duration
		closed      bool
	}{
		{"one probe fails", announce.Failed, announce.Ready, 5100 * time.Millisecond, false},
		{"two probes fail", announce.Failed, announce.Ready, 5600 * time.Millisecond, true},
		{"it is slow", announce.Busy, announce.Ready, time.Hour, false},
		{"an etcd election", announce.EtcdOnly, announce.Ready, 12 * time.Second, false},
		{"its etcd member is cut off", announce.EtcdOnly, announce.Ready, 16 * time.Second, true},
		{"etcd has lost its quorum", announce.EtcdOnly, announce.EtcdOnly, time.Hour, false},
		{"all probes fail", announce.Failed, announce.Failed, time.Hour, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRack(t, 0)
				closed := r.hold(0)
				r.health[0].set(row.own)
				r.health[1].set(row.others)
				r.health[2].set(row.others)
				time.Sleep(row.lasts)
				r.health[0].set(announce.Ready)
				time.Sleep(time.Minute)
				if closed() != row.closed {
					t.Errorf("closed: %t", closed())
				}
			})
		})
	}
}

func TestRun(t *testing.T) {
	dir := t.TempDir()
	taken, port := listen(t, "127.0.0.1:0")
	ready := make(chan struct{})
	o := Options{PlanFile: filepath.Join(dir, "plan"), Socket: filepath.Join(dir, "sock"), Port: port, Log: discard, Ready: func() { close(ready) }}
	if err := Run(t.Context(), o); !errors.Is(err, ErrNoPlan) {
		t.Errorf("without a plan: %v", err)
	}
	must(t, os.WriteFile(o.PlanFile, []byte("{}"), 0o600))
	if err := Run(t.Context(), o); !errors.Is(err, ErrPlan) {
		t.Errorf("with an invalid plan: %v", err)
	}
	store := func(controlPlanes ...netip.Addr) {
		data, err := localendpoint.NewPlan("api.lab.internal", netip.MustParseAddr("192.0.2.21"), controlPlanes).Marshal()
		must(t, errors.Join(err, os.WriteFile(o.PlanFile, data, 0o600)))
	}
	store()
	if err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "ss -ltnp") {
		t.Errorf("with the port in use: %v", err)
	}
	taken.Close()

	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- Run(ctx, o) }()
	select {
	case <-ready:
	case err := <-done:
		t.Fatal(err)
	}
	store(netip.MustParseAddr("192.0.2.11")) // never contacted: there is no client, and no CA for a probe
	must(t, Reload(ctx, o.Socket))
	must(t, os.WriteFile(o.PlanFile, nil, 0o600))
	if err := Reload(ctx, o.Socket); err == nil {
		t.Error("an invalid plan was loaded")
	}
	s, err := Status(ctx, o.Socket)
	if err != nil || len(s.Backends) != 1 || s.Backends[0].Ready || !strings.Contains(s.Backends[0].Problem, "cluster CA") {
		t.Errorf("got %+v, %v", s, err)
	}
	stop()
	must(t, <-done)
}
