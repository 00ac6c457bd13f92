package cluster

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

const (
	poolsKey, linkInterfaceKey = "spec.network.loadBalancer.pools", "spec.network.link.interface"
	localEndpoint              = "{local: true}"
	maxInterfaceName           = 15 // IFNAMSIZ, without the final zero
)

// sharedRange is an Elastic IP, or a range of a pool as the user wrote it.
type sharedRange struct {
	path, entry string // of the addresses, and of the Elastic IP or pool
	first, last netip.Addr
	text        string
	isPool      bool
}

func (r sharedRange) contains(a netip.Addr) bool {
	return r.first.Compare(a) <= 0 && a.Compare(r.last) <= 0
}

// sharedRanges returns the Elastic IPs and pool ranges that are reached in the given way.
func (v *validator) sharedRanges(via string) (all []sharedRange) {
	for i, e := range v.Spec.Network.ElasticIPs {
		if a, entry := e.Address.Addr(), index(elasticIPsKey, i); e.Reached() == via && e.Address.IsValid() {
			all = append(all, sharedRange{entry + ".address", entry, a, a, a.String(), false})
		}
	}
	for i, pool := range v.Spec.Network.LoadBalancer.Pools {
		if pool.Reached() != via {
			continue
		}
		written, entry := v.poolRanges(i), index(poolsKey, i)
		for j, p := range pool.Addresses {
			if j > 0 && written[j] != "" && written[j] == written[j-1] {
				all[len(all)-1].last = highestAddress(p)
			} else if p.IsValid() {
				all = append(all, sharedRange{index(entry+".addresses", j), entry, p.Masked().Addr(), highestAddress(p), or(written[j], p.String()), true})
			}
		}
	}
	return all
}

// subnets is what the file says about the networks that servers are attached to.
type subnets struct {
	all     map[netip.Prefix]bool
	lengths []int // that occur in all
}

func newSubnets(all map[netip.Prefix]bool) subnets {
	lengths := map[int]bool{}
	for p := range all {
		lengths[p.Bits()] = true
	}
	return subnets{all, slices.Sorted(maps.Keys(lengths))}
}

// around returns the largest subnet that contains the whole range.
func (s subnets) around(r sharedRange) (netip.Prefix, bool) {
	for _, length := range s.lengths {
		if p := netip.PrefixFrom(r.first, length).Masked(); s.all[p] && p.Contains(r.last) {
			return p, true
		}
	}
	return netip.Prefix{}, false
}

// serverSubnets omits each /32 and /128, whose prefix length the agent reads from the interface.
func serverSubnets(known knownServers) subnets {
	all := map[netip.Prefix]bool{}
	for _, s := range known.list {
		for _, a := range s.Addresses {
			if a.Address.IsValid() && !a.Address.IsSingleIP() {
				all[a.Address.Masked()] = true
			}
		}
	}
	return newSubnets(all)
}

// linkSettings checks network.link.
func (v *validator) linkSettings() {
	name := v.Spec.Network.Link.Interface
	invalid := func(r rune) bool { return r == '/' || r == ':' || unicode.IsSpace(r) || !unicode.IsPrint(r) }
	switch {
	case name == "":
	case len(name) > maxInterfaceName || name == "." || name == ".." || strings.ContainsFunc(name, invalid):
		v.errorf(linkInterfaceKey, "remove it, or use the name that `ip link` shows, such as bond0.20", "%q is not a valid interface name: must have at most %d characters, and no slash, colon or space", abbreviate(name), maxInterfaceName)
	case strings.ContainsAny(name, "@*"):
		v.errorf(linkInterfaceKey, "remove it, or use one interface's name without @ and its parent, such as bond0.20", "%q is not the name of an interface", name)
	case name == "lo":
		v.errorf(linkInterfaceKey, "remove it; muster then uses the interface whose subnet contains the address", "other hosts cannot reach addresses on the loopback interface")
	case !v.Spec.Network.UsesLink() && v.whole("spec.network") && !v.stored:
		v.warnf(linkInterfaceKey, "remove it", "has no effect: no Elastic IP or pool has `via: link`")
	}
}

// linkAddresses checks the addresses with `via: link` against the servers' networks. Overlaps with
// servers, gateways and the endpoint are found by the same checks as for BGP.
func (v *validator) linkAddresses(known knownServers) {
	ranges := v.sharedRanges(ViaLink)
	if len(ranges) == 0 {
		return
	}
	v.strictARP(ranges)
	nets, named := serverSubnets(known), v.Spec.Network.Link.Interface != ""
	// For each family: some server has an address, and some server's prefix length is not in the file.
	has, open := map[int]bool{}, map[int]bool{}
	for _, s := range known.list {
		for _, a := range s.Addresses {
			f := familyOf(a.Address.Addr())
			has[f], open[f] = true, open[f] || a.Address.IsSingleIP() && !a.Public
		}
	}
	eligible, decided := v.eligibility(known)
	examples := map[int]string{4: nets.example(4), 6: nets.example(6)}
	const otherInterface = "; if the servers have another interface on that network, name it in network.link.interface"
	for _, r := range ranges {
		family := familyOf(r.first)
		switch subnet, inside := nets.around(r); {
		case !named && v.Spec.Platform == PlatformHetzner:
			v.failf(r.path, v.withoutRange(r), "%s cannot move between servers: Hetzner Cloud networks are routed, and `via: link` requires a layer 2 network", r.text)
		case !named && v.Spec.Platform == PlatformEC2 && v.Spec.MetadataSource.URL == "":
			v.warnf(r.path, v.withoutRange(r), "%s cannot move between EC2 instances: a VPC does not forward ARP or broadcasts, which `via: link` requires", r.text)
		case inside:
			v.reservedAddresses(r, subnet)
			if !r.isPool && !named && decided {
				v.holders(r, known, eligible)
			}
		case named || !known.allAddresses || open[family]:
		case !has[family]:
			v.failf(r.path, v.withoutRange(r)+", or add each server's IPv"+strconv.Itoa(family)+" address to spec.static"+otherInterface, "no server can hold %s: the servers have no IPv%d address", r.text, family)
		default:
			v.failf(r.path, v.withoutRange(r)+", or use unused addresses in "+examples[family]+otherInterface, "no server can hold %s: it is not within any server's subnet", r.text)
		}
	}
}

// example names a subnet of the family.
func (s subnets) example(family int) string {
	for _, p := range slices.SortedFunc(maps.Keys(s.all), netip.Prefix.Compare) {
		if familyOf(p.Addr()) == family {
			return p.String()
		}
	}
	return "the servers' subnet"
}

// reservedAddresses checks that a range has only addresses that a host of the subnet can have.
func (v *validator) reservedAddresses(r sharedRange, subnet netip.Prefix) {
	if subnet.Addr().BitLen()-subnet.Bits() < 2 { // RFC 3021, RFC 6164
		return
	}
	first, last := r.first, r.last
	var reserved netip.Addr
	var what string
	if last.Is4() && last == highestAddress(subnet) {
		reserved, what, last = last, "broadcast", last.Prev()
	}
	if first == subnet.Addr() { // in IPv6, the routers' anycast address
		reserved, what, first = first, "network", first.Next()
	}
	switch {
	case what == "":
	case first.Compare(last) > 0:
		v.failf(r.path, v.withoutRange(r)+", or use an unused address in that subnet", "%s is the %s address of %s, so no server can hold it", reserved, what, subnet)
	default:
		v.failf(r.path, "use "+yamlWord(first.String()+"-"+last.String()), "%s includes %s, the %s address of %s", r.text, reserved, what, subnet)
	}
}

// holders checks that an Elastic IP can move to each server that can become a control plane.
func (v *validator) holders(r sharedRange, known knownServers, eligible map[string]bool) {
	var outside []string
	for _, s := range known.list {
		mayHold := func(a StaticAddress) bool {
			return a.Address.Contains(r.first) || a.Address.IsSingleIP() && !a.Public && a.Address.Addr().Is4() == r.first.Is4()
		}
		if eligible[s.path] && len(s.Addresses) > 0 && !slices.ContainsFunc(s.Addresses, mayHold) {
			outside = append(outside, s.name())
		}
	}
	if len(outside) > 0 {
		v.warnf(r.path, "attach all control planes to one subnet, or "+v.withoutRange(r), "%s cannot move to %s outside its subnet, such as %s", r.text, count(len(outside), "possible control plane"), outside[0])
	}
}

// strictARP checks kube-proxy's IPVS mode, which assigns the address of each Service to an
// interface on every node. Linux answers neighbour solicitations only on that interface, but ARP on all.
func (v *validator) strictARP(ranges []sharedRange) {
	k := v.Spec.Kubernetes
	ipvs, _ := k.KubeProxy["ipvs"].(map[string]any)
	if k.KubeProxyMode() == "ipvs" && ipvs["strictARP"] != true && slices.ContainsFunc(ranges, func(r sharedRange) bool { return r.isPool && r.first.Is4() }) {
		v.failf(kubeProxyKey+"mode", "set "+kubeProxyKey+"ipvs.strictARP: true, or use "+KubeProxyNFTables, "with IPVS and without strictARP, every node answers ARP for the Service addresses with `via: link`")
	}
}

// unroutedAddresses finds BGP addresses that were probably meant for the link. Where the file shows
// that no server has a neighbour, someNeighbor has reported an error instead.
func (v *validator) unroutedAddresses(known knownServers) {
	if v.hasNeighbours() || v.Spec.Platform == PlatformPacket || v.Spec.Platform == PlatformVultr || v.formed {
		return
	}
	nets, fits := serverSubnets(known), v.linkFits()
	for _, r := range v.sharedRanges(ViaBGP) {
		if subnet, inside := nets.around(r); inside && fits(r) {
			v.warnf(r.path, v.toLink([]sharedRange{r}), "%s is in the servers' subnet %s, but is configured for BGP, and the file lists no BGP neighbours", r.text, subnet)
			return
		}
	}
}

func (v *validator) hasNeighbours() bool {
	return slices.ContainsFunc(v.Spec.Static, func(s StaticServer) bool { return len(s.BGPNeighbors) > 0 })
}
