package plan

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

// Firewall is what the packet filter of a server shall let in. It is about the
// guarded ports only; whatever else a server listens on is not muster's business.
type Firewall struct {
	On  bool   // the ports are guarded
	Why string // why they are not, a sentence; empty where the cluster file says so
	// Guarded are tcp ports, UDP the udp ports, NodePorts those of Services, which
	// are looked at before kube-proxy translates them.
	Guarded, UDP []cluster.PortRange
	NodePorts    cluster.PortRange
	// Tunnels are udp ports that are guarded over IPv4. Over IPv6 the tunnels may run
	// between public addresses, where servers cannot be told from strangers.
	Tunnels []cluster.PortRange
	// Trusted may reach every guarded port.
	Trusted []netip.Prefix
	// MembersOnly is set with public node addresses. No range is then trusted for being private:
	// Members are admitted, and pods by the interface that they send from.
	MembersOnly bool
	Members     []netip.Addr
	// Open are guarded ports that admit any source.
	Open []cluster.PortRange
	// Internal are the pod and Service ranges, which strangers must not reach through this server.
	Internal []netip.Prefix
	// APIServer are the addresses whose port 6443 is open to APIServerFrom; AnyAddress
	// stands for all of this server.
	APIServer     []netip.Addr
	AnyAddress    bool
	APIServerFrom []netip.Prefix
	Allow         []cluster.Opening
	// BeatPort is the link port (UDP). It is open to every source for packets to BeatsTo.
	BeatPort uint16
	BeatsTo  []netip.Addr
	// OnlyRoot says that root's processes alone reach the metadata service, whether or not
	// ports are guarded. Pods never do where there is a table.
	OnlyRoot bool
	// Metadata is where the metadata service is.
	// MetadataName is a host whose addresses, with MetadataPort, belong there too.
	Metadata     []netip.AddrPort
	MetadataName string
	MetadataPort uint16
}

// privateRanges are private to everybody: RFC 1918 and RFC 4193. Link-local
// addresses are not among them: who shares the link with a public address may be
// anybody.
var privateRanges = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12"),
	netip.MustParsePrefix("192.168.0.0/16"), netip.MustParsePrefix("fc00::/7"),
}

// metadataAddrs are where metadata services answer by convention, at ports 80 and 443;
// the second is EC2's.
var metadataAddrs = []netip.Addr{netip.MustParseAddr("169.254.169.254"), netip.MustParseAddr("fd00:ec2::254")}

// everybody are all addresses of both families.
var everybody = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}

// Wanted says whether there is to be a table at all.
func (f Firewall) Wanted() bool { return f.On || f.OnlyRoot }

// FirewallFor returns what the packet filter of a server shall hold.
func FirewallFor(spec cluster.Spec, d device.Device) Firewall {
	rules := spec.Network.Firewall
	f := Firewall{
		Guarded:   spec.Ports.GuardedPorts(),
		UDP:       []cluster.PortRange{{First: spec.Ports.Gossip, Last: spec.Ports.Gossip}},
		NodePorts: cluster.NodePorts,
		Tunnels:   spec.Network.TunnelPorts(),
		Trusted:   slices.Clone(rules.Trusted),
		OnlyRoot:  rules.Metadata == cluster.MetadataRoot,
	}
	for _, o := range rules.Allow {
		o.From = merged(o.From)
		f.Allow = append(f.Allow, o)
	}
	for _, a := range metadataAddrs {
		f.Metadata = append(f.Metadata, netip.AddrPortFrom(a, 80), netip.AddrPortFrom(a, 443))
	}
	f.guardBeats(spec)
	f.addMetadataSource(spec.MetadataSource.URL)
	f.On, f.Why = firewallOn(rules, d)
	for _, e := range spec.Network.ElasticIPs {
		f.Trusted = append(f.Trusted, e.Address)
		f.APIServer = append(f.APIServer, e.Address.Addr())
	}
	if spec.Network.PublicNodes() {
		f.On, f.Why, f.MembersOnly = true, "", true
		f.Open, f.Internal = spec.Ports.OpenPorts(), merged(slices.Concat(spec.Kubernetes.PodSubnets, spec.Kubernetes.ServiceSubnets))
	} else {
		f.Trusted = append(f.Trusted, serverNetworks(spec, d)...)
	}
	// Without a shared address, clients and load balancers connect to the server's own addresses. A
	// cluster on a private network does not open them to the Internet unless the file asks for it.
	endpoint := spec.Kubernetes.Endpoint
	f.AnyAddress = endpoint.External || endpoint.Local && (f.MembersOnly || len(rules.APIServerFrom) > 0) || endpoint.Address == "" && f.MembersOnly
	if f.AnyAddress || len(f.APIServer) > 0 {
		f.APIServerFrom = merged(rules.APIServerFrom)
		if len(rules.APIServerFrom) == 0 {
			f.APIServerFrom = everybody
		}
	}
	f.Trusted = merged(f.Trusted)
	slices.SortFunc(f.APIServer, netip.Addr.Compare)
	return f
}

// serverNetworks returns the ranges that hold the servers and pods of a cluster on a private network.
func serverNetworks(spec cluster.Spec, d device.Device) []netip.Prefix {
	ranges := slices.Concat(privateRanges, spec.Kubernetes.PodSubnets)
	for _, a := range d.Addresses {
		ranges = append(ranges, netip.PrefixFrom(a.Prefix.Addr(), a.Prefix.Addr().BitLen()))
		if !a.Public {
			ranges = append(ranges, a.Prefix)
		}
	}
	for _, s := range spec.Static {
		for _, a := range s.Addresses {
			if !a.Public {
				ranges = append(ranges, a.Address)
			}
		}
	}
	for _, way := range spec.Discovery {
		for _, a := range way.Static {
			ranges = append(ranges, netip.PrefixFrom(a, a.BitLen()))
		}
		if p, err := netip.ParsePrefix(way.Subnet); err == nil { // not private: that is trusted
			ranges = append(ranges, p)
		}
	}
	return ranges
}

// firewallOn decides what auto means on this server.
func firewallOn(rules cluster.Firewall, d device.Device) (on bool, why string) {
	switch rules.Mode {
	case cluster.FirewallOn:
		return true, ""
	case cluster.FirewallOff:
		return false, ""
	}
	if !slices.ContainsFunc(d.Addresses, func(a device.Address) bool { return a.Public }) {
		return false, "this server has no public address"
	}
	for _, a := range d.Addresses {
		if !a.Public && !within(a.Prefix.Addr(), privateRanges) && !within(a.Prefix.Addr(), rules.Trusted) {
			return false, fmt.Sprintf("the server network %s is not a private range, so the firewall (mode: auto) cannot identify the cluster's servers: "+
				"list their ranges in spec.network.firewall.trusted", a.Prefix)
		}
	}
	return true, ""
}

func within(a netip.Addr, ranges []netip.Prefix) bool {
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// addMetadataSource adds the metadata service of the cluster file. A name is resolved
// by pkg/firewall, as its addresses may change.
func (f *Firewall) addMetadataSource(source string) {
	u, err := url.Parse(source)
	if err != nil || u.Host == "" {
		return
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	if err != nil {
		port = map[string]uint64{"http": 80, "https": 443}[u.Scheme]
	}
	a, err := netip.ParseAddr(u.Hostname())
	if err != nil {
		f.MetadataName, f.MetadataPort = u.Hostname(), uint16(port)
		return
	}
	*f = f.WithMetadataService(a, uint16(port))
}

// WithMetadataService returns f with another address of the metadata service.
func (f Firewall) WithMetadataService(a netip.Addr, port uint16) Firewall {
	if at := netip.AddrPortFrom(a.Unmap(), port); !slices.Contains(f.Metadata, at) {
		f.Metadata = append(slices.Clone(f.Metadata), at)
		slices.SortFunc(f.Metadata, netip.AddrPort.Compare)
	}
	return f
}

// merged returns the ranges sorted, without those that lie in another.
func merged(ranges []netip.Prefix) []netip.Prefix {
	var all, out []netip.Prefix
	for _, p := range ranges {
		all = append(all, p.Masked())
	}
	for _, p := range sortedPrefixes(all) { // the wider of two that begin alike comes first
		if n := len(out); n == 0 || !out[n-1].Contains(p.Addr()) {
			out = append(out, p)
		}
	}
	return out
}
