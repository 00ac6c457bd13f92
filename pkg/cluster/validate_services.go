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
			v.errorf("spec.network.bgp.kubeVIP", "remove it, or set controlPlane: kube-vip", "requires controlPlane: kube-vip, but controlPlane is set to %s", bgp.ControlPlane)
		}
		return
	}
	if e := v.Spec.Kubernetes.Endpoint; e.External || e.Address == "" && v.fine("spec.kubernetes.endpoint") {
		v.errorf(at, "set kubernetes.endpoint to an Elastic IP, as IP:6443, or set controlPlane: none", "kube-vip requires the endpoint to be an Elastic IP")
	}
	if n := len(v.Spec.Network.ElasticIPs); n > 1 {
		v.errorf("spec.network.elasticIPs[1]", "keep only the endpoint's address, or set network.bgp.controlPlane: builtin, which announces all of them", "kube-vip can announce only one address, but %d are configured", n)
	}
	for i, s := range v.Spec.Static {
		for j, n := range s.BGPNeighbors {
			if strings.ContainsAny(n.MD5.Reveal(), ":,") {
				v.errorf(fmt.Sprintf("spec.static[%d].bgpNeighbors[%d].md5", i, j), "change the password on both the router and the server, or set network.bgp.controlPlane: builtin", "the password contains a colon or a comma, which kube-vip cannot parse")
			} else if n.MD5 != "" {
				v.warnf(fmt.Sprintf("spec.static[%d].bgpNeighbors[%d].md5", i, j), "the built-in speaker does not expose the password", "kube-vip exposes the password in its pod's environment to anyone who can read pods in kube-system")
			}
		}
	}
	m := imageTag.FindStringSubmatch(bgp.KubeVIP.Image)
	if m == nil {
		v.errorf(image, "for example ghcr.io/kube-vip/kube-vip:v1.2.3", "%q must be an image reference with a registry and a tag", abbreviate(bgp.KubeVIP.Image))
		return
	}
	r := kubeVIPTag.FindStringSubmatch(m[1])
	if r == nil {
		v.errorf(image, "use a tag such as v1.2.3, optionally followed by a digest", "%q is not a kube-vip release tag, so muster cannot determine which settings it supports", abbreviate(m[1]))
		return
	}
	major, _ := strconv.Atoi(r[1])
	minor, _ := strconv.Atoi(r[2])
	switch {
	case major < 1 || major == 1 && minor < 2:
		v.errorf(image, "use v1.2.0 or later", "kube-vip %s keeps announcing the endpoint after the API server has failed", m[1])
	case major > 1 || minor > 2:
		v.warnf(image, "muster generates configuration for v1.2", "kube-vip %s is newer than this release of muster supports", m[1])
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
	switch {
	case (bgp.Services == ServicesNone || bgp.Services == ServicesBuiltin) && bgp.Namespace != "":
		v.errorf(bgpAt+".namespace", "remove it, or set services: metallb, calico or cilium", "only applies to a speaker that you install yourself, but network.bgp.services is set to %s", bgp.Services)
	case bgp.Services == ServicesNone && len(pools) > 0:
		v.errorf(at, "set network.bgp.services: builtin, or remove the pools", "no speaker is configured to assign and announce these addresses")
	case bgp.Services != ServicesNone && len(pools) == 0:
		v.missing(at, "network.bgp.services: "+bgp.Services+" requires at least one pool, for example pools: [{name: public, addresses: [147.75.40.8/29]}]")
	}
	if n, k := v.Spec.Servers.Expect, v.Spec.Servers.ControlPlanes; n == k && n > 0 {
		why, remedy := "", "raise spec.servers.expect above controlPlanes"
		// Calico goes by the value true, kubeadm writes none; Cilium does not look.
		skips := map[string]string{ServicesBuiltin: "muster", ServicesMetalLB: "MetalLB"}[bgp.Services]
		switch {
		case bgp.Services == ServicesNone:
		case bgp.HoldsControlPlanes() && (bgp.Services != ServicesBuiltin || bgp.ControlPlane != SpeakerBuiltin):
			why = "and the " + bgp.ControlPlane + " speaker already uses the control planes' BGP sessions for the Elastic IPs"
		case skips != "" && v.Spec.Servers.Workloads != WorkloadsAll:
			why = "and " + skips + " skips control planes because kubeadm labels them node.kubernetes.io/exclude-from-external-load-balancers"
			remedy = "set spec.servers.workloads: all"
		}
		if why != "" {
			v.warnf(bgpAt+".services", remedy, "Services will not be announced until a worker joins: every server is a control plane, %s", why)
		}
	}
	names := map[string]int{}
	for i, p := range pools {
		v.name(index(at, i)+".name", p.Name)
		if j, twice := names[p.Name]; twice && p.Name != "" {
			v.errorf(index(at, i)+".name", "pool names must be unique", "%q is already used by pools[%d]", abbreviate(p.Name), j)
		}
		names[p.Name] = i
		for j, a := range p.Addresses {
			v.pool(fmt.Sprintf("%s[%d].addresses[%d]", at, i, j), a)
		}
	}
	v.ownServices()
}

// ownServices checks what only muster reads when it serves Services itself.
func (v *validator) ownServices() {
	const limitAt, at = "spec.network.bgp.maxPrefixes", "spec.network.loadBalancer.pools"
	bgp, lb := v.Spec.Network.BGP, v.Spec.Network.LoadBalancer
	only := func(path string, given bool) {
		if given && bgp.Services != ServicesBuiltin {
			v.errorf(path, "remove it, or set network.bgp.services: builtin", "requires services: builtin, but network.bgp.services is set to %s", bgp.Services)
		}
	}
	_, limited := v.values[limitAt]
	only(limitAt, limited)
	only("spec.network.loadBalancer.class", lb.Class != "")
	retired, families := 0, v.Spec.Kubernetes.Families()
	for i, p := range lb.Pools {
		only(index(at, i)+".retired", p.Retired)
		if p.Retired {
			retired++
		}
		for j, a := range p.Addresses {
			if f := familyOf(a.Addr()); a.IsValid() && bgp.Services == ServicesBuiltin && !slices.Contains(families, f) && v.fine("spec.kubernetes.serviceSubnets") {
				v.warnf(fmt.Sprintf("%s[%d].addresses[%d]", at, i, j), fmt.Sprintf("remove it; in a new cluster, add an IPv%d range to serviceSubnets and podSubnets", f), "%s will not be used: Services in this cluster are IPv%d-only", a, 10-f)
			}
		}
	}
	if bgp.Services != ServicesBuiltin {
		return
	}
	if n := len(lb.Pools); n > 0 && retired == n {
		v.warnf(at, "add a pool that is not retired", "new Services cannot be assigned an address: every pool is retired")
	}
	if limited && v.fine(limitAt) {
		v.prefixLimit(limitAt, bgp.MaxPrefixes)
	}
}

// prefixLimit checks that the Elastic IPs leave something of what routers accept.
func (v *validator) prefixLimit(at string, limit int) {
	if limit < 1 {
		v.errorf(at, "set the number of prefixes that your routers accept per server, or remove it", "invalid value %d: must be at least 1", limit)
		return
	}
	elastic := map[int]int{}
	for _, e := range v.Spec.Network.ElasticIPs {
		if e.Address.IsValid() {
			elastic[familyOf(e.Address.Addr())]++
		}
	}
	if most := max(elastic[4], elastic[6]); most >= limit {
		v.errorf(at, fmt.Sprintf("raise it above %d if your routers accept more, or remove an Elastic IP", most), "no prefixes are left for Services: routers accept %d per server, and the Elastic IPs use %d", limit, most)
	}
}

// linkLocal are addresses that no router forwards (RFC 3927, RFC 4291); Calico
// refuses them, too.
var linkLocal = []netip.Prefix{netip.MustParsePrefix("169.254.0.0/16"), netip.MustParsePrefix("fe80::/10")}

// pool checks one range of a pool.
func (v *validator) pool(path string, p netip.Prefix) {
	if !p.IsValid() {
		return
	}
	v.example(path, p.Addr())
	// 2^20 addresses are the limit of Service ranges, too: a wider IPv4 range is a
	// slip of the hand, and would be drawn to this cluster whole.
	const most = 20
	switch {
	case p != p.Masked():
		v.errorf(path, "use "+p.Masked().String(), "%s has host bits set", p)
	case !isUnicast(p.Addr()) || linkLocal[0].Overlaps(p) || linkLocal[1].Overlaps(p):
		v.errorf(path, "use a range that the routers route to the servers", "%s cannot be announced", p)
	case p.Addr().BitLen()-p.Bits() > most && p.Addr().Is4():
		v.errorf(path, fmt.Sprintf("use a /%d or smaller", p.Addr().BitLen()-most), "%s is too large for a pool", p)
	}
}
