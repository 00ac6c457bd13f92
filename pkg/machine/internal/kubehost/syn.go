package kubehost

import (
	"context"
	"errors"
	"net/netip"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/probe"
)

// dropSYNACK is a socket filter that drops segments with both SYN and ACK set. The filter of a TCP
// socket sees a segment from its TCP header on.
var dropSYNACK = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 13},
	{Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: 0x12},
	{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: 0x12, Jf: 1},
	{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	{Code: unix.BPF_RET | unix.BPF_K, K: 0xffff},
}

// SYN starts a TCP handshake, and never completes it: a kubelet logs every connection that ends
// without a TLS handshake. The agent may not open raw sockets, so a filter drops the SYN-ACK, and
// the socket's drop counter shows that it arrived.
func (*Host) SYN(ctx context.Context, to netip.AddrPort) probe.Reply {
	began := time.Now()
	family, address := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())})
	if to.Addr().Is4() {
		family, address = unix.AF_INET, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return failed(err)
	}
	defer unix.Close(fd)
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(dropSYNACK)), Filter: &dropSYNACK[0]}); err != nil {
		return failed(err)
	}
	if err := unix.Connect(fd, address); !errors.Is(err, unix.EINPROGRESS) {
		return failed(err)
	}
	for pause := time.Millisecond; ; pause = min(4*pause, 250*time.Millisecond) {
		// The socket is read after the deadline too, so a process that was scheduled late loses no reply.
		expired := ctx.Err() != nil
		if code, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR); code != 0 {
			return failed(unix.Errno(code))
		}
		switch n, err := drops(fd); {
		case err != nil:
			return failed(err)
		case n > 0:
			return probe.Reply{Outcome: probe.Answered, Took: time.Since(began)}
		case expired:
			return probe.Reply{Outcome: probe.Silence}
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

func failed(err error) probe.Reply {
	if errors.Is(err, unix.ECONNREFUSED) { // a reset, or an ICMP port unreachable error
		return probe.Reply{Outcome: probe.Reset, Detail: err.Error()}
	}
	return probe.Reply{Outcome: probe.Unreachable, Detail: err.Error()}
}

// drops returns the number of packets that a socket has dropped.
func drops(fd int) (uint32, error) {
	var info [unix.SK_MEMINFO_VARS]uint32
	size := uint32(unsafe.Sizeof(info))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO, uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return 0, errno
	}
	return info[unix.SK_MEMINFO_DROPS], nil
}
