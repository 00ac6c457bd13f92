package cluster

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/name"
)

// static checks what the file says of servers. A server's own file may describe it
// alone (userdata.Server), and says nothing of the others.
func (v *validator) static(server bool) {
	const at, own = "spec.static", "use the server's own "
	servers := v.Spec.Static
	if v.Spec.Platform == PlatformStatic {
		v.describesAll(at, servers, server)
	}
	ids, names, chosen, addresses := map[string]int{}, map[string]int{}, map[string]int{}, map[string]int{}
	for i, s := range servers {
		p := index(at, i)
		v.match(p+".match", s)
		v.described(p, s)
		v.nodeName(p+".hostname", s.Hostname)
		v.once(p+".id", use(nearWord(s.ID)+"-"+strconv.Itoa(i+1), own+"ID"), ids, s.ID, i)
		if key, who := s.chosenBy(); !server { // agents refuse to choose
			v.once(p+".match"+key, own+strings.Replace(strings.TrimPrefix(key, "."), "mac", "MAC address", 1), chosen, who, i)
		}
		v.once(p+".hostname", hostnameHint(s, i), names, nodeName(s.Hostname), i)
		private := false
		for j, a := range s.Addresses {
			q := fmt.Sprintf("%s.addresses[%d]", p, j)
			if a.Address.IsValid() {
				v.once(q+".address", own+"address", addresses, a.Address.Addr().String(), i)
			}
			v.staticAddress(q, a)
			private = private || !a.Public
		}
		if len(s.Addresses) > 0 && !private && !v.Spec.Network.PublicNodes() && v.fine(p+".addresses") {
			v.errorf(p+".addresses", "remove "+p+".addresses[0].public, or add the private address; servers without a private network need network.nodeAddress: public", "all addresses are public, but muster only listens on private addresses")
		}
		for j, n := range s.BGPNeighbors {
			v.neighbor(fmt.Sprintf("%s.bgpNeighbors[%d]", p, j), n)
		}
		v.oneSession(p+".bgpNeighbors", s.BGPNeighbors)
	}
	if !server {
		v.someNeighbor(servers)
	}
}

func isNodeName(text string) bool { return name.CheckNode(text) == nil }

// hostnameHint proposes another hostname for entry i, whose hostname is taken.
func hostnameHint(s StaticServer, i int) string {
	if name := nearDomain(s.Match.Hostname); isNodeName(name) && name != nodeName(s.Hostname) {
		return use(name, "")
	}
	return renamed(shortName(s.Hostname), i)
}

// nodeName checks a hostname by the rule for names of nodes, as agents do.
func (v *validator) nodeName(path, hostname string) {
	if node := nodeName(hostname); node != "" {
		if err := name.CheckNode(node); err != nil {
			v.errorf(path, use(keepIf(isNodeName, nearDomain(hostname)), "for example cp1 or cp1.example.net"), "%q %v", abbreviate(hostname), err)
		}
	}
}

// describesAll checks that platform static describes every server.
func (v *validator) describesAll(at string, servers []StaticServer, server bool) {
	n := v.Spec.describedServers()
	if expect := v.Spec.Servers.Expect; n == 0 {
		v.missing(at, "add {match: {hostname: cp1}, id: cp1, hostname: cp1, addresses: [{address: 10.99.14.9/31, gateway: 10.99.14.8}]} to spec.static with your server's values; the static platform requires an entry for every server")
	} else if n < expect && v.fine("spec.servers.expect") && !server && !v.formed {
		v.errorf(at, fmt.Sprintf("set spec.servers.expect: %d, or add an entry for every server that receives this user-data", min(n, 1000)), "describes %s, but %s expected", count(n, "server"), are(expect, "server"))
	} else if !server {
		v.enough(servers)
	}
}

// described checks that an entry says what it must: all of a server on platform
// static, and nothing of one server where it is for all.
func (v *validator) described(path string, s StaticServer) {
	name := keepIf(isNodeName, nearDomain(cmp.Or(s.Hostname, s.Match.Hostname, s.ID)))
	address := or(nearPrefix(path, s.Match.Address), "10.99.14.9/31, gateway: 10.99.14.8")
	for _, field := range []struct {
		key, example string
		given        bool
	}{
		{"id", yamlWord(or(name, "rack1-u7")), s.ID != ""}, {"hostname", yamlWord(or(name, "cp1")), s.Hostname != ""},
		{"addresses", "[{address: " + address + "}]", len(s.Addresses) > 0},
	} {
		switch at := path + "." + field.key; {
		case s.Match.All && field.given:
			v.errorf(at, "remove it; it belongs in a separate entry for that server", "cannot be set in an entry that matches all servers")
		case v.Spec.Platform == PlatformStatic && !s.Match.All && !field.given:
			v.missing(at, "for example "+field.key+": "+field.example)
		}
	}
}

// tellsNoBGP are platforms whose metadata have no place for BGP neighbours.
var tellsNoBGP = []string{PlatformEC2, PlatformHetzner, PlatformLatitude}

// oneSession checks that a server has one session with a router: the router takes
// no second one from the same address.
func (v *validator) oneSession(path string, neighbors []StaticNeighbor) {
	seen := map[netip.Addr]string{}
	for i, n := range neighbors {
		for j, a := range n.PeerIPs {
			p := fmt.Sprintf("%s[%d].peerIPs[%d]", path, i, j)
			if first := seen[a]; first != "" {
				hint := "remove it"
				if len(n.PeerIPs) == 1 {
					hint = "remove " + index(path, i)
				}
				v.errorf(p, hint+"; a router accepts one session per server", "%s is already a neighbour in %s", a, first)
				continue
			}
			seen[a] = p
		}
	}
}

// someNeighbor checks that there are routers to announce to.
func (v *validator) someNeighbor(servers []StaticServer) {
	if !v.viaKnown() {
		return
	}
	families := map[int]bool{}
	for _, s := range servers {
		for _, n := range s.BGPNeighbors {
			for _, a := range n.PeerIPs {
				families[familyOf(a)] = true
			}
		}
	}
	bgp := v.Spec.Network.BGP
	if platform := v.Spec.Platform; platform != PlatformStatic {
		if require := v.Spec.MetadataSource.RequireBGP; len(families) == 0 && slices.Contains(tellsNoBGP, platform) && require != nil && *require {
			v.missing("spec.static", v.neighbourHint()+"; the "+platform+" platform does not report BGP neighbours")
		}
		return // the platform may tell more
	}
	switch {
	case len(servers) == 0 || len(families) > 0:
	case v.Spec.Network.UsesLink() && len(v.sharedRanges(ViaBGP)) == 0: // the unused speaker is reported
	case bgp.HoldsControlPlanes():
		v.errorf("spec.static", v.neighbourHint(), "cannot announce the Elastic IPs: no server has a BGP neighbour")
	case bgp.Services != ServicesNone:
		v.errorf("spec.static", v.neighbourHint(), "cannot announce the pools: no server has a BGP neighbour")
	}
	reach := func(path, remove string, a netip.Prefix) {
		if f := familyOf(a.Addr()); len(servers) > 0 && len(families) > 0 && a.IsValid() && !families[f] {
			v.errorf(path, fmt.Sprintf("add an entry with IPv%d peerIPs to bgpNeighbors on the servers that announce it, or %s", f, remove), "cannot announce %s: no server has an IPv%d neighbour", a, f)
		}
	}
	for i, e := range v.Spec.Network.ElasticIPs {
		if v.Spec.Network.BGP.HoldsControlPlanes() && e.Reached() == ViaBGP {
			at := index(elasticIPsKey, i) + ".address"
			reach(at, v.withoutElasticIP(at, e.Address), e.Address)
		}
	}
	for i, p := range v.Spec.Network.LoadBalancer.Pools {
		for j, a := range p.Addresses {
			if v.Spec.Network.BGP.Services != ServicesNone && p.Reached() == ViaBGP {
				at := fmt.Sprintf("spec.network.loadBalancer.pools[%d].addresses[%d]", i, j)
				reach(at, v.withoutPoolRange(at), a)
			}
		}
	}
}

// chosenBy is the criterion that picks an entry's server, as agents compare it. A hostname
// that the entry gives its server, too, is compared with those of others already.
func (s StaticServer) chosenBy() (key, value string) {
	mac, _ := net.ParseMAC(s.Match.MAC)
	switch address, err := netip.ParseAddr(s.Match.Address); {
	case len(mac) > 0:
		return ".mac", mac.String()
	case err == nil:
		return ".address", address.String()
	case s.Hostname == "":
		return ".hostname", nodeName(s.Match.Hostname)
	}
	return "", ""
}

// match checks that exactly one criterion is given, and that it can match.
func (v *validator) match(path string, s StaticServer) {
	m := s.Match
	given := keysSet(map[string]bool{"hostname": m.Hostname != "", "mac": m.MAC != "", "address": m.Address != "", "all": m.All})
	if len(given) != 1 && v.whole(path) {
		hint := "set " + path + ": {all: true}, or match by hostname, mac or address"
		if len(given) > 1 {
			hint = keepOne(path, given)
		} else if s.Hostname != "" || s.ID != "" || len(s.Addresses) > 0 {
			hint = "set " + path + ": {hostname: " + yamlWord(or(nearDomain(or(s.Hostname, s.ID)), "cp1")) + "}, or match by mac or address"
		}
		v.errorf(path, hint, "has %d match criteria, expected exactly one", len(given))
	}
	if _, err := net.ParseMAC(m.MAC); err != nil && m.MAC != "" {
		v.errorf(path+".mac", use(nearMAC(m.MAC), "for example 52:54:00:12:34:56"), "%q is not a valid MAC address", abbreviate(m.MAC))
	}
	if _, err := netip.ParseAddr(m.Address); err != nil && m.Address != "" {
		v.errorf(path+".address", use(nearAddress(m.Address), "for example 10.99.14.9"), "%q is not a valid IP address", abbreviate(m.Address))
	}
}

func (v *validator) staticAddress(path string, a StaticAddress) {
	if !a.Address.IsValid() {
		return
	}
	v.example(path+".address", a.Address.Addr())
	switch g := a.Gateway; {
	case !isUnicast(a.Address.Addr()):
		v.errorf(path+".address", "use the server's own address with the prefix length of its subnet", "%s is not a valid server address", a.Address)
	case !g.IsValid():
	case g == a.Address.Addr():
		v.errorf(path+".gateway", "remove it, or use the router's own address", "%s is the server's own address", g)
	case a.isOnLink():
	case !a.Address.Masked().Contains(g) && !g.IsLinkLocalUnicast():
		hint := "remove it"
		if !a.Address.IsSingleIP() {
			hint = "use the router's address in that subnet, such as " + neighbourOf(a.Address).String() + "; also check the prefix length"
		}
		v.errorf(path+".gateway", hint, "%s is not in %s, so the server cannot reach it", g, a.Address.Masked())
	}
}

// neighbourOf is another address of the subnet of an address: where it has two, the one.
func neighbourOf(p netip.Prefix) netip.Addr {
	first := p.Masked().Addr()
	if p.Addr().BitLen()-p.Bits() > 1 {
		first = first.Next() // the first one names the subnet
	}
	if first == p.Addr() {
		return first.Next()
	}
	return first
}

func (v *validator) neighbor(path string, n StaticNeighbor) {
	for _, as := range []struct {
		key   string
		value uint32
	}{{"customerAS", n.CustomerAS}, {"peerAS", n.PeerAS}} {
		if _, given := v.values[path+"."+as.key]; given && as.value == 0 {
			v.errorf(path+"."+as.key, "for example 65000", "AS 0 is reserved (RFC 7607)")
		}
	}
	if !v.whole(path + ".peerIPs") {
		return
	}
	for i, a := range n.PeerIPs {
		p := index(path+".peerIPs", i)
		if !isUnicast(a) {
			v.errorf(p, "use the router's own address", "%s is not a valid router address", a)
		}
		if n.CustomerIP.IsValid() && n.CustomerIP.Is4() != a.Is4() && v.fine(path+".customerIP") {
			v.errorf(p, "remove "+path+".customerIP; each address family needs its own bgpNeighbors entry", "%s and customerIP %s are in different address families", a, n.CustomerIP)
		} else if a.Is4() != n.PeerIPs[0].Is4() {
			v.errorf(p, "remove it; each address family needs its own bgpNeighbors entry", "%s and %s are in different address families", a, n.PeerIPs[0])
		}
	}
}

// once reports a value that two servers have.
func (v *validator) once(path, hint string, seen map[string]int, value string, i int) {
	if j, twice := seen[value]; twice && value != "" && j != i {
		v.errorf(path, hint, "%q is already used by static[%d]", abbreviate(value), j)
		return
	}
	seen[value] = i
}
