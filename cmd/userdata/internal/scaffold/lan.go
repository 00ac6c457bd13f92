package scaffold

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Range is a range of addresses in one family, including both ends.
type Range struct{ First, Last netip.Addr }

func (r Range) String() string {
	if r.First == r.Last {
		return r.First.String()
	}
	return r.First.String() + "-" + r.Last.String()
}

func (r Range) overlaps(o Range) bool {
	return r.First.Compare(o.Last) <= 0 && o.First.Compare(r.Last) <= 0
}

// Ranges joins consecutive prefixes into ranges, as users write them.
func Ranges(prefixes []netip.Prefix) (ranges []Range) {
	for _, p := range prefixes {
		octets := p.Addr().AsSlice()
		for bit := p.Bits(); bit < p.Addr().BitLen(); bit++ {
			octets[bit/8] |= 0x80 >> (bit % 8)
		}
		last, _ := netip.AddrFromSlice(octets)
		if n := len(ranges); n > 0 && ranges[n-1].Last.Next() == p.Addr() {
			ranges[n-1].Last = last
		} else {
			ranges = append(ranges, Range{p.Addr(), last})
		}
	}
	return ranges
}

// ParseVIP reads an address. It ignores a prefix length, which keepalived's users are used to writing.
func ParseVIP(text string) (netip.Addr, error) {
	text = strings.TrimSpace(text)
	a, err := netip.ParseAddr(text)
	if p, bad := netip.ParsePrefix(text); bad == nil {
		a, err = p.Addr(), nil
	}
	if err != nil || a.Zone() != "" || !a.IsGlobalUnicast() {
		return a, errors.New("must be an unused IP address in the servers' subnet, without a port, such as 192.168.1.50")
	}
	return a.Unmap(), nil
}

// ParseRange reads FIRST-LAST, a CIDR or a single address.
func ParseRange(text string) (Range, error) {
	text = strings.TrimSpace(text)
	if p, err := netip.ParsePrefix(text); err == nil {
		if p != p.Masked() {
			return Range{}, fmt.Errorf("has host bits set; use the form FIRST-LAST, or %s if no host uses that range", p.Masked())
		}
		text = Ranges([]netip.Prefix{p})[0].String()
	}
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	from, to = strings.TrimSpace(from), strings.TrimSpace(to)
	if !strings.ContainsAny(to, ".:") { // 10.0.0.200-220, as in the cluster file
		to = from[:strings.LastIndexByte(from, '.')+1] + to
	}
	first, _ := netip.ParseAddr(from)
	last, _ := netip.ParseAddr(to)
	r := Range{first.Unmap(), last.Unmap()}
	switch {
	case !first.IsGlobalUnicast() || !last.IsGlobalUnicast() || first.Zone()+last.Zone() != "" || r.First.Is4() != r.Last.Is4():
		return r, errors.New(`must be a range of unused addresses in the servers' subnet, such as 192.168.1.200-192.168.1.220, or "nodes"`)
	case r.Last.Less(r.First):
		return r, fmt.Errorf("ends before it starts; use %s", Range{r.Last, r.First})
	}
	return r, nil
}

// onLink returns the addresses of --vip, and then those of --pool.
func (o Options) onLink() (all []Range) {
	for _, a := range o.VIPs {
		all = append(all, Range{a, a})
	}
	return append(all, o.Pool...)
}

// checkLink checks --vip and --pool against each other and against the inventory.
func (s *site) checkLink() error {
	ranges := s.onLink()
	switch {
	case len(ranges) == 0:
		return nil
	case len(s.VIPs) > 0 && s.Endpoint != "":
		return errors.New("--vip and --endpoint both set the API server's address; use --vip for an address that the control planes share, or --endpoint for your own load balancer")
	case s.Inventory == nil && s.Platform == cluster.PlatformStatic:
		return errors.New("with --platform static, --vip and --pool require the servers' addresses; list them with --inventory")
	case s.Platform == cluster.PlatformHetzner:
		return errors.New("--vip and --pool FIRST-LAST require a layer 2 network, but Hetzner Cloud networks are routed; omit --vip, and use --pool nodes")
	}
	flag := func(i int) string {
		if i < len(s.VIPs) {
			return "--vip " + ranges[i].String()
		}
		return "--pool " + ranges[i].String()
	}
	for i, r := range ranges {
		if err := s.checkAgainstInventory(r); err != nil {
			return fmt.Errorf("%s %w", flag(i), err)
		}
		switch j := slices.IndexFunc(ranges[:i], r.overlaps); {
		case j >= 0 && j < len(s.VIPs) && i >= len(s.VIPs):
			return fmt.Errorf("%s is inside %s, so a Service could be assigned the API server's address; choose an address outside the pool", flag(j), flag(i))
		case j >= 0:
			return fmt.Errorf("%s overlaps %s; specify each address once", flag(i), flag(j))
		}
	}
	return nil
}

func (s *site) checkAgainstInventory(r Range) error {
	verb := map[bool]string{true: "is", false: "includes"}[r.First == r.Last]
	var example netip.Prefix
	inside := s.Inventory == nil
	for _, server := range s.Inventory {
		for _, a := range server.Addresses {
			own := a.Address.Addr()
			switch {
			case r.overlaps(Range{own, own}):
				return fmt.Errorf("%s the address of %s (%s); choose addresses that no host uses", verb, server.Name, own)
			case r.overlaps(Range{a.Gateway, a.Gateway}):
				return fmt.Errorf("%s the gateway of %s (%s); choose addresses that no host uses", verb, server.Name, a.Gateway)
			case own.Is4() != r.First.Is4():
				continue
			case !example.IsValid():
				example = a.Address.Masked()
			}
			// Without a prefix length, only the agent knows the subnet.
			inside = inside || a.Address.IsSingleIP() && !a.Public || a.Address.Contains(r.First) && a.Address.Contains(r.Last)
		}
	}
	switch {
	case inside:
		return nil
	case !example.IsValid():
		return errors.New("is in an address family that no server in the inventory has; add the servers' addresses in that family")
	case example.IsSingleIP():
		return errors.New("is not in a subnet that the servers share; omit --vip, and use --pool nodes")
	}
	return fmt.Errorf("is not within the servers' subnet, so no server can hold it; choose unused addresses in %s", example)
}

// PoolRanges returns the values of the link pool's addresses.
func (s site) PoolRanges() (ranges []string) {
	for _, r := range s.Pool {
		ranges = append(ranges, r.String())
	}
	return ranges
}

// dualStack reports whether the pool has addresses outside the cluster's first address family.
func (s *site) dualStack() bool {
	return slices.ContainsFunc(s.Pool, func(r Range) bool { return r.First.Is6() != s.IPv6 })
}
