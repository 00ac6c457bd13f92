package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"
)

// crowd opens connections from one address that knows no key: half of them say
// nothing, half send what a view may have, of 20 MB that they announce, and then stop.
func crowd(t *testing.T, from, to netip.AddrPort, n int) []net.Conn {
	t.Helper()
	const label, encrypted = 244, 10
	name := "0123456789abcdef"
	head := append([]byte{label, byte(len(name))}, name...)
	head = binary.BigEndian.AppendUint32(append(head, encrypted), 20<<20)
	body := make([]byte, largestView-100)
	var held []net.Conn
	for i := range n {
		d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(from)}
		c, err := d.DialContext(t.Context(), "tcp", to.String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		held = append(held, c)
		if i%2 == 0 {
			continue
		}
		if err := c.SetWriteDeadline(time.Now().Add(5 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write(head); err == nil {
			_, _ = c.Write(body) // one that is refused ends in the middle
		}
	}
	return held
}

// open counts the connections that the other side has not closed.
func open(t *testing.T, held []net.Conn) int {
	t.Helper()
	for range 3 { // on a busy machine a deadline may pass before the read begins
		held = slices.DeleteFunc(slices.Clone(held), func(c net.Conn) bool {
			if err := c.SetReadDeadline(time.Now().Add(20 * time.Millisecond)); err != nil {
				t.Fatal(err)
			}
			_, err := io.Copy(io.Discard, c)
			return !errors.Is(err, os.ErrDeadlineExceeded)
		})
	}
	return len(held)
}

// TestCrowd: one peer holds 400 connections open without a key, and costs neither
// memory nor others their way in.
func TestCrowd(t *testing.T) {
	pid := os.Getpid()
	local := func(i int) netip.Addr {
		return netip.AddrFrom4([4]byte{127, 161 + byte(pid>>8&63), byte(pid), byte(i)})
	}
	const port = 19760
	ctx, cancel := context.WithCancel(t.Context())
	begin := func(i int) *Group {
		g, err := Join(ctx, Config{Inst: inst(i), HW: hw(i), Address: local(i), Port: port, Label: "0123456789abcdef", Key: testKey})
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- g.Run(ctx, func() []netip.Addr { return []netip.Addr{local(1)} }, nil) }()
		t.Cleanup(func() {
			cancel()
			<-ended
			short, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer stop()
			_ = g.Leave(short) // the last one has nobody left to tell
		})
		return g
	}
	first := begin(1)
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	held := crowd(t, netip.AddrPortFrom(local(200), 0), netip.AddrPortFrom(local(1), port), 400)
	const most = 48 << 20 // 8 connections of 2 MiB, in buffers that grow by doubling
	grown := int64(heap()) - int64(before)
	t.Logf("400 connections of one peer: %d KB of heap", grown>>10)
	if grown > most {
		t.Errorf("the heap grew by %d MB, expected at most %d", grown>>20, most>>20)
	}
	second := begin(2)
	began := time.Now()
	for deadline := time.After(10 * time.Second); len(first.Peers()) < 2 || len(second.Peers()) < 2; {
		select {
		case <-first.Changes():
		case <-second.Changes():
		case <-deadline:
			t.Fatalf("a server does not get in: %v, %v", first.Peers(), second.Peers())
		}
	}
	t.Logf("another server is in after %v", time.Since(began))
	if n := open(t, held); n > streamsPerPeer {
		t.Errorf("%d connections of one peer are open, expected at most %d", n, streamsPerPeer)
	}
}
