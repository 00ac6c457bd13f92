package balancer

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
)

// dialTimeout allows for one lost SYN, and leaves time for other backends within the 10 s that
// client-go allows for a TLS handshake.
const dialTimeout = 2 * time.Second

// backend is one API server and the connections to it.
type backend struct {
	address netip.AddrPort
	log     *slog.Logger
	remove  func()
	removed <-chan struct{}
	wake    chan struct{} // the time of the next probe may have changed

	probing sync.Mutex // held during a probe, so that concurrent callers share its result
	probe   func() (announce.Verdict, string)
	gate    announce.Gate

	mu    sync.Mutex
	state localendpoint.Backend
	conns map[*net.TCPConn]*net.TCPConn // client to server
}

func (b *backend) read() localendpoint.Backend {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.state
	s.Connections = len(b.conns)
	return s
}

func (b *backend) change(f func()) {
	b.mu.Lock()
	f()
	b.mu.Unlock()
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// check returns the backend's state, after a probe if the last one is at least maxAge old.
func (b *backend) check(maxAge time.Duration) localendpoint.Backend {
	if s := b.read(); time.Since(s.Probed) < maxAge {
		return s
	}
	b.probing.Lock()
	defer b.probing.Unlock()
	was := b.read()
	if time.Since(was.Probed) < maxAge {
		return was
	}
	verdict, problem := b.probe()
	ready := b.gate.Next(verdict, time.Now())
	b.change(func() {
		b.state.Ready, b.state.Problem, b.state.Probed = ready, problem, time.Now()
		b.state.Suspect = ready && verdict == announce.Failed
	})
	switch {
	case ready && problem != "" && verdict != announce.Failed && was.Problem == "":
		b.log.Info("backend keeps its connections, but new ones prefer other backends", "reason", problem)
	case ready && (!was.Ready || problem == "" && was.Problem != ""):
		b.log.Info("backend is ready")
	case !ready && (was.Ready || was.Probed.IsZero()):
		b.log.Warn("backend is not ready", "reason", problem)
	}
	return b.read()
}

// forward copies between the client and this backend until both have finished. It returns false, without
// touching the client, if the backend does not accept the connection.
func (b *backend) forward(ctx context.Context, client *net.TCPConn) bool {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", b.address.String())
	if err != nil {
		b.change(func() { b.state.Failed, b.state.Problem = time.Now(), err.Error() })
		return false
	}
	server := conn.(*net.TCPConn)
	defer server.Close() //nolint:errcheck // the copy has already reported any error
	b.change(func() { b.conns[client] = server })
	defer b.change(func() { delete(b.conns, client) })
	select {
	case <-b.removed: // during the dial, so disconnect has missed this connection
		return false
	default:
	}
	var answered atomic.Bool
	var upload sync.WaitGroup
	upload.Go(func() {
		pipe(server, client)
		// An API server that is waiting for etcd accepts connections, but does not answer. The client
		// gives up after its TLS handshake timeout, and its next attempt must go elsewhere.
		if !answered.Load() {
			b.change(func() { b.state.Failed = time.Now() })
		}
	})
	n, _ := io.CopyN(client, server, 1) // after an error, pipe ends at once
	answered.Store(n > 0)
	pipe(client, server)
	upload.Wait()
	return true
}

// pipe copies one direction. It passes on a half-close, and closes both connections after an error.
func pipe(to, from *net.TCPConn) {
	if _, err := io.Copy(to, from); err != nil || to.CloseWrite() != nil {
		abort(to, from)
	}
}

// disconnect closes all connections.
func (b *backend) disconnect() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for client, server := range b.conns {
		abort(client, server)
	}
}

// abort resets connections, so that no peer mistakes the end for a complete response.
func abort(conns ...*net.TCPConn) {
	for _, c := range conns {
		_ = c.SetLinger(0)
		_ = c.Close()
	}
}
