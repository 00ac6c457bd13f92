package cluster

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// apiPort is where kube-apiserver listens on every control plane.
const apiPort = 6443

// HostPort splits the endpoint's address. It fails when the address is absent or
// no host:port; in a cluster that Parse accepted, only when it is absent.
func (e Endpoint) HostPort() (host string, port uint16, ok bool) {
	host, p, err := net.SplitHostPort(e.Address)
	n, bad := strconv.ParseUint(p, 10, 16)
	if err != nil || bad != nil || n == 0 || host == "" {
		return "", 0, false
	}
	return host, uint16(n), true
}

// Addr is the endpoint's host when that is an IP address.
func (e Endpoint) Addr() (netip.Addr, bool) {
	host, _, _ := e.HostPort()
	a, err := netip.ParseAddr(host)
	return a, err == nil
}

func (v *validator) endpoint() {
	const at = "spec.kubernetes.endpoint"
	e := v.Spec.Kubernetes.Endpoint
	if e.Local {
		v.localEndpoint()
		return
	}
	if e.Address == "" {
		if e.External {
			v.missing(at+".address", "for example address: api.example.net:6443")
		} else if k := v.Spec.Servers.ControlPlanes; k > 1 && v.fine("spec.servers.controlPlanes") {
			hint := "set " + at + ": " + localEndpoint + ", or use an Elastic IP, which can be an unused address in the servers' subnet with `via: link`"
			if own := v.elasticEndpoint(""); own != "" {
				hint = "set " + at + ": " + own
			}
			v.missing(at, fmt.Sprintf("%s; %d control planes require an endpoint", hint, k))
		}
		return
	}
	host, port, ok := e.HostPort()
	if !ok {
		v.errorf(at, v.endpointHint(e.Address), "%q must have the form host:port", abbreviate(e.Address))
		return
	}
	a, isIP := e.Addr()
	if !isIP {
		for l := range strings.SplitSeq(host, ".") {
			if !label.MatchString(l) {
				v.errorf(at, v.endpointHint(e.Address), "%q is not a valid IP address or DNS name", abbreviate(host))
				return
			}
		}
	}
	if e.External {
		v.example(at, a)
		return
	}
	v.announced(at, host, a)
	if port != apiPort {
		v.errorf(at, use(net.JoinHostPort(host, "6443"), ""), "invalid port %d: the API servers listen on %d, and Elastic IPs do not translate ports", port, apiPort)
	}
}

// endpointHint is how to write an endpoint that is no host:port.
func (v *validator) endpointHint(address string) string {
	host, port := nearHost(address), strconv.Itoa(apiPort)
	written, _, _ := strings.Cut(schemePart.ReplaceAllString(bare(address), ""), "/")
	if i := strings.LastIndex(written, ":"); mayEndInPort(written) && nearAddress(written[:i]) != "" { // IPv6 without brackets
		a := written[:i]
		if _, given, ok := (Endpoint{Address: "host" + written[i:]}).HostPort(); ok && v.Spec.Kubernetes.Endpoint.External {
			port = strconv.Itoa(int(given))
		}
		host = nearAddress(a)
	}
	if _, p, ok := (Endpoint{Address: lookalikes.Replace(written)}).HostPort(); ok {
		port = strconv.Itoa(int(p))
	}
	elastic := v.elasticEndpoint(host)
	switch own := yamlWord(net.JoinHostPort(host, "6443")); {
	case elastic == own, host == "" && elastic != "":
		return "use " + elastic
	case host == "":
		return "for example " + localEndpoint + " or " + externalEndpoint("api.example.net:6443")
	}
	if a, err := netip.ParseAddr(host); err == nil && port == "6443" && !v.Spec.Kubernetes.Endpoint.External && v.linkFits()(sharedRange{first: a, last: a}) {
		return "use " + yamlWord(net.JoinHostPort(host, port))
	}
	return "use " + externalEndpoint(net.JoinHostPort(host, port)) + ", or use an Elastic IP"
}

// announced checks that something of ours leads to the endpoint.
func (v *validator) announced(at, host string, a netip.Addr) {
	if !v.fine("spec.network.elasticIPs") {
		return
	}
	for _, e := range v.Spec.Network.ElasticIPs {
		if !e.Address.IsSingleIP() { // has a problem of its own
			return
		}
		if e.Address.Addr() == a {
			if e.Via != ViaLink && v.Spec.Network.BGP.ControlPlane == SpeakerNone {
				onLink := v.linkInstead(slices.DeleteFunc(v.sharedRanges(ViaBGP), func(r sharedRange) bool { return r.isPool || r.first != a }))
				v.errorf(speakerKey, onLink+"use builtin, or "+v.withoutSpeaker(), "no speaker is configured to announce the endpoint %s", host)
			}
			return
		}
	}
	hint := "use " + externalEndpoint(v.Spec.Kubernetes.Endpoint.Address) + " for a load balancer or other externally managed address"
	const local = "use " + localEndpoint + " if the control planes share no address, or "
	add := func(via string) string {
		return fmt.Sprintf("add {address: %s, on: control-planes%s} to %s, or ", single(a), via, elasticIPsKey)
	}
	switch elastic := v.elasticEndpoint(host); {
	case elastic != "":
		hint = "use " + elastic + ", or " + hint
	case !isUnicast(a):
		hint = local + hint
	case v.linkFits()(sharedRange{first: a, last: a}):
		hint = add(", via: link") + local + hint
	case v.hasNeighbours() || v.Spec.Platform == PlatformPacket || v.Spec.Platform == PlatformVultr:
		hint = add("") + hint
	default:
		hint = local + add("") + hint
	}
	v.errorf(at, hint, "%s is not announced because it is not in network.elasticIPs", host)
}

func (v *validator) network() {
	const at = "spec.network.elasticIPs"
	one, isIP := v.Spec.Kubernetes.Endpoint.Addr()
	for i, e := range v.Spec.Network.ElasticIPs {
		p := index(at, i) + ".address"
		a := e.Address.Addr()
		if !e.Address.IsValid() {
			continue
		}
		if isIP && e.Address.Contains(one) {
			a = one // what is meant
		}
		if !e.Address.IsSingleIP() {
			v.errorf(p, fmt.Sprintf("use %s/%d for each address that the control planes announce", a, a.BitLen()), "%s is a range, expected a single address", e.Address)
			v.broken[p] = true // overlaps with the rest of the range would only be noise
		} else if !isUnicast(a) {
			v.errorf(p, v.withoutElasticIP(p, e.Address)+usableAddresses(e.Via, "an address"), "%s cannot be announced", a)
		}
		v.example(p, a)
	}
	if _, given := v.values["spec.network.bgp.controlPlane"]; given && v.Spec.Network.BGP.ControlPlane == SpeakerBuiltin && len(v.Spec.Network.ElasticIPsVia(ViaBGP)) == 0 && v.whole(at) {
		if len(v.Spec.Network.ElasticIPs) > 0 {
			v.errorf(speakerKey, "remove it", "the built-in speaker has no Elastic IPs to announce: addresses with `via: link` do not use BGP")
		} else {
			v.errorf(speakerKey, "use none, or list the addresses in "+elasticIPsKey, "the built-in speaker has no Elastic IPs to announce")
		}
	}
	v.linkSettings()
}

// span is a range of addresses somewhere in the file. Those that are exclusive
// share no address with any other.
type span struct {
	path, what string
	prefix     netip.Prefix
	exclusive  bool
	own        netip.Addr // of a server's subnet: the server's address in it
	elsewhere  bool       // servers call it, wherever it is: the routers may lead it to them
	onLink     bool       // it has `via: link`
	written    string     // the range FIRST-LAST that the prefix is a part of, if any
}

// String is the span as a person calls it.
func (a span) String() string {
	if a.written != "" {
		return a.what + " " + a.written
	}
	if a.prefix.IsSingleIP() {
		return a.what + " " + a.prefix.Addr().String()
	}
	return a.what + " " + a.prefix.String()
}

// What spans are, where code asks.
const (
	podRange     = "pod range"
	serviceRange = "service range"
	elasticIP    = "Elastic IP"
	poolRange    = "pool range"
	scannedRange = "discovery range"
)

// announced says that routers lead the range to servers, wherever they cut it from.
func (a span) announced() bool { return a.what == elasticIP || a.what == poolRange }

// overlaps says that two ranges get into each other's way. The routers may well
// cut an Elastic IP or a pool out of the subnet of a server; pods and Services may
// not live there, because servers reach it directly.
func (a span) overlaps(b span) bool {
	switch {
	case !a.exclusive && !b.exclusive:
		return false
	case a.what == b.what && !a.announced():
		return false // two ranges of one family in one list are reported as such
	case a.announced() && b.elsewhere, b.announced() && a.elsewhere:
		return false
	case a.announced() && b.what == scannedRange, b.announced() && a.what == scannedRange:
		return false // agents do not answer on announced addresses, so a scan passes over them
	case a.announced() && b.own.IsValid():
		return a.prefix.Contains(b.own)
	case b.announced() && a.own.IsValid():
		return b.prefix.Contains(a.own)
	}
	return a.prefix.Overlaps(b.prefix)
}

func (v *validator) spans() []span {
	var spans []span
	add := func(path, what string, p netip.Prefix, exclusive bool) bool {
		if !p.IsValid() || !v.fine(path) {
			return false
		}
		spans = append(spans, span{path: path, what: what, prefix: p, exclusive: exclusive})
		return true
	}
	for i, p := range v.Spec.Kubernetes.PodSubnets {
		add(index("spec.kubernetes.podSubnets", i), podRange, p.Masked(), true)
	}
	for i, p := range v.Spec.Kubernetes.ServiceSubnets {
		add(index("spec.kubernetes.serviceSubnets", i), serviceRange, p.Masked(), true)
	}
	if a, ok := v.Spec.Kubernetes.Endpoint.Addr(); ok && v.Spec.Kubernetes.Endpoint.External {
		add("spec.kubernetes.endpoint", "endpoint", single(a), false)
	}
	for i, e := range v.Spec.Network.ElasticIPs {
		if add(index("spec.network.elasticIPs", i)+".address", elasticIP, e.Address, true) {
			spans[len(spans)-1].onLink = e.Via == ViaLink
		}
	}
	for i, p := range v.Spec.Network.LoadBalancer.Pools {
		written := v.poolRanges(i)
		for j, a := range p.Addresses {
			if add(fmt.Sprintf("spec.network.loadBalancer.pools[%d].addresses[%d]", i, j), poolRange, a.Masked(), true) {
				spans[len(spans)-1].written, spans[len(spans)-1].onLink = written[j], p.Via == ViaLink
			}
		}
	}
	scanned := v.scannedRanges()
	for i, d := range v.Spec.Discovery {
		if p, err := netip.ParsePrefix(d.Subnet); err == nil && add(index("spec.discovery", i)+".subnet", scannedRange, p.Masked(), false) {
			spans[len(spans)-1].written = scanned[i]
		}
		for j, a := range d.Static {
			add(fmt.Sprintf("spec.discovery[%d].static[%d]", i, j), "discovery address", single(a), false)
		}
	}
	for i, s := range v.Spec.Static {
		at := index("spec.static", i)
		for j, a := range s.Addresses {
			if add(fmt.Sprintf("%s.addresses[%d].address", at, j), "server "+abbreviate(s.Hostname)+" subnet", a.Address.Masked(), false) {
				spans[len(spans)-1].own = a.Address.Addr()
			}
		}
		for j, n := range s.BGPNeighbors {
			for l, a := range n.PeerIPs {
				add(fmt.Sprintf("%s.bgpNeighbors[%d].peerIPs[%d]", at, j, l), "router", single(a), false)
			}
		}
	}
	return spans
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// takenPorts are ports that something on a Kubernetes server listens on, or may.
var takenPorts = []struct {
	from, to uint16
	by       string
}{
	{1, 1023, "system services"},
	{2379, 2381, "etcd"},
	{4240, 4244, "Cilium health checks and Hubble"},
	{calicoPort, calicoPort, "Calico"},
	{5473, 5473, "Calico Typha"},
	{apiPort, apiPort, "kube-apiserver"},
	{7472, 7473, "MetalLB metrics"},
	{7946, 7946, "MetalLB speakers"},
	{flannelPort, flannelPort, "flannel"},
	{9099, 9099, "Calico Felix"},
	{10248, 10259, "kubelet, kube-proxy, kube-scheduler and kube-controller-manager"},
	{30000, 32767, "NodePorts"},
}

func (v *validator) ports() {
	const at = "spec.ports."
	p := v.Spec.Ports
	seen := map[uint16]string{}
	for i, e := range []struct {
		key  string
		port uint16
	}{{"gossip", p.Gossip}, {"agents", p.Agents}, {"enrolment", p.Enrolment}, {"directory", p.Directory}, {"metrics", p.Metrics}, {"link", p.Link}} {
		if e.key == "link" && e.port == 0 {
			continue
		}
		hint := fmt.Sprintf("use %d, or another port above 1023 that is free on every server", v.Spec.sparePort(uint16(9760+i)))
		for _, t := range takenPorts {
			if (t.from == flannelPort || t.from == calicoPort) && t.from != v.Spec.Network.TunnelPort() {
				continue // the first release took it
			}
			if e.port >= t.from && e.port <= t.to {
				v.errorf(at+e.key, hint, "port %d is used by %s", e.port, t.by)
			}
		}
		if other := seen[e.port]; other != "" {
			v.errorf(at+e.key, hint, "port %d is already used by ports.%s", e.port, other)
		}
		seen[e.port] = e.key
	}
	if port := p.LinkPort(); port == v.Spec.Network.Flannel.Port && v.Spec.Network.UsesLink() {
		v.errorf("spec.network.flannel.port", "remove it, or use a free port", "port %d is already used by ports.link", port)
	}
	// The default is free for other uses in a cluster without addresses on the link.
	if other := seen[defaultLinkPort]; p.Link == 0 && other != "" && v.Spec.Network.UsesLink() {
		v.errorf(at+other, fmt.Sprintf("set %slink: %d", at, v.Spec.sparePort(defaultLinkPort)), "port %d is the default of ports.link", defaultLinkPort)
	}
}
