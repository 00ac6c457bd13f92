package ruleset

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"slices"

	"golang.org/x/sys/unix"
)

// attributes are encoded netlink attributes. They are searched in place, because most of
// kube-proxy's rules are discarded after a look at their first match.
type attributes []byte

func (a attributes) all() iter.Seq2[uint16, attributes] {
	return func(yield func(uint16, attributes) bool) {
		for rest := a; len(rest) >= 4; {
			size, kind := int(binary.NativeEndian.Uint16(rest)), binary.NativeEndian.Uint16(rest[2:])
			if size < 4 || size > len(rest) || !yield(kind&^(unix.NLA_F_NESTED|unix.NLA_F_NET_BYTEORDER), rest[4:size]) {
				return
			}
			rest = rest[min(align(size), len(rest)):]
		}
	}
}

// get returns nil if the attribute is absent.
func (a attributes) get(kind uint16) attributes {
	for k, value := range a.all() {
		if k == kind {
			return value
		}
	}
	return nil
}

func (a attributes) number(kind uint16) (n uint64) {
	for _, b := range a.get(kind) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (a attributes) text(kind uint16) string { return cString(a.get(kind)) }

// value returns the bytes of a nested NFTA_DATA_VALUE.
func (a attributes) value(kind uint16) []byte { return a.get(kind).get(unix.NFTA_DATA_VALUE) }

func cString(b []byte) string {
	b, _, _ = bytes.Cut(b, []byte{0})
	return string(b)
}

func align(n int) int { return (n + 3) &^ 3 }

func attribute(kind uint16, value []byte) []byte {
	b := make([]byte, align(4+len(value)))
	binary.NativeEndian.PutUint16(b, uint16(4+len(value)))
	binary.NativeEndian.PutUint16(b[2:], kind)
	copy(b[4:], value)
	return b
}

func textAttribute(kind uint16, s string) []byte { return attribute(kind, append([]byte(s), 0)) }
func nested(kind uint16, value []byte) []byte    { return attribute(kind|unix.NLA_F_NESTED, value) }

// socket sends requests to nftables. The nftables library cannot be used here: it keeps a whole dump
// in memory, and silently omits the expressions that it does not know, which changes a rule's meaning.
type socket struct {
	fd     int
	buffer []byte
}

func dial() (*socket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, err
	}
	return &socket{fd, make([]byte, 64<<10)}, nil
}

// ask calls each for every reply. The attributes are valid only during the call. If ctx ends in the
// middle of a dump, the socket must not be used again.
func (s *socket) ask(ctx context.Context, kind, flags uint16, family uint8, each func(family uint8, a attributes), request ...[]byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	const header = unix.NLMSG_HDRLEN + 4
	message := append(make([]byte, header), slices.Concat(request...)...)
	binary.NativeEndian.PutUint32(message, uint32(len(message)))
	binary.NativeEndian.PutUint16(message[4:], unix.NFNL_SUBSYS_NFTABLES<<8|kind)
	binary.NativeEndian.PutUint16(message[6:], unix.NLM_F_REQUEST|flags)
	message[unix.NLMSG_HDRLEN] = family
	if err := unix.Sendto(s.fd, message, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	for ctx.Err() == nil {
		// The kernel queues each reply during the previous system call, so there is no need to wait.
		n, _, err := unix.Recvfrom(s.fd, s.buffer, unix.MSG_DONTWAIT)
		if err != nil {
			return err
		}
		for rest := s.buffer[:n]; len(rest) >= header; {
			size := int(binary.NativeEndian.Uint32(rest))
			if size < header || size > len(rest) {
				return errors.New("truncated netlink message")
			}
			if kind := binary.NativeEndian.Uint16(rest[4:]); kind == unix.NLMSG_DONE || kind == unix.NLMSG_ERROR {
				if code := int32(binary.NativeEndian.Uint32(rest[unix.NLMSG_HDRLEN:])); code < 0 {
					return unix.Errno(-code)
				}
				return nil
			}
			each(rest[unix.NLMSG_HDRLEN], rest[header:size])
			if flags&unix.NLM_F_DUMP == 0 {
				return nil
			}
			rest = rest[min(align(size), len(rest)):]
		}
	}
	return ctx.Err()
}
