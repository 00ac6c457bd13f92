package probepod

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/probe"
)

// The unit passes a netlink socket, and then these sockets for each of the pod's addresses.
const (
	responderSocket = iota // UDP at probe.Port
	listenerSocket         // TCP at probe.Port
	rawSocket              // sends SYN probes
	firstClient            // UDP, for Echo and DNS probes

	clients   = 16
	perFamily = firstClient + clients
)

// openSockets returns what it has opened even if it fails.
func openSockets() (fds []int, err error) {
	open := func(domain, kind, protocol int, setUp func(fd int) error) {
		if err != nil {
			return
		}
		var fd int
		if fd, err = unix.Socket(domain, kind|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol); err == nil {
			fds = append(fds, fd)
			err = setUp(fd)
		}
	}
	var addresses []netip.Addr
	open(unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE, func(fd int) (err error) {
		addresses, _, err = readInterface(fd, make([]byte, bufferSize))
		return err
	})
	for _, address := range addresses {
		o := optionsFor(address)
		// FREEBIND allows an IPv6 address that is still in duplicate address detection.
		bind := func(fd int, port uint16) error {
			return errors.Join(unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_FREEBIND, 1), unix.Bind(fd, sockaddr(netip.AddrPortFrom(address, port))))
		}
		// The responder keeps the default path MTU discovery, so its replies adapt like an application's.
		open(o.domain, unix.SOCK_DGRAM, 0, func(fd int) error {
			return errors.Join(attach(fd, onlyEchoRequests), bind(fd, probe.Port))
		})
		open(o.domain, unix.SOCK_STREAM, 0, func(fd int) error { return bind(fd, probe.Port) })
		open(o.domain, unix.SOCK_RAW, unix.IPPROTO_TCP, func(fd int) error {
			return errors.Join(attach(fd, onlySYNReplies(address)), unix.SetsockoptInt(fd, o.level, o.receiveErrors, 1))
		})
		for range clients {
			// PMTUDISC_PROBE forbids fragmentation and ignores cached path MTUs, which other pods do
			// not share. So every packet tests the path as a new pod would find it.
			open(o.domain, unix.SOCK_DGRAM, 0, func(fd int) error {
				err := errors.Join(unix.SetsockoptInt(fd, o.level, o.receiveErrors, 1), unix.SetsockoptInt(fd, o.level, o.discoverMTU, unix.IP_PMTUDISC_PROBE))
				if address.Is6() {
					err = errors.Join(err, unix.SetsockoptInt(fd, o.level, unix.IPV6_DONTFRAG, 1))
				}
				return err
			})
		}
	}
	if err != nil {
		err = fmt.Errorf("opening the probe sockets: %w", err)
	}
	return fds, err
}

// listen starts the TCP listener. The agent calls it, because recent kernels require CAP_NET_ADMIN to
// attach a filter to a TCP socket.
func listen(fd int) error {
	if err := errors.Join(attach(fd, neverEstablished), unix.Listen(fd, unix.SOMAXCONN)); err != nil {
		return fmt.Errorf("listening on TCP port %d: %w", probe.Port, err)
	}
	return nil
}

// options are the constants that differ between IPv4 and IPv6.
type options struct{ domain, level, receiveErrors, discoverMTU, headerSize int }

func optionsFor(a netip.Addr) options {
	if a.Is4() {
		return options{unix.AF_INET, unix.SOL_IP, unix.IP_RECVERR, unix.IP_MTU_DISCOVER, 20}
	}
	return options{unix.AF_INET6, unix.SOL_IPV6, unix.IPV6_RECVERR, unix.IPV6_MTU_DISCOVER, 40}
}

var (
	accept = bpf.RetConstant{Val: math.MaxUint32}
	drop   = bpf.RetConstant{}

	// onlyEchoRequests keeps other datagrams from waking the agent.
	onlyEchoRequests = []bpf.Instruction{
		bpf.LoadAbsolute{Off: udpHeaderSize, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: echoRequest, SkipFalse: 1},
		accept, drop,
	}
	// neverEstablished drops the last segment of a handshake. Nothing accepts connections, so those of
	// a port scanner would fill the queue, and the kernel would stop answering SYN probes.
	neverEstablished = []bpf.Instruction{
		bpf.LoadAbsolute{Off: tcpFlagsOffset, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: flagSYN | flagRST, SkipFalse: 1},
		accept, drop,
	}
)

// onlySYNReplies keeps other pods' SYN probes from waking the agent.
func onlySYNReplies(a netip.Addr) []bpf.Instruction {
	var skipHeader bpf.Instruction = bpf.LoadMemShift{}
	if a.Is6() { // raw IPv6 sockets receive no IP header
		skipHeader = bpf.LoadConstant{Dst: bpf.RegX}
	}
	return []bpf.Instruction{
		skipHeader,
		bpf.LoadIndirect{Off: 2, Size: 2}, // the destination port
		bpf.JumpIf{Cond: bpf.JumpGreaterOrEqual, Val: firstSYNPort, SkipFalse: 1},
		accept, drop,
	}
}

func attach(fd int, program []bpf.Instruction) error {
	raw, err := bpf.Assemble(program)
	if err != nil {
		return err
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	return os.NewSyscallError("setsockopt SO_ATTACH_FILTER", err)
}

func sockaddr(a netip.AddrPort) unix.Sockaddr {
	if a.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}

func addrPort(a unix.Sockaddr) netip.AddrPort {
	switch a := a.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr), uint16(a.Port))
	}
	return netip.AddrPort{}
}
