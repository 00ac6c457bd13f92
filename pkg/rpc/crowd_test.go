package rpc_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/rpc"
)

func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestCrowd: one peer opens 200 connections that say nothing, and 200 with a good
// certificate that send most of a large request and then stop. It holds 32 of them,
// memory stays bounded, and others are answered.
func TestCrowd(t *testing.T) {
	ca := newCA(t)
	p := serve(t, keyring(t, ca, serverInst, serverHW).ServerConfig(), rpc.AgentHandler(&server{}, who))
	hostile := keyring(t, ca, strings.Repeat("e", 32), strings.Repeat("f", 32)).ClientConfig(serverInst)
	request := "POST /v1/role HTTP/1.1\r\nHost: x\r\nContent-Length: 500000\r\n\r\n{" + strings.Repeat(" ", 490_000)
	before := heap()
	var held []net.Conn
	for i := range 400 {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
		c, err := d.DialContext(t.Context(), "tcp", net.JoinHostPort(loopback.String(), strconv.Itoa(int(p.number))))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		held = append(held, c)
		if i < 200 {
			_, _ = io.WriteString(tls.Client(c, hostile), request) // one that is refused ends in the handshake
		}
	}
	const most = 64 << 20
	grown := heap() - before
	t.Logf("400 connections of one peer: %d KB of heap", grown>>10)
	if grown > most {
		t.Errorf("the heap grew by %d MB, expected at most %d", grown>>20, most>>20)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if _, err := client(p, keyring(t, ca, callerInst, callerHW)).Status(ctx, agent.Peer{Inst: serverInst, Address: loopback}); err != nil {
		t.Errorf("another peer: %v", err)
	}
	// On a busy machine a deadline may pass before the read begins, and a closed one seem open.
	for try := 0; try < 5 && len(held) > 32; try++ {
		held = slices.DeleteFunc(slices.Clone(held), func(c net.Conn) bool {
			if err := c.SetReadDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
				t.Fatal(err)
			}
			_, err := io.Copy(io.Discard, c)
			return !errors.Is(err, os.ErrDeadlineExceeded)
		})
	}
	if len(held) > 32 {
		t.Errorf("%d connections of one peer are open, expected at most 32", len(held))
	}
}

// TestUnreadAnswer: a caller that asks and does not read is let go.
func TestUnreadAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newCA(t)
		l := pipes{make(chan net.Conn), make(chan struct{})}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() {
			h := rpc.AgentHandler(&server{members: make([]member.Member, 1000)}, who)
			done <- rpc.Serve(ctx, l, keyring(t, ca, serverInst, serverHW).ServerConfig(), h, slog.New(&record{}))
		}()
		near, far := net.Pipe()
		l.calls <- far
		conn := tls.Client(near, keyring(t, ca, callerInst, callerHW).ClientConfig(serverInst))
		if _, err := io.WriteString(conn, "GET /v1/members HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(31 * time.Second) // virtual
		if n, _ := io.Copy(io.Discard, near); n > 64<<10 {
			t.Errorf("after 31 s the answer still came, %d bytes of it; expected the end", n)
		}
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
