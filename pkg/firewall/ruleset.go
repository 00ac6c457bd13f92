package firewall

import (
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// Table is the one table of nftables that is muster's.
const Table = "muster"

// Names of the chains.
const (
	inputChain    = "input"
	nodePortChain = "nodeports"
	guardChain    = "guard"
	forwardChain  = "forward"
	outputChain   = "output"
)

// nodePortPriority is ahead of the translation of destinations, priority dstnat
// (-100), where kube-proxy turns a NodePort into a pod's port; conntrack (-200) has
// seen the packet by then.
const nodePortPriority = -110

// table is the content of muster's table, either as planned or as read from the kernel.
type table struct {
	flags   uint32
	chains  []chain
	members memberSets
	others  int // the number of objects that another program added, and that were not read
}

type chain struct {
	name  string
	hook  *hook // nil for a chain that is only jumped to
	rules []rule
}

type hook struct {
	number   uint32
	priority int32
	drops    bool // the policy is drop
}

type rule struct {
	exprs   []expr.Any
	comment string
}

// add appends one rule for each combination of the terms' alternatives.
func (c *chain) add(comment string, terms ...term) {
	combinations := [][]expr.Any{nil}
	for _, alternatives := range terms {
		var longer [][]expr.Any
		for _, start := range combinations {
			for _, exprs := range alternatives {
				longer = append(longer, slices.Concat(start, exprs))
			}
		}
		combinations = longer
	}
	for _, exprs := range combinations {
		c.rules = append(c.rules, rule{exprs, comment})
	}
}

// tableFor returns the table that implements f, or nil if f needs none.
//
// A packet that the table accepts still passes the tables of others; only a drop is
// final. The table matches the guarded ports alone, so that ICMP, neighbour
// discovery, DHCP, other people's tunnels and BGP pass untouched.
func tableFor(f plan.Firewall) *table {
	if !f.Wanted() {
		return nil
	}
	t := table{members: memberSetsFor(f)}
	if f.On {
		t.chains = append(portChains(f), guard(f))
	}
	// Forwarded packets come from pods. Only the server's own packets have a user.
	t.chains = append(t.chains, refuseMetadata(f, forwardChain, unix.NF_INET_FORWARD, always, "no pod reads metadata"))
	if f.OnlyRoot {
		t.chains = append(t.chains, refuseMetadata(f, outputChain, unix.NF_INET_LOCAL_OUT, notRoot, "network.firewall.metadata"))
	}
	return &t
}

// portChains send packets for protected ports to the guard chain.
func portChains(f plan.Firewall) []chain {
	input := chain{name: inputChain, hook: &hook{number: unix.NF_INET_LOCAL_IN}}
	input.add("", tcp, toPorts(f.Guarded...), jumpToGuard)
	input.add("", udp, toPorts(f.UDP...), jumpToGuard)
	input.add("", ipv4.packets(), udp, toPorts(f.Tunnels...), jumpToGuard)
	nodePorts := chain{name: nodePortChain, hook: &hook{number: unix.NF_INET_PRE_ROUTING, priority: nodePortPriority}}
	nodePorts.add("", protocols(unix.IPPROTO_TCP, unix.IPPROTO_UDP, unix.IPPROTO_SCTP), toPorts(f.NodePorts), toThisServer, jumpToGuard)
	for _, ip := range families {
		nodePorts.add("pod and Service addresses", ip.packets(), ip.destination.within(f.Internal), jumpToGuard)
	}
	return []chain{input, nodePorts}
}

// guard accepts the allowed clients of protected ports, and drops all others.
func guard(f plan.Firewall) chain {
	c := chain{name: guardChain}
	c.add("this server itself", fromLoopback, accept)
	local := always
	if f.MembersOnly {
		c.admitMembers()
		local = toThisServer // the chain also sees packets for pods and Services
	} else {
		c.add("", established, accept)
	}
	for _, ip := range families {
		c.add("the servers' own networks", ip.packets(), ip.from(f.Trusted), accept)
	}
	c.add("new servers", toPorts(f.Open...), local, accept)
	for _, ip := range families {
		endpoint := always
		if !f.AnyAddress {
			endpoint = ip.to(f.APIServer...)
		}
		c.add("clients of the endpoint", ip.packets(), endpoint, ip.from(f.APIServerFrom), tcp, toPort(plan.APIServerPort), local, accept)
	}
	for _, ip := range families {
		c.add("beats on the link", ip.packets(), ip.to(f.BeatsTo...), udp, toPort(f.BeatPort), accept)
	}
	for _, o := range f.Allow {
		for _, ip := range families {
			c.add("network.firewall.allow", ip.packets(), ip.from(o.From), toPorts(cluster.PortRange{First: o.Port, Last: o.Last()}), local, accept)
		}
	}
	c.add("a new connection from elsewhere", count, drop)
	return c
}

// refuseMetadata resets the clients' connections to the metadata service.
func refuseMetadata(f plan.Firewall, name string, at uint32, clients term, comment string) chain {
	c := chain{name: name, hook: &hook{number: at}}
	for _, m := range f.Metadata {
		for _, ip := range families {
			c.add(comment, clients, ip.packets(), ip.to(m.Addr()), tcp, toPort(m.Port()), count, reset)
		}
	}
	return c
}

// family is an IP version.
type family struct {
	number              byte
	source, destination field
	members             string // the name of the set of members' addresses
}

var (
	ipv4     = family{unix.NFPROTO_IPV4, ipSource, ipDestination, "members4"}
	ipv6     = family{unix.NFPROTO_IPV6, ip6Source, ip6Destination, "members6"}
	families = []family{ipv4, ipv6}
)

func (ip family) packets() term { return nfproto.in(single([]byte{ip.number})) }

// from matches the prefixes of this family. It must follow packets.
func (ip family) from(prefixes []netip.Prefix) term { return ip.source.within(prefixes) }

// within matches an address field against the prefixes of its family.
func (f field) within(prefixes []netip.Prefix) term {
	var list []interval
	for _, p := range prefixes {
		if a := p.Addr().AsSlice(); len(a) == int(f.key.Bytes) {
			list = append(list, prefixInterval(a, p.Bits()))
		}
	}
	return f.in(list...)
}

// to matches the addresses of this family. It must follow packets.
func (ip family) to(addrs ...netip.Addr) term {
	var list []interval
	for _, addr := range addrs {
		if a := addr.AsSlice(); len(a) == int(ip.destination.key.Bytes) {
			list = append(list, single(a))
		}
	}
	return ip.destination.in(list...)
}
