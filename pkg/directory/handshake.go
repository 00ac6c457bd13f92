package directory

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// handshakeTime is how long a connection may take to show its certificate, and a look
// longer.
const (
	handshakeTime = 5 * time.Second
	handshakeLook = 2 * time.Second
)

// doorway ends connections to the directory's port that do not show a certificate in
// time. go-dqlite accepts them itself, opens another one to its node for each, and would
// wait for ever; so they are looked for among the open files of this process.
type doorway struct {
	port uint16
	log  *slog.Logger

	mu      sync.Mutex
	through map[netip.AddrPort]bool      // who has shown one
	since   map[netip.AddrPort]time.Time // when the others were first seen
}

func newDoorway(port uint16, log *slog.Logger) *doorway {
	return &doorway{port: port, log: log, through: map[netip.AddrPort]bool{}, since: map[netip.AddrPort]time.Time{}}
}

// note returns a listening configuration that says who came through the checks of
// config, which has one for each client.
func (d *doorway) note(config *tls.Config) *tls.Config {
	outer := config.Clone()
	outer.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		inner, err := config.GetConfigForClient(hello)
		if err != nil {
			return nil, err
		}
		inner = inner.Clone()
		check := inner.VerifyConnection
		inner.VerifyConnection = func(cs tls.ConnectionState) error {
			if err := check(cs); err != nil {
				return err
			}
			if tcp, ok := hello.Conn.RemoteAddr().(*net.TCPAddr); ok {
				d.mu.Lock()
				d.through[plainAddr(tcp.AddrPort())] = true
				d.mu.Unlock()
			}
			return nil
		}
		return inner, nil
	}
	return outer
}

func plainAddr(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}

// keep looks until ctx ends.
func (d *doorway) keep(ctx context.Context) {
	tick := time.NewTicker(handshakeLook)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			if ended, err := d.sweep(now); err != nil {
				d.log.Debug("cannot check for connections without a certificate", "error", err)
			} else if ended > 0 {
				d.log.Warn("closed directory connections that did not present a certificate in time", "connections", ended)
			}
		}
	}
}

// sweep ends what is too slow and forgets what is gone.
func (d *doorway) sweep(now time.Time) (ended int, err error) {
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return 0, fmt.Errorf("listing the open files: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	through, since := map[netip.AddrPort]bool{}, map[netip.AddrPort]time.Time{}
	for _, f := range files {
		fd, err := strconv.Atoi(f.Name())
		if err != nil {
			continue
		}
		// A copy stays this connection, whoever closes and opens files meanwhile.
		own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			continue
		}
		if from, ok := d.accepted(own); ok && d.through[from] {
			through[from] = true
		} else if ok {
			first, known := d.since[from]
			if !known {
				first = now
			}
			since[from] = first
			if now.Sub(first) >= handshakeTime && unix.Shutdown(own, unix.SHUT_RDWR) == nil {
				ended++
			}
		}
		_ = unix.Close(own)
	}
	d.through, d.since = through, since
	return ended, nil
}

// accepted returns the other end of a connection to the port.
func (d *doorway) accepted(fd int) (netip.AddrPort, bool) {
	here, err := unix.Getsockname(fd)
	if err != nil || sockAddr(here).Port() != d.port {
		return netip.AddrPort{}, false
	}
	there, err := unix.Getpeername(fd)
	if err != nil { // it listens
		return netip.AddrPort{}, false
	}
	return sockAddr(there), true
}

func sockAddr(s unix.Sockaddr) netip.AddrPort {
	switch a := s.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return plainAddr(netip.AddrPortFrom(netip.AddrFrom16(a.Addr), uint16(a.Port)))
	}
	return netip.AddrPort{}
}
