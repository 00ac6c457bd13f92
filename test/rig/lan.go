package rig

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"github.com/mustermetal/muster/test/rig/machine"
)

// Network selects the fabric between the servers of a rig.
type Network string

const (
	// Routed gives each server its own /31 to routers that speak BGP.
	Routed Network = ""
	// LAN connects all servers to one bridge, in one subnet with a gateway. Nothing speaks BGP.
	LAN Network = "lan"
)

// ParseNetwork parses the NETWORK variable of the Makefile.
func ParseNetwork(name string) (Network, error) {
	switch name {
	case "", "bgp":
		return Routed, nil
	case string(LAN):
		return LAN, nil
	}
	return Routed, fmt.Errorf("unknown network %q; use NETWORK=bgp for a rack with BGP routers (the default), or NETWORK=lan for servers on one switch", name)
}

// Addresses on the LAN. The gateway is host 1, and server i is host 10+i.
var (
	LANSubnet    = netip.MustParsePrefix("10.66.0.0/24")
	LANEndpoint  = netip.MustParseAddr("10.66.0.200")
	LANPool      = netip.MustParsePrefix("10.66.0.208/29")
	LANEndpoint6 = netip.MustParseAddr("fd66::200")
	LANPool6     = netip.MustParsePrefix("fd66::208/125")
)

// LANPoolRange is LANPool in the form that userdata init --pool takes.
const LANPoolRange = "10.66.0.208-10.66.0.215"

const (
	bridge     = "lan"
	clientLink = "client0"
	lanServers = 180 // the hosts above them are shared addresses
)

// lanHost returns host n of a subnet, with the subnet's prefix length.
func lanHost(subnet netip.Prefix, n int) netip.Prefix {
	b := subnet.Addr().AsSlice()
	b[len(b)-1] = byte(n)
	a, _ := netip.AddrFromSlice(b) // it has 4 or 16 bytes
	return netip.PrefixFrom(a, subnet.Bits())
}

// lines returns the address families of the server at an index of this fabric.
func (n Network) lines(stack Stack, index int) []Line {
	lines := stack.lines(index)
	if n == Routed {
		return lines
	}
	for i := range lines {
		l := &lines[i]
		l.servers, l.ElasticIP = LANSubnet, netip.PrefixFrom(LANEndpoint, 32)
		if l.Addr.Is6() {
			l.servers, l.ElasticIP = ServerRange6, netip.PrefixFrom(LANEndpoint6, 128)
		}
		l.Addr, l.Gateway = lanHost(l.servers, 10+index).Addr(), lanHost(l.servers, 1).Addr()
		l.Routers, l.shared = nil, true
	}
	return lines
}

// Pools returns the IPv4 and IPv6 pools for Services of type LoadBalancer.
func (n Network) Pools() []netip.Prefix {
	if n == LAN {
		return []netip.Prefix{LANPool, LANPool6}
	}
	return []netip.Prefix{ServicePool, ServicePool6}
}

// Network returns the rig's fabric.
func (r *Rig) Network() Network { return r.state.Network }

// Client is a host of a LAN rig that is not a server. It has an address in each family.
type Client struct {
	Addr, Addr6 netip.Addr
	netns       string
}

// Namespace returns the path of the client's network namespace.
func (c Client) Namespace() string { return machine.NetnsPath(c.netns) }

// Exec runs a program of this machine in the client's network namespace, and returns its output.
func (c Client) Exec(ctx context.Context, argv ...string) (string, error) {
	return machine.Output(ctx, machine.InNetns(c.netns, argv...)...)
}

// Claim adds an address to the client's interface, as a misconfigured host would.
func (c Client) Claim(ctx context.Context, a netip.Addr) error {
	_, err := machine.Output(ctx, addAddress(c.netns, clientLink, netip.PrefixFrom(a, a.BitLen()))...)
	return err
}

// Release undoes Claim.
func (c Client) Release(ctx context.Context, a netip.Addr) error {
	_, err := c.Exec(ctx, "ip", "addr", "del", netip.PrefixFrom(a, a.BitLen()).String(), "dev", clientLink)
	return err
}

// OnLink returns the client on the bridge.
func (r *Rig) OnLink() Client { return r.client("on.link", LANSubnet, ServerRange6, 2) }

// Stranger returns a second host on the bridge, for tests of address conflicts. Its MAC address
// is StrangerMAC.
func (r *Rig) Stranger() Client { return r.client("other.host", LANSubnet, ServerRange6, 3) }

// StrangerMAC is higher than the MAC address of every server.
const StrangerMAC = "52:54:00:00:00:03"

// BehindRouter returns the client in another subnet, which reaches the LAN through its gateway.
func (r *Rig) BehindRouter() Client { return r.client("off.link", remoteSubnet, remoteSubnet6, 2) }

var (
	remoteSubnet  = netip.MustParsePrefix("203.0.113.0/24")
	remoteSubnet6 = netip.MustParsePrefix("2001:db8:113::/64")
)

// client names have a dot, so that they cannot collide with the name of a server.
func (r *Rig) client(name string, subnet, subnet6 netip.Prefix, host int) Client {
	return Client{Addr: lanHost(subnet, host).Addr(), Addr6: lanHost(subnet6, host).Addr(), netns: r.state.Name + "-" + name}
}

func addAddress(netns, dev string, p netip.Prefix) []string {
	argv := []string{"ip", "-n", netns, "addr", "add", p.String(), "dev", dev}
	if p.Addr().Is6() {
		argv = append(argv, "nodad")
	}
	return argv
}

// lanCommands add the bridge and the clients to the router's namespace.
func (r *Rig) lanCommands() [][]string {
	tor := r.torName()
	ip := func(netns string, args ...string) []string { return append([]string{"ip", "-n", netns}, args...) }
	// Neighbour discovery for forwarded packets waits for the link-local address otherwise.
	noDAD := func(netns string) []string {
		return machine.InNetns(netns, "sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0")
	}
	commands := [][]string{
		noDAD(tor),
		// Without its own MAC address, a bridge uses the lowest one among its ports, which come and go.
		ip(tor, "link", "add", bridge, "address", "52:54:00:00:00:01", "up", "type", "bridge"),
		addAddress(tor, bridge, lanHost(LANSubnet, 1)),
		addAddress(tor, bridge, lanHost(ServerRange6, 1)),
	}
	connect := func(c Client, port, mac string, subnet, subnet6 netip.Prefix) {
		commands = append(commands,
			[]string{"ip", "netns", "add", c.netns},
			noDAD(c.netns),
			ip(tor, "link", "add", port, "up", "type", "veth", "peer", "name", clientLink, "address", mac, "netns", c.netns),
			ip(c.netns, "link", "set", "lo", "up"),
			ip(c.netns, "link", "set", clientLink, "up"),
			addAddress(c.netns, clientLink, netip.PrefixFrom(c.Addr, subnet.Bits())),
			addAddress(c.netns, clientLink, netip.PrefixFrom(c.Addr6, subnet6.Bits())),
			ip(c.netns, "-4", "route", "add", "default", "via", lanHost(subnet, 1).Addr().String()),
			ip(c.netns, "-6", "route", "add", "default", "via", lanHost(subnet6, 1).Addr().String()))
	}
	connect(r.OnLink(), "client", "52:54:00:00:00:02", LANSubnet, ServerRange6)
	connect(r.Stranger(), "stranger", StrangerMAC, LANSubnet, ServerRange6)
	connect(r.BehindRouter(), "uplink", "52:54:00:00:01:02", remoteSubnet, remoteSubnet6)
	return append(commands,
		ip(tor, "link", "set", "client", "master", bridge),
		ip(tor, "link", "set", "stranger", "master", bridge),
		addAddress(tor, "uplink", lanHost(remoteSubnet, 1)),
		addAddress(tor, "uplink", lanHost(remoteSubnet6, 1)))
}

func (r *Rig) removeClients(ctx context.Context) error {
	var errs []error
	for _, c := range []Client{r.OnLink(), r.Stranger(), r.BehindRouter()} {
		if _, err := os.Stat(c.Namespace()); err == nil {
			_, err := machine.Output(ctx, "ip", "netns", "del", c.netns)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
