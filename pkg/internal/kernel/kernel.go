// Package kernel has the netlink and socket operations that several adapters share.
package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// dumpAttempts bounds how often a listing is repeated that the kernel says
// changed while it was read.
const dumpAttempts = 5

// Dump repeats a listing until it is consistent.
func Dump[T any](what string, list func() ([]T, error)) ([]T, error) {
	var out []T
	var err error
	for range dumpAttempts {
		if out, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("listing %s: %w", what, err)
	}
	return out, nil
}

// Filter attaches a classic BPF program to a socket, replacing any previous one.
func Filter(fd int, program []bpf.Instruction) error {
	raw, err := bpf.Assemble(program)
	if err != nil {
		return fmt.Errorf("assembling a socket filter: %w", err)
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}); err != nil {
		return fmt.Errorf("attaching a socket filter: %w", err)
	}
	return nil
}

// IgnoreRenewals keeps a netlink socket from waking up each time muster-link renews an Elastic IP.
// It drops RTM_NEWADDR for deprecated /32 and /128 addresses on interfaces other than lo.
func IgnoreRenewals(fd int) error {
	const (
		header  = unix.SizeofNlMsghdr // struct ifaddrmsg follows: family, prefix length, flags, scope, index
		loIndex = 1
	)
	// Netlink uses host byte order, but BPF loads in network byte order.
	newAddr := binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, unix.RTM_NEWADDR))
	lo := binary.BigEndian.Uint32(binary.NativeEndian.AppendUint32(nil, loIndex))
	return Filter(fd, []bpf.Instruction{
		bpf.LoadAbsolute{Off: 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(newAddr), SkipTrue: 8},
		bpf.LoadAbsolute{Off: header + 4, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: lo, SkipTrue: 6},
		bpf.LoadAbsolute{Off: header + 2, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpBitsNotSet, Val: unix.IFA_F_DEPRECATED, SkipTrue: 4},
		bpf.LoadAbsolute{Off: header, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.AF_INET<<8 | 32, SkipTrue: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.AF_INET6<<8 | 128, SkipTrue: 1},
		bpf.RetConstant{Val: 0},
		bpf.RetConstant{Val: ^uint32(0)},
	})
}
