package probepod

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/probe"
)

// call is one call of Probe.
type call struct {
	waiting int
	done    chan struct{} // closed when no packet is waiting
}

// flight is a packet that is waiting for its reply.
type flight struct {
	probe.Packet
	call    *call
	reply   *probe.Reply
	socket  *socket // nil unless the packet is waiting
	payload []byte
	sent    time.Time
}

func (f *flight) finish(r probe.Reply) {
	if f.socket != nil {
		f.socket.flights = slices.DeleteFunc(f.socket.flights, func(other *flight) bool { return other == f })
		f.socket = nil
	}
	if r.Outcome != probe.Silence && !f.sent.IsZero() {
		r.Took = time.Since(f.sent)
	}
	*f.reply = r
	if f.call.waiting--; f.call.waiting == 0 {
		close(f.call.done)
	}
}

func failed(err error) probe.Reply {
	return probe.Reply{Outcome: probe.Unreachable, Detail: err.Error()}
}

func tooBig(mtu uint32) probe.Reply {
	return probe.Reply{Outcome: probe.TooBig, Detail: fmt.Sprintf("MTU %d", mtu)}
}

// Probe implements probe.Sockets.
func (s *sockets) Probe(ctx context.Context, packets []probe.Packet) []probe.Reply {
	if len(packets) == 0 {
		return nil
	}
	c := &call{waiting: len(packets), done: make(chan struct{})}
	replies, flights := make([]probe.Reply, len(packets)), make([]flight, len(packets))
	s.mu.Lock()
	for i, p := range packets {
		p.To = netip.AddrPortFrom(p.To.Addr().Unmap().WithZone(""), p.To.Port())
		flights[i] = flight{Packet: p, call: c, reply: &replies[i]}
		if err := s.send(&flights[i]); err != nil {
			flights[i].finish(failed(err))
		}
	}
	s.readAll() // replies from this server are already there, which saves a wake-up
	s.mu.Unlock()
	select {
	case <-c.done:
		return replies
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readAll()
	for i := range flights {
		if f := &flights[i]; f.socket != nil {
			f.finish(*f.reply) // Silence, with any detail
		}
	}
	return replies
}

func (s *sockets) send(f *flight) (err error) {
	if s.closed {
		return net.ErrClosed
	}
	i := slices.IndexFunc(s.families, func(own *family) bool { return own.address.BitLen() == f.To.Addr().BitLen() })
	if i < 0 {
		return fmt.Errorf("the probe pod has no address in the family of %s", f.To.Addr())
	}
	own, to := s.families[i], f.To
	k := own.raw
	switch f.Kind {
	case probe.SYN:
		s.synPort = max(s.synPort+1, firstSYNPort)
		f.payload = synSegment(netip.AddrPortFrom(own.address, s.synPort), to, rand.Uint32())
		to = netip.AddrPortFrom(to.Addr(), 0) // a raw socket takes the port for a protocol number
	case probe.Echo:
		f.payload = echoPayload(f.Packet, rand.Uint32())
		k, err = own.client(to)
	case probe.DNS:
		if f.payload, err = dnsQuery(f.Packet, rand.Uint32()); err == nil {
			k, err = own.client(to)
		}
	default:
		err = fmt.Errorf("unknown kind of packet %d", f.Kind)
	}
	if err != nil {
		return err
	}
	// An ICMP error for an earlier packet also fails the next send on its socket. So an error belongs to
	// this packet only if it recurs while no ICMP error arrives.
	var mtu uint32
	for failures, attempts := 0, 0; failures < 2 && attempts < readLimit; attempts++ {
		f.sent = time.Now()
		err = unix.Sendto(k.fd, f.payload, 0, sockaddr(to))
		// ENOBUFS means that an interface dropped the packet, which an application would not be told.
		if err == nil || errors.Is(err, unix.ENOBUFS) {
			f.socket, k.flights = k, append(k.flights, f)
			return nil
		}
		var icmp bool
		if icmp, mtu = s.readErrors(k); icmp {
			failures = 0
		} else {
			failures++
		}
	}
	if errors.Is(err, unix.EMSGSIZE) && mtu > 0 {
		f.finish(tooBig(mtu))
		return nil
	}
	return err
}

// client returns a UDP socket whose next packet to an address starts a new flow: an idle socket
// with a new port, or else one that is waiting only for other addresses. So no packet has to wait
// for a socket. Flows are shared only if every socket is waiting for this address.
func (f *family) client(to netip.AddrPort) (*socket, error) {
	var best *socket
	var bestShares bool
	for _, k := range f.clients {
		if len(k.flights) == 0 {
			return k, disconnect(k.fd)
		}
		shares := slices.ContainsFunc(k.flights, func(other *flight) bool { return other.To == to })
		if best == nil || bestShares && !shares || bestShares == shares && len(k.flights) < len(best.flights) {
			best, bestShares = k, shares
		}
	}
	return best, nil
}

// disconnect releases a UDP socket's port, so that the next send picks a random one. unix.Connect
// cannot express AF_UNSPEC.
func disconnect(fd int) error {
	address := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	if _, _, errno := unix.Syscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&address)), unsafe.Sizeof(address)); errno != 0 {
		return errno
	}
	return nil
}
