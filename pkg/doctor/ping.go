package doctor

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// ping says whether a packet of that size, which nobody may split, is answered.
func ping(ctx context.Context, to netip.Addr, size int) bool {
	network, head, level, option := "ip4:icmp", 28, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER
	var request, reply icmp.Type = ipv4.ICMPTypeEcho, ipv4.ICMPTypeEchoReply
	if to.Is6() {
		network, head, level, option = "ip6:ipv6-icmp", 48, unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER
		request, reply = ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply
	}
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), level, option, unix.IP_PMTUDISC_PROBE) })
	}}
	c, err := dialer.DialContext(ctx, network, to.String())
	if err != nil {
		return false
	}
	defer c.Close()
	data := make([]byte, min(size, 65000)-head)
	packet, _ := (&icmp.Message{Type: request, Body: &icmp.Echo{ID: size, Data: data}}).Marshal(nil) // a wrong one is not answered
	for range 3 {
		_, _ = c.Write(packet)
		_ = c.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
		for buffer := make([]byte, size); ; {
			n, _, err := c.(*net.IPConn).ReadFrom(buffer)
			if err != nil {
				break
			}
			if m, err := icmp.ParseMessage(reply.Protocol(), buffer[:n]); err == nil && m.Type == reply && n == len(packet) {
				return true
			}
		}
	}
	return false
}
