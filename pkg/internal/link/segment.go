package link

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/ndp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/claim"
	"github.com/mustermetal/muster/pkg/internal/kernel"
)

// beatBuffer holds the beats that a thousand holders send while the main loop sleeps.
const beatBuffer = 2 << 20

// segmentKey identifies one address family on one interface.
type segmentKey struct {
	index int
	six   bool
}

// segment connects a state machine to the sockets of its interface.
type segment struct {
	segmentKey
	machine   *claim.Machine
	iface     iface
	port      uint16
	permanent bool // Elastic IPs do not expire
	log       *slog.Logger

	// Routine beats do not wake the process, so its idle CPU use does not grow with the holders.
	routine, urgent *socket
	neighbours      *socket         // ARP or neighbour discovery
	netlink         *netlink.Handle // stays open, because renewals are frequent
	addrs           []netip.Addr
	groups          map[netip.Addr]*socket    // by solicited-node group
	renewing        chan map[netip.Addr]error // the result of the latest background renewal
	warned          map[string]time.Time
}

func openSegment(key segmentKey, self claim.Server, port uint16, wake func(), log *slog.Logger) (*segment, error) {
	s := &segment{segmentKey: key, machine: claim.New(self), port: port, log: log, groups: map[netip.Addr]*socket{}, warned: map[string]time.Time{}}
	var err error
	if s.routine, err = s.openBeats(self.Cluster, nil); err == nil {
		s.urgent, err = s.openBeats(self.Cluster, wake)
	}
	if err != nil {
		s.closeSockets()
		return nil, fmt.Errorf("listening on UDP port %d: %w", port, err)
	}
	// A packet socket also receives unicast solicitations for Service addresses, which the kernel does
	// not deliver to an ICMPv6 socket because the addresses are not local.
	s.neighbours, err = openSocket(unix.AF_PACKET, unix.SOCK_RAW, 0, wake, func(fd int) error {
		return errors.Join(kernel.Filter(fd, neighbourFilter(key, nil, nil)), unix.Bind(fd, s.linkAddress()))
	})
	if err != nil {
		s.closeSockets()
		return nil, fmt.Errorf("opening a packet socket: %w", err)
	}
	if s.netlink, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
		s.closeSockets()
		return nil, fmt.Errorf("opening a netlink socket: %w", err)
	}
	return s, nil
}

func (s *segment) linkAddress() *unix.SockaddrLinklayer {
	protocol := uint16(unix.ETH_P_ARP)
	if s.six {
		protocol = unix.ETH_P_IPV6
	}
	return &unix.SockaddrLinklayer{Ifindex: s.index, Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, protocol))}
}

// openBeats opens the socket for urgent beats if wake is set, and otherwise that for routine beats.
func (s *segment) openBeats(cluster claim.ID, wake func()) (*socket, error) {
	options := [][3]int{{unix.SOL_SOCKET, unix.SO_REUSEADDR, 1}, {unix.SOL_SOCKET, unix.SO_BINDTOIFINDEX, s.index}, {unix.SOL_SOCKET, unix.SO_TIMESTAMPNS_NEW, 1}}
	family, local := unix.AF_INET, unix.Sockaddr(&unix.SockaddrInet4{Port: int(s.port)})
	if s.six {
		family, local = unix.AF_INET6, &unix.SockaddrInet6{Port: int(s.port)}
		options = append(options, [3]int{unix.SOL_IPV6, unix.IPV6_V6ONLY, 1}, [3]int{unix.SOL_IPV6, unix.IPV6_MULTICAST_HOPS, hopLimit}, [3]int{unix.SOL_IPV6, unix.IPV6_MULTICAST_LOOP, 0})
	} else {
		options = append(options, [3]int{unix.SOL_SOCKET, unix.SO_BROADCAST, 1}, [3]int{unix.SOL_IP, unix.IP_TTL, hopLimit})
	}
	return openSocket(family, unix.SOCK_DGRAM, 0, wake, func(fd int) error {
		for _, o := range options {
			if err := unix.SetsockoptInt(fd, o[0], o[1], o[2]); err != nil {
				return fmt.Errorf("setting socket option %d: %w", o[1], err)
			}
		}
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, beatBuffer) // a user namespace keeps the default
		if err := kernel.Filter(fd, beatFilter(s.six, cluster, wake != nil)); err != nil {
			return err
		}
		return unix.Bind(fd, local)
	})
}

// close releases all addresses and closes the sockets.
func (s *segment) close() {
	s.setWants(nil, time.Now())
	s.apply(s.machine.Tick(time.Now()))
	s.netlink.Close()
	s.closeSockets()
}

func (s *segment) closeSockets() {
	s.routine.close()
	s.urgent.close()
	s.neighbours.close()
}

func (s *segment) setWants(wants []claim.Want, now time.Time) {
	s.machine.SetWants(wants, now)
	if slices.EqualFunc(wants, s.addrs, func(w claim.Want, a netip.Addr) bool { return w.Addr == a }) {
		return
	}
	s.addrs = s.addrs[:0]
	for _, w := range wants {
		s.addrs = append(s.addrs, w.Addr)
	}
	s.updateFilter()
	if s.six {
		s.joinGroups()
	}
}

func (s *segment) updateFilter() {
	held := slices.DeleteFunc(slices.Clone(s.addrs), func(a netip.Addr) bool { return !s.machine.Holds(a) })
	s.warn("cannot update the packet filter", kernel.Filter(s.neighbours.fd, neighbourFilter(s.segmentKey, s.addrs, held)))
}

// joinGroups joins the solicited-node groups of all addresses, so that switches with MLD snooping
// already deliver solicitations at a takeover. A socket has room for few groups, so each has its own.
func (s *segment) joinGroups() {
	old := s.groups
	s.groups = map[netip.Addr]*socket{}
	for _, addr := range s.addrs {
		group, err := ndp.SolicitedNodeMulticast(addr)
		switch {
		case err != nil || s.groups[group] != nil:
		case old[group] != nil:
			s.groups[group] = old[group]
			delete(old, group)
		default:
			s.groups[group], err = openSocket(unix.AF_INET6, unix.SOCK_DGRAM, 0, nil, func(fd int) error {
				return unix.SetsockoptIPv6Mreq(fd, unix.SOL_IPV6, unix.IPV6_JOIN_GROUP, &unix.IPv6Mreq{Multiaddr: group.As16(), Interface: uint32(s.index)})
			})
		}
		s.warn("cannot join a solicited-node multicast group; clients may not find the address", err)
	}
	for _, member := range old {
		member.close()
	}
}

// receive processes all waiting packets. Beats come first, so that a holder that was replaced while it
// was stalled does not answer old requests.
func (s *segment) receive(localMACs map[[6]byte]bool) {
	hear := func(datagram []byte, arrived time.Time) {
		b, err := claim.ParseBeat(datagram)
		if s.warn("ignoring an invalid beat", err); err == nil {
			s.machine.Hear(b, arrived, time.Now())
		}
	}
	s.routine.drain(hear)
	s.urgent.drain(hear)
	s.neighbours.drain(func(frame []byte, now time.Time) {
		// Switches can reflect packets, and another interface of this server can be on the same link.
		m, ok := parseFrame(frame)
		if !ok || localMACs[m.mac] {
			return
		}
		if m.uses.IsValid() {
			s.machine.See(m.uses, m.mac, m.mark, now)
		}
		if mark, ok := s.machine.Answer(m.asks, m.mark, now); ok {
			s.send(answerFrame(s.iface.mac, m, mark))
		}
	})
}

// apply carries out a state machine's output. It returns the addresses that could not be added.
func (s *segment) apply(out claim.Output) (failed map[netip.Addr]error) {
	if out.Changed {
		s.updateFilter()
	}
	failed = s.renew(out)
	to := unix.Sockaddr(&unix.SockaddrInet4{Port: int(s.port), Addr: [4]byte{255, 255, 255, 255}})
	if s.six {
		to = &unix.SockaddrInet6{Port: int(s.port), Addr: netip.IPv6LinkLocalAllNodes().As16(), ZoneId: uint32(s.index)}
	}
	for _, datagram := range out.Beat.Datagrams() {
		if err := unix.Sendto(s.routine.fd, datagram, 0, to); s.iface.carrier {
			s.warn("cannot send beats; check the firewall", err)
		}
	}
	for _, p := range out.Packets {
		if failed[p.Addr] == nil && !s.send(packetFrame(s.iface.mac, p)) {
			s.machine.Unsent(p, time.Now())
		}
	}
	for _, addr := range out.Remove {
		s.warn("cannot remove an address or close its connections", removeAddress(s.index, addr))
	}
	if index := s.index; len(out.Taken) > 0 {
		go forgetNeighbours(index, out.Taken) // it also needs the RTNL lock
	}
	return failed
}

// renew adds or renews the Elastic IPs. A mere renewal runs in the background: it waits for the kernel's
// RTNL lock, which drivers and the removal of pods can hold for long, and must not delay the beats.
func (s *segment) renew(out claim.Output) map[netip.Addr]error {
	index, permanent := s.index, s.permanent
	run := func() map[netip.Addr]error {
		failed := map[netip.Addr]error{}
		for _, addr := range out.Renew {
			if err := renewAddress(s.netlink, index, addr, permanent); err != nil {
				failed[addr] = err
			}
		}
		return failed
	}
	if len(out.Remove) > 0 || slices.ContainsFunc(out.Taken, func(a netip.Addr) bool { return slices.Contains(out.Renew, a) }) {
		if s.renewing != nil {
			<-s.renewing
			s.renewing = nil
		}
		return run()
	}
	if len(out.Renew) == 0 {
		return nil
	}
	var failed map[netip.Addr]error
	if s.renewing != nil {
		select {
		case failed = <-s.renewing:
		default:
			return nil
		}
	}
	result := make(chan map[netip.Addr]error, 1)
	s.renewing = result
	go func() { result <- run() }()
	return failed
}

func (s *segment) send(frame []byte, err error) (sent bool) {
	if err == nil {
		err = unix.Sendto(s.neighbours.fd, frame, 0, s.linkAddress())
	}
	s.warn("cannot send an ARP or neighbour discovery packet", err)
	return err == nil
}

// warn logs an error, at most once a minute for each problem.
func (s *segment) warn(problem string, err error) {
	if err != nil && time.Since(s.warned[problem]) >= time.Minute {
		s.warned[problem] = time.Now()
		s.log.Warn(problem, "interface", s.iface.name, "err", err)
	}
}
