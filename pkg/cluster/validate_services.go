package cluster

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// imageTag finds repository, tag and digest in the name of an image.
var imageTag = regexp.MustCompile(`^[a-z0-9.-]+(?::[0-9]+)?(?:/[a-z0-9._-]+)+:([A-Za-z0-9_][A-Za-z0-9_.-]{0,127})(?:@sha256:[0-9a-f]{64})?$`)

// kubeVIPTag is a release of kube-vip.
var kubeVIPTag = regexp.MustCompile(`^v([0-9]{1,4})\.([0-9]{1,4})\.[0-9]{1,4}$`)

// kubeVIP checks what kube-vip can do of what the file asks for.
func (v *validator) kubeVIP() {
	const at, image = "spec.network.bgp.controlPlane", "spec.network.bgp.kubeVIP.image"
	bgp := v.Spec.Network.BGP
	if bgp.ControlPlane != SpeakerKubeVIP {
		if bgp.KubeVIP.Image != "" {
			hint := "remove it"
			if v.announcesEndpoint() && len(v.Spec.Network.ElasticIPsVia(ViaBGP)) == 1 {
				hint += ", or set " + at + ": kube-vip"
			}
			v.errorf("spec.network.bgp.kubeVIP", hint, "requires controlPlane: kube-vip, but controlPlane is set to %s", bgp.ControlPlane)
		}
		return
	}
	if v.endpointOnLink() {
		v.errorf(at, v.removeGiven(at, "spec.network.bgp.kubeVIP"), "kube-vip announces the endpoint over BGP, but the endpoint has `via: link`")
		return
	}
	if e := v.Spec.Kubernetes.Endpoint; e.External || e.Local || e.Address == "" && v.fine("spec.kubernetes.endpoint") {
		hint := "use none"
		if elastic := v.elasticEndpoint(""); elastic != "" {
			hint = "set " + endpointKey + ": " + elastic + ", or " + hint
		}
		v.errorf(at, hint, "kube-vip requires the endpoint to be an Elastic IP")
	}
	if n := len(v.Spec.Network.ElasticIPsVia(ViaBGP)); n > 1 {
		v.errorf("spec.network.elasticIPs[1]", "set "+at+": builtin, which announces all of them, or keep only the endpoint's address", "kube-vip can announce only one address, but %d are configured", n)
	}
	for i, s := range v.Spec.Static {
		for j, n := range s.BGPNeighbors {
			if strings.ContainsAny(n.MD5.Reveal(), ":,") {
				v.errorf(fmt.Sprintf("spec.static[%d].bgpNeighbors[%d].md5", i, j), "set "+at+": builtin, or change the password on both the router and the server", "the password contains a colon or a comma, which kube-vip cannot parse")
			} else if n.MD5 != "" {
				v.warnf(fmt.Sprintf("spec.static[%d].bgpNeighbors[%d].md5", i, j), "set "+at+": builtin, which does not expose the password", "kube-vip exposes the password in its pod's environment to anyone who can read pods in kube-system")
			}
		}
	}
	repository := nearRepository(bgp.KubeVIP.Image)
	if !imageTag.MatchString(repository + ":v1") {
		repository = "ghcr.io/kube-vip/kube-vip"
	}
	hint := "use " + repository + ":v1.2.3"
	m := imageTag.FindStringSubmatch(bgp.KubeVIP.Image)
	if m == nil {
		v.errorf(image, hint, "%q must be an image reference with a registry and a tag", abbreviate(bgp.KubeVIP.Image))
		return
	}
	r := kubeVIPTag.FindStringSubmatch(m[1])
	if r == nil {
		v.errorf(image, hint+"; a digest may follow the tag", "%q is not a kube-vip release tag, so muster cannot determine which settings it supports", abbreviate(m[1]))
		return
	}
	major, _ := strconv.Atoi(r[1])
	minor, _ := strconv.Atoi(r[2])
	switch {
	case major < 1 || major == 1 && minor < 2:
		v.errorf(image, hint+"; v1.2.0 is the oldest supported release", "kube-vip %s keeps announcing the endpoint after the API server has failed", m[1])
	case major > 1 || minor > 2:
		v.warnf(image, hint+"; muster generates configuration for v1.2", "kube-vip %s is newer than this release of muster supports", m[1])
	}
}

// services checks who announces Services, and which addresses.
func (v *validator) services() {
	const bgpAt, at = "spec.network.bgp", "spec.network.loadBalancer.pools"
	bgp, pools := v.Spec.Network.BGP, v.Spec.Network.LoadBalancer.Pools
	if !v.fine(bgpAt+".services", at) {
		return
	}
	v.name(bgpAt+".namespace", bgp.Namespace)
	routed := len(v.Spec.Network.LoadBalancer.PoolsVia(ViaBGP))
	switch {
	case (bgp.Services == ServicesNone || bgp.Services == ServicesBuiltin) && bgp.Namespace != "":
		v.errorf(bgpAt+".namespace", "remove it, or set "+bgpAt+".services to metallb, calico or cilium", "only applies to a speaker that you install yourself, but network.bgp.services is set to %s", bgp.Services)
	case !v.viaKnown():
	case bgp.Services == ServicesNone && routed > 0:
		hint := "set " + bgpAt + ".services: builtin, or remove it"
		if onLink := v.linkInstead(slices.DeleteFunc(v.sharedRanges(ViaBGP), func(r sharedRange) bool { return !r.isPool })); onLink != "" {
			hint = onLink + hint
		} else if !v.hasNeighbours() && v.Spec.Platform != PlatformPacket {
			hint += "; without BGP, use `via: link` with addresses in the servers' subnet, or `via: nodes`"
		}
		v.errorf(at, hint, "no speaker is configured to assign and announce these addresses")
	case bgp.Services != ServicesNone && routed == 0 && len(pools) > 0:
		v.errorf(bgpAt+".services", v.withoutServices(), "no pool uses BGP; muster assigns the addresses of pools with `via: link` or `via: nodes` without a speaker")
	case bgp.Services != ServicesNone && len(pools) == 0:
		v.missing(at, "set "+at+": [{name: public, addresses: [147.75.40.8/29]}] with your own range, or "+v.withoutServices())
	}
	if n, k := v.Spec.Servers.Expect, v.Spec.Servers.ControlPlanes; n == k && n > 0 {
		why, remedy := "", "raise spec.servers.expect above controlPlanes"
		// Calico goes by the value true, kubeadm writes none; Cilium does not look.
		skips := map[string]string{ServicesBuiltin: "muster", ServicesMetalLB: "MetalLB"}[bgp.Services]
		switch {
		case bgp.Services == ServicesNone || routed == 0 && len(pools) > 0:
		case bgp.HoldsControlPlanes() && (bgp.Services != ServicesBuiltin || bgp.ControlPlane != SpeakerBuiltin):
			why = "and the " + bgp.ControlPlane + " speaker already uses the control planes' BGP sessions for the Elastic IPs"
		case skips != "" && v.Spec.Servers.Workloads != WorkloadsAll:
			why = "and " + skips + " skips control planes because kubeadm labels them node.kubernetes.io/exclude-from-external-load-balancers"
			remedy = "set spec.servers.workloads: all"
		}
		if why != "" {
			v.warnf(bgpAt+".services", remedy, "Services will not be announced until a worker joins: every server is a control plane, %s", why)
		} else if len(v.Spec.Network.LoadBalancer.PoolsVia(ViaLink)) > 0 && v.Spec.Servers.Workloads != WorkloadsAll {
			v.warnf(at, "set spec.servers.workloads: all", "Services will be unreachable until a worker joins: every server is a control plane, and kubeadm excludes control planes from load balancers")
		}
	}
	names := map[string]int{}
	for i, p := range pools {
		v.name(index(at, i)+".name", p.Name)
		if j, twice := names[p.Name]; twice && p.Name != "" {
			v.errorf(index(at, i)+".name", renamed(p.Name, i), "%q is already used by pools[%d]", abbreviate(p.Name), j)
		}
		names[p.Name] = i
		if len(p.Addresses) == 0 && p.Via != ViaNodes {
			v.missing(index(at, i)+".addresses", "for example addresses: [147.75.40.8/29]; only a pool with `via: nodes` needs none")
		}
		written := v.poolRanges(i)
		for j, a := range p.Addresses {
			v.pool(fmt.Sprintf("%s[%d].addresses[%d]", at, i, j), a, written[j], p.Via)
		}
	}
	if bgp.Services == ServicesCalico && !v.stored {
		v.calicoPoolNames(at, names)
	}
	v.ownServices()
}

// calicoPoolNames checks that the IPPools have distinct names. A pool with several ranges becomes
// the IPPools NAME-1, NAME-2 and so on (see pkg/speakers).
func (v *validator) calicoPoolNames(at string, names map[string]int) {
	pools := v.Spec.Network.LoadBalancer.Pools
	for i, p := range pools {
		cut := strings.LastIndex(p.Name, "-")
		n, err := strconv.Atoi(p.Name[cut+1:])
		if cut < 0 || p.Reached() != ViaBGP || err != nil || len(p.Addresses) != 1 || strconv.Itoa(n) != p.Name[cut+1:] {
			continue
		}
		if j, ok := names[p.Name[:cut]]; ok && pools[j].Reached() == ViaBGP && len(pools[j].Addresses) > 1 && n >= 1 && n <= len(pools[j].Addresses) {
			v.failf(index(at, i)+".name", "use "+p.Name[:min(len(p.Name), 58)]+"-pool", "%q is also the name of the Calico IPPool for range %d of pools[%d], so one would replace the other", abbreviate(p.Name), n, j)
		}
	}
}

// ownServices checks what only muster reads when it serves Services itself.
func (v *validator) ownServices() {
	const limitAt, at = "spec.network.bgp.maxPrefixes", "spec.network.loadBalancer.pools"
	bgp, lb := v.Spec.Network.BGP, v.Spec.Network.LoadBalancer
	only := func(path string, given bool) {
		if given && bgp.Services != ServicesBuiltin {
			v.errorf(path, "remove it, or set spec.network.bgp.services: builtin", "requires services: builtin, but network.bgp.services is set to %s", bgp.Services)
		}
	}
	_, limited := v.values[limitAt]
	only(limitAt, limited)
	only("spec.network.loadBalancer.class", lb.Class != "" && !v.Spec.Network.AssignsAddresses())
	retired, families := 0, v.Spec.Kubernetes.Families()
	for i, p := range lb.Pools {
		assigned := bgp.Services == ServicesBuiltin || p.Reached() != ViaBGP
		only(index(at, i)+".retired", p.Retired && !assigned)
		if p.Retired && assigned {
			retired++
		}
		written := v.poolRanges(i)
		for j, a := range p.Addresses {
			if f := familyOf(a.Addr()); a.IsValid() && assigned && !slices.Contains(families, f) && v.fine("spec.kubernetes.serviceSubnets") {
				v.warnf(fmt.Sprintf("%s[%d].addresses[%d]", at, i, j), fmt.Sprintf("remove it; in a new cluster, add an IPv%d range to serviceSubnets and podSubnets", f), "%s will not be used: Services in this cluster are IPv%d-only", or(written[j], a.String()), 10-f)
			}
		}
	}
	if n := len(v.Spec.Network.Assigned().Pools); n > 0 && retired == n {
		v.warnf(at, "add a pool that is not retired", "new Services cannot be assigned an address: every pool is retired")
	}
	if limited && bgp.Services == ServicesBuiltin && v.fine(limitAt) {
		v.prefixLimit(limitAt, bgp.MaxPrefixes)
	}
}

// prefixLimit checks that the Elastic IPs leave something of what routers accept.
func (v *validator) prefixLimit(at string, limit int) {
	if limit < 1 {
		v.errorf(at, "remove it, or use the number of prefixes that your routers accept per server", "invalid value %d: must be at least 1", limit)
		return
	}
	elastic := map[int]int{}
	for _, e := range v.Spec.Network.ElasticIPs {
		if e.Address.IsValid() && e.Reached() == ViaBGP {
			elastic[familyOf(e.Address.Addr())]++
		}
	}
	if most := max(elastic[4], elastic[6]); most >= limit {
		v.errorf(at, fmt.Sprintf("use %d or more if your routers accept that many, or remove an Elastic IP", most+1), "no prefixes are left for Services: routers accept %d per server, and the Elastic IPs use %d", limit, most)
	}
}

// linkLocal are addresses that no router forwards (RFC 3927, RFC 4291); Calico
// refuses them, too.
var linkLocal = []netip.Prefix{netip.MustParsePrefix("169.254.0.0/16"), netip.MustParsePrefix("fe80::/10")}

// pool checks one range of a pool.
func (v *validator) pool(path string, p netip.Prefix, written, via string) {
	if !p.IsValid() {
		return
	}
	v.example(path, p.Addr())
	// 2^20 addresses are the limit of Service ranges, too: a wider IPv4 range is a
	// slip of the hand, and would be drawn to this cluster whole.
	const most = 20
	switch {
	case p != p.Masked() && via == ViaLink: // the length is probably the subnet's, which the servers use
		v.errorf(path, use(single(p.Addr()).String(), "")+", or a range of unused addresses in the form FIRST-LAST", "%s has host bits set", p)
		v.broken[path] = true
	case p != p.Masked():
		v.errorf(path, "use "+p.Masked().String(), "%s has host bits set", p)
	case !isUnicast(p.Addr()) || linkLocal[0].Overlaps(p) || linkLocal[1].Overlaps(p):
		v.errorf(path, v.withoutPoolRange(path)+usableAddresses(via, "a range"), "%s cannot be announced", or(written, p.String()))
	case p.Addr().BitLen()-p.Bits() > most && p.Addr().Is4():
		v.errorf(path, resized(p, p.Addr().BitLen()-most)+" or a smaller range", "%s is too large for a pool", or(written, p.String()))
	}
}
