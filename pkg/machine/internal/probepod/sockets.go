package probepod

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	bufferSize = 1 << 16
	// queueSize lets the kernel hold a sweep's packets while the agent is not scheduled. An empty
	// queue uses no memory.
	queueSize = 2 << 20
	// readLimit is more packets than a queue holds. It keeps a flood from blocking the other sockets.
	readLimit = 8192
)

// sockets implements probe.Sockets. All sockets are in one epoll set, so a single goroutine sleeps
// until a packet arrives, and any caller can read what is waiting.
type sockets struct {
	bundle   string
	fds      []int // as the unit passed them
	families []*family
	watched  map[int32]*socket
	epollFD  int
	epoll    *os.File // owns epollFD
	reader   sync.WaitGroup

	mu       sync.Mutex // guards the following fields, all sockets' flights, and the use of any descriptor
	closed   bool
	buffer   []byte
	answered recentIDs
	synPort  uint16 // the last source port of a SYN probe
}

// family has the sockets of one of the pod's addresses.
type family struct {
	address netip.Addr
	raw     *socket
	clients []*socket
}

type socket struct {
	fd      int
	role    int // responderSocket, rawSocket or firstClient
	flights []*flight
}

// newSockets takes ownership of the descriptors that openSockets returned.
func newSockets(fds []int, bundle string) (_ *sockets, err error) {
	s := &sockets{bundle: bundle, fds: fds, watched: map[int32]*socket{}, buffer: make([]byte, bufferSize), synPort: uint16(rand.Uint32())}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if len(fds) < 1+perFamily || len(fds)%perFamily != 1 {
		return nil, fmt.Errorf("received an incomplete set of %d sockets", len(fds))
	}
	if s.epollFD, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	err = unix.SetNonblock(s.epollFD, true) // so that the Go runtime polls it
	s.epoll = os.NewFile(uintptr(s.epollFD), "probe sockets")
	watch := func(fd, role int) *socket {
		// These options need CAP_NET_ADMIN, which the unit lacks. The default sizes also work.
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, queueSize)
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, queueSize)
		err = errors.Join(err, unix.EpollCtl(s.epollFD, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}))
		s.watched[int32(fd)] = &socket{fd: fd, role: role}
		return s.watched[int32(fd)]
	}
	for group := range slices.Chunk(fds[1:], perFamily) {
		bound, nameErr := unix.Getsockname(group[responderSocket])
		err = errors.Join(err, nameErr, listen(group[listenerSocket]))
		watch(group[responderSocket], responderSocket)
		f := &family{address: addrPort(bound).Addr(), raw: watch(group[rawSocket], rawSocket)}
		for _, fd := range group[firstClient:] {
			f.clients = append(f.clients, watch(fd, firstClient))
		}
		s.families = append(s.families, f)
	}
	conn, connErr := s.epoll.SyscallConn()
	if err = errors.Join(err, connErr); err != nil {
		return nil, err
	}
	s.reader.Go(func() {
		_ = conn.Read(func(uintptr) bool { // until Close
			for more := true; more; {
				s.mu.Lock()
				more = s.readAll()
				s.mu.Unlock()
			}
			return false
		})
	})
	return s, nil
}

// readAll handles the waiting packets and errors. It reports whether it left some unread.
func (s *sockets) readAll() (more bool) {
	if s.closed {
		return false
	}
	var events [2 * perFamily]unix.EpollEvent
	n, err := unix.EpollWait(s.epollFD, events[:], 0)
	for errors.Is(err, unix.EINTR) {
		n, err = unix.EpollWait(s.epollFD, events[:], 0)
	}
	for _, e := range events[:max(n, 0)] {
		k := s.watched[e.Fd]
		if e.Events&unix.EPOLLERR != 0 {
			s.readErrors(k)
		}
		more = s.read(k) || more
	}
	return more
}

func (s *sockets) read(k *socket) (more bool) {
	for range readLimit {
		n, from, err := unix.Recvfrom(k.fd, s.buffer, 0)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return false
		case err != nil: // an ICMP error, which the kernel reports once here, and in full in the error queue
			s.readErrors(k)
		case k.role == responderSocket:
			s.answer(k.fd, s.buffer[:n], from)
		case k.role == rawSocket:
			k.receiveSegment(s.buffer[:n], addrPort(from).Addr())
		default:
			k.receiveDatagram(s.buffer[:n], addrPort(from))
		}
	}
	return true
}

// Interface implements probe.Sockets.
func (s *sockets) Interface() ([]netip.Addr, int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, 0, net.ErrClosed
	}
	// The sockets keep the namespace alive, and its interface too if the CNI plugin fails to delete it.
	if _, err := os.Stat(s.bundle); errors.Is(err, fs.ErrNotExist) {
		return nil, 0, errTornDown
	}
	addresses, mtu, err := readInterface(s.fds[0], s.buffer)
	if err == nil && !slices.EqualFunc(addresses, s.families, func(a netip.Addr, f *family) bool { return a == f.address }) {
		return nil, 0, fmt.Errorf("the probe pod's addresses changed to %v", addresses)
	}
	return addresses, mtu, err
}

// Started implements probe.Sockets.
func (s *sockets) Started() time.Time {
	if info, err := os.Stat(filepath.Join(s.bundle, pidFile)); err == nil {
		return info.ModTime()
	}
	return time.Now()
}

// Close implements probe.Sockets. It ends all calls of Probe.
func (s *sockets) Close() (err error) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	for _, k := range s.watched {
		for len(k.flights) > 0 {
			k.flights[0].finish(failed(net.ErrClosed))
		}
	}
	closeAll(s.fds)
	s.mu.Unlock()
	if s.epoll != nil {
		err = s.epoll.Close()
	}
	s.reader.Wait()
	return err
}
