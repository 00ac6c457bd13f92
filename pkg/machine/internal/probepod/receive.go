package probepod

import (
	"bytes"
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/probe"
)

// receiveDatagram matches a UDP datagram with an Echo or DNS probe.
func (k *socket) receiveDatagram(data []byte, from netip.AddrPort) {
	for _, f := range k.flights {
		echoed := f.Kind == probe.Echo && len(data) == len(f.payload) && network.Uint32(data) == echoReply && bytes.Equal(data[4:], f.payload[4:])
		resolved := f.Kind == probe.DNS && bytes.HasPrefix(data, f.payload[:2])
		switch {
		case !echoed && !resolved:
		case from != f.To:
			// The reply bypassed NAT, and an application would ignore it.
			f.reply.Detail = "the reply came from " + from.String()
		case echoed:
			f.finish(probe.Reply{Outcome: probe.Answered})
			return
		default:
			f.finish(dnsReply(data))
			return
		}
	}
}

// receiveSegment matches a TCP segment with a SYN probe. The pod's kernel has no socket for a
// SYN-ACK and resets it, which frees the target's half-open connection and closes conntrack entries.
func (k *socket) receiveSegment(data []byte, from netip.Addr) {
	if from.Is4() && len(data) > 0 {
		data = data[min(int(data[0]&0x0f)*4, len(data)):]
	}
	if len(data) < tcpHeaderSize || data[tcpFlagsOffset]&flagACK == 0 {
		return
	}
	source, flags := netip.AddrPortFrom(from, network.Uint16(data)), data[tcpFlagsOffset]
	for _, f := range k.flights {
		switch {
		case network.Uint16(data[2:]) != network.Uint16(f.payload) || network.Uint32(data[8:]) != network.Uint32(f.payload[4:])+1:
		case source != f.To:
			f.reply.Detail = "the reply came from " + source.String()
		case flags&flagRST != 0:
			f.finish(probe.Reply{Outcome: probe.Reset, Detail: unix.ECONNREFUSED.Error()})
			return
		case flags&flagSYN != 0:
			f.finish(probe.Reply{Outcome: probe.Answered})
			return
		}
	}
}

// readErrors empties a socket's error queue (ip(7), IP_RECVERR). It reports whether there was an ICMP
// error, and the MTU if the local kernel refused a packet for its size.
func (s *sockets) readErrors(k *socket) (icmp bool, mtu uint32) {
	var control [256]byte
	for range readLimit {
		n, controlLen, _, to, err := unix.Recvmsg(k.fd, s.buffer, control[:], unix.MSG_ERRQUEUE)
		if err != nil {
			break
		}
		messages, _ := unix.ParseSocketControlMessage(control[:controlLen]) // the kernel wrote them
		for _, m := range messages {
			var e unix.SockExtendedErr
			if _, err := binary.Decode(m.Data, binary.NativeEndian, &e); err != nil {
				continue
			}
			if e.Origin == unix.SO_EE_ORIGIN_LOCAL {
				mtu = e.Info
				continue
			}
			icmp = true
			k.receiveError(e, s.buffer[:n], addrPort(to))
		}
	}
	return icmp, mtu
}

// receiveError matches an ICMP error with a probe. A router may quote only 8 bytes after the IP
// header, which for UDP is none of the payload.
func (k *socket) receiveError(e unix.SockExtendedErr, quoted []byte, to netip.AddrPort) {
	reply := failed(unix.Errno(e.Errno))
	if unix.Errno(e.Errno) == unix.EMSGSIZE {
		reply = tooBig(e.Info)
	}
	for _, f := range k.flights {
		same := f.To == to && bytes.HasPrefix(f.payload, quoted[:min(len(quoted), echoHeaderSize)])
		if f.Kind == probe.SYN { // the ports and the sequence number
			same = f.To.Addr() == to.Addr() && bytes.HasPrefix(quoted, f.payload[:8])
		}
		if same {
			f.finish(reply)
			return
		}
	}
}
