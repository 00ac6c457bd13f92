package scaffold

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/bits"
	"net"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/cmd/userdata/internal/inventory"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

// pools are the blocks that IPv4 ranges are taken from, best first. They avoid the defaults of office
// routers (192.168/16), clouds (10.0/16, 10.128/9, 172.31/16), Docker's first networks (from
// 172.17/16), Podman (10.88/16) and other clusters (10.42/15, 10.96/12, 10.244/16). The last two are
// shared address space (RFC 6598), for sites that use all of the others.
var pools = []netip.Prefix{
	netip.MustParsePrefix("10.56.0.0/13"), netip.MustParsePrefix("10.72.0.0/13"), netip.MustParsePrefix("172.24.0.0/14"),
	netip.MustParsePrefix("100.72.0.0/13"), netip.MustParsePrefix("100.80.0.0/13"),
}

// chooseRanges picks pod and Service ranges. They cannot be changed later, so the pod range has room
// for four times as many nodes, within 256 to 2,048.
func (s *site) chooseRanges() error {
	nodeBits := min(max(bits.Len(uint(4*s.Servers-1)), 8), 11)
	if s.IPv6 || s.dualStack() {
		// The cluster ID is random, as RFC 4193 requires of a prefix that must not collide.
		id, err := hex.DecodeString(s.ID)
		if err != nil {
			return fmt.Errorf("decoding the cluster ID: %w", err)
		}
		base := [16]byte{0xfd}
		copy(base[1:6], id)
		s.Pods = []netip.Prefix{netip.PrefixFrom(netip.AddrFrom16(base), 64-nodeBits)}
		base[6] = 0xff
		s.Services = []netip.Prefix{netip.PrefixFrom(netip.AddrFrom16(base), 112)}
	}
	if s.IPv6 && !s.dualStack() {
		return nil
	}
	taken := s.networks()
	pods := freeRange(24-nodeBits, taken)
	services := freeRange(28-nodeBits, append(taken, pods))
	if !pods.IsValid() || !services.IsValid() {
		return errors.New("cannot find private ranges for pods and Services that do not overlap the servers' networks; check the prefix lengths in the inventory")
	}
	s.Pods, s.Services = append(s.Pods, pods), append(s.Services, services)
	if !s.IPv6 {
		slices.Reverse(s.Pods)
		slices.Reverse(s.Services)
	}
	return nil
}

// networks returns the site's networks. Each counts as at least a /16, because the networks next to
// a known one are likely to be in use too.
func (s *site) networks() []netip.Prefix {
	var taken []netip.Prefix
	add := func(a netip.Addr, length int) { taken = append(taken, netip.PrefixFrom(a, min(length, 16)).Masked()) }
	for _, server := range s.Inventory {
		for _, a := range server.Addresses {
			add(a.Address.Addr(), a.Address.Bits())
		}
	}
	for _, r := range s.onLink() {
		add(r.First, r.First.BitLen())
		add(r.Last, r.Last.BitLen())
	}
	for _, hostPort := range []string{s.Serve, s.Endpoint} {
		host, _, _ := net.SplitHostPort(hostPort)
		if a, err := netip.ParseAddr(host); err == nil {
			add(a, a.BitLen())
		}
	}
	// On these platforms the provider chooses private networks from anywhere in this block.
	if s.Platform == cluster.PlatformPacket || s.Platform == cluster.PlatformVultr {
		taken = append(taken, netip.MustParsePrefix("10.0.0.0/8"))
	}
	return taken
}

// freeRange returns the first range of a prefix length that overlaps none of taken, or an invalid one.
func freeRange(length int, taken []netip.Prefix) netip.Prefix {
	for _, pool := range pools {
		if length < pool.Bits() {
			continue
		}
		first := binary.BigEndian.Uint32(pool.Addr().AsSlice())
		for i := range uint32(1) << (length - pool.Bits()) {
			var a [4]byte
			binary.BigEndian.PutUint32(a[:], first+i<<(32-length))
			if p := netip.PrefixFrom(netip.AddrFrom4(a), length); !slices.ContainsFunc(taken, p.Overlaps) {
				return p
			}
		}
	}
	return netip.Prefix{}
}

// trust adds a server's internal networks to the firewall's trusted ranges, unless they are trusted
// by default. If such a network is routable, mode auto would leave the cluster's ports unprotected.
func (s *site) trust(server inventory.Server) {
	for _, a := range server.Addresses {
		if a.Public || a.Address.Addr().IsPrivate() {
			continue
		}
		s.ForceFirewall = s.ForceFirewall || !device.IsPrivate(a.Address.Addr())
		if network := a.Address.Masked().String(); !slices.Contains(s.Trusted, network) {
			s.Trusted = append(s.Trusted, network)
		}
	}
}
