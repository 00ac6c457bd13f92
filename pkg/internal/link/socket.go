package link

import (
	"encoding/binary"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// batch bounds the packets that are read from one socket at a time, so that a flood cannot delay
// this server's own beats.
const batch = 4096

// socket is a non-blocking socket that the main loop reads.
type socket struct {
	fd      int
	file    *os.File // set if arriving packets wake the main loop
	wake    func()
	drained time.Time // when the socket was last empty
	data    [1536]byte
	control [64]byte
}

// openSocket opens a socket and passes it to configure. wake is called when packets arrive. If it is
// nil, they wait in the buffer until the main loop runs for another reason.
func openSocket(family, kind, protocol int, wake func(), configure func(fd int) error) (*socket, error) {
	fd, err := unix.Socket(family, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return nil, err
	}
	s := &socket{fd: fd, wake: wake, drained: time.Now()}
	if err = configure(fd); err == nil && wake != nil {
		err = s.watch()
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *socket) watch() error {
	s.file = os.NewFile(uintptr(s.fd), "socket")
	raw, err := s.file.SyscallConn()
	if err != nil {
		return err
	}
	go func() {
		// Read returns an error when the socket is closed. It also does when the poller sees only a
		// pending socket error, such as ENETDOWN, which the next drain clears.
		for raw.Control(func(uintptr) {}) == nil {
			_ = raw.Read(func(uintptr) bool { s.wake(); return false })
			s.wake()
			<-time.After(50 * time.Millisecond)
		}
	}()
	return nil
}

func (s *socket) close() {
	switch {
	case s == nil:
	case s.file != nil:
		s.file.Close()
	default:
		unix.Close(s.fd)
	}
}

// drain passes each waiting packet and its arrival time to handle. It returns false if the socket
// reported an error, which can mean that packets were lost.
func (s *socket) drain(handle func(packet []byte, arrived time.Time)) (complete bool) {
	complete = true
	for range batch {
		n, control, _, _, err := unix.Recvmsg(s.fd, s.data[:], s.control[:], 0)
		now := time.Now()
		switch {
		case errors.Is(err, unix.EAGAIN):
			s.drained = now
			return complete
		case err != nil:
			complete = false
		default:
			handle(s.data[:n], s.arrival(s.control[:control], now))
		}
	}
	if s.wake != nil {
		s.wake()
	}
	return complete
}

// arrival converts an SO_TIMESTAMPNS_NEW message to monotonic time. The bounds cover a wall clock
// that was stepped in between.
func (s *socket) arrival(control []byte, now time.Time) time.Time {
	if len(control) < unix.CmsgLen(16) {
		return now
	}
	stamp := control[unix.CmsgLen(0):]
	age := now.Sub(time.Unix(int64(binary.NativeEndian.Uint64(stamp)), int64(binary.NativeEndian.Uint64(stamp[8:]))))
	return now.Add(-min(max(age, 0), now.Sub(s.drained)))
}
