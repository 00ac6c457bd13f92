package services

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Annotations by which a Service asks for an address.
const (
	AnnotationAddress = "muster.dev/address" // one, or one of each family
	AnnotationPool    = "muster.dev/pool"    // the name of a pool
	AnnotationShare   = "muster.dev/share"   // Services with the same value share an address
)

const (
	kubeVIPAddresses = "kube-vip.io/loadbalancerIPs"
	kubeVIPHost      = "kube-vip.io/vipHost"
)

// meaning is what an annotation does. The values are the first column of the table in docs/network.md.
type meaning string

const (
	oneAddress       meaning = "address"
	severalAddresses meaning = "addresses"
	onePool          meaning = "pool"
	ipv4Pools        meaning = "IPv4 pools"
	ipv6Pools        meaning = "IPv6 pools"
	clusterKey       meaning = "sharing key"
	namespaceKey     meaning = "sharing key in a namespace"
	otherNamespaces  meaning = "sharing with other namespaces"
	differentPods    meaning = "sharing with different pods"
	unsupported      meaning = "not supported"
	noEffect         meaning = "no effect"
)

type annotation struct {
	key     string
	meaning meaning
	json    bool   // the value is a JSON list of strings
	aliasOf string // the annotation that takes precedence over this one
	instead string // what muster does instead of an unsupported annotation
}

// annotations lists the Service annotations of muster, MetalLB, kube-vip, Cilium's LB IPAM and Calico's IPAM.
var annotations = []annotation{
	{key: AnnotationAddress, meaning: oneAddress},
	{key: AnnotationPool, meaning: onePool},
	{key: AnnotationShare, meaning: clusterKey},

	{key: "metallb.io/loadBalancerIPs", meaning: oneAddress},
	{key: "metallb.io/address-pool", meaning: onePool},
	{key: "metallb.io/allow-shared-ip", meaning: clusterKey},
	{key: "metallb.io/ip-allocated-from-pool", meaning: noEffect},
	{key: "metallb.universe.tf/loadBalancerIPs", meaning: oneAddress},
	{key: "metallb.universe.tf/address-pool", meaning: onePool},
	{key: "metallb.universe.tf/allow-shared-ip", meaning: clusterKey},
	{key: "metallb.universe.tf/ip-allocated-from-pool", meaning: noEffect},

	{key: kubeVIPAddresses, meaning: severalAddresses},
	{key: "kube-vip.io/ignore", meaning: unsupported, instead: "muster manages this Service's address; to prevent that, re-create the Service with another spec.loadBalancerClass"},
	{key: "kube-vip.io/egress", meaning: unsupported, instead: "the Service's address is used only for incoming connections"},
	{key: "kube-vip.io/loadbalancerHostname", meaning: unsupported, instead: "muster assigns addresses from its pools, and registers no host name"},
	{key: "kube-vip.io/ddns", meaning: unsupported, instead: "muster assigns addresses from its pools, and registers no host name"},
	{key: "kube-vip.io/forwardUPNP", meaning: unsupported, instead: "muster announces the address over BGP, and forwards no ports on the gateway"},
	{key: "kube-vip.io/serviceVLAN", meaning: unsupported, instead: "muster announces the address over BGP, and does not add it to a VLAN interface"},
	{key: kubeVIPHost, meaning: noEffect},
	{key: "kube-vip.io/hwaddr", meaning: noEffect},
	{key: "kube-vip.io/requestedIP", meaning: noEffect},
	{key: "kube-vip.io/active-endpoint", meaning: noEffect},
	{key: "kube-vip.io/active-endpoint-ipv6", meaning: noEffect},
	{key: "kube-vip.io/serviceInterface", meaning: noEffect},
	{key: "kube-vip.io/egress-internal", meaning: noEffect},
	{key: "kube-vip.io/egress-ipv6", meaning: noEffect},
	{key: "kube-vip.io/egress-destination-ports", meaning: noEffect},
	{key: "kube-vip.io/egress-source-ports", meaning: noEffect},
	{key: "kube-vip.io/egress-allowed-networks", meaning: noEffect},
	{key: "kube-vip.io/egress-denied-networks", meaning: noEffect},
	{key: "kube-vip.io/egress-nftables-table", meaning: noEffect},
	{key: "kube-vip.io/flush-conntrack", meaning: noEffect},
	{key: "kube-vip.io/ignore-service-security", meaning: noEffect},
	{key: "kube-vip.io/upnp-lease-duration", meaning: noEffect},
	{key: "kube-vip.io/rp_filter", meaning: noEffect},
	{key: "kube-vip.io/leaseName", meaning: noEffect},
	{key: "kube-vip.io/forcePerServiceElection", meaning: noEffect},
	{key: "kube-vip.io/allow-reconcile-without-endpoints", meaning: noEffect},
	{key: "kube-vip.io/macvlanName", meaning: noEffect},
	{key: "kube-vip.io/dhcp-broadcast", meaning: noEffect},

	{key: "lbipam.cilium.io/ips", meaning: severalAddresses},
	{key: "lbipam.cilium.io/sharing-key", meaning: namespaceKey},
	{key: "lbipam.cilium.io/sharing-cross-namespace", meaning: otherNamespaces},
	{key: "lbipam.cilium.io/sharing-permit-different-pods", meaning: differentPods},
	{key: "io.cilium/lb-ipam-ips", meaning: severalAddresses, aliasOf: "lbipam.cilium.io/ips"},
	{key: "io.cilium/lb-ipam-sharing-key", meaning: namespaceKey, aliasOf: "lbipam.cilium.io/sharing-key"},
	{key: "io.cilium/lb-ipam-sharing-cross-namespace", meaning: otherNamespaces, aliasOf: "lbipam.cilium.io/sharing-cross-namespace"},
	{key: "io.cilium/lb-ipam-sharing-permit-different-pods", meaning: differentPods, aliasOf: "lbipam.cilium.io/sharing-permit-different-pods"},

	{key: "projectcalico.org/loadBalancerIPs", meaning: oneAddress, json: true},
	{key: "projectcalico.org/ipv4pools", meaning: ipv4Pools, json: true},
	{key: "projectcalico.org/ipv6pools", meaning: ipv6Pools, json: true},
}

// reserved are the prefixes under which an unknown annotation is reported. The other prefixes of Cilium and
// Calico also cover features that have nothing to do with addresses.
var reserved = []string{"muster.dev/", "metallb.io/", "metallb.universe.tf/", "kube-vip.io/", "lbipam.cilium.io/", "io.cilium/lb-ipam"}

var projects = []string{"muster", "metallb", "kube-vip", "cilium", "calico"}

// setting is an annotation on a Service.
type setting struct {
	annotation
	value string // trimmed, and not empty
}

// settingsOf returns a Service's annotations in the order of the table, and a warning for each one that is ignored.
func settingsOf(s *Service) (settings []setting, warnings []string) {
	if len(s.Annotations) == 0 {
		return nil, nil
	}
	for _, a := range annotations {
		value := strings.TrimSpace(s.Annotations[a.key])
		preferred, overridden := s.Annotations[a.aliasOf]
		switch {
		case value == "":
		case overridden:
			if !slices.Equal(words(preferred), words(value)) {
				warnings = append(warnings, fmt.Sprintf("%s is ignored because %s takes precedence; remove one of them", a.key, a.aliasOf))
			}
		case a.meaning == unsupported:
			if on, err := strconv.ParseBool(strings.ToLower(value)); on || err != nil {
				warnings = append(warnings, fmt.Sprintf("%s is not supported: %s", a.key, a.instead))
			}
		default:
			settings = append(settings, setting{a, value})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.Annotations)) {
		if known(key) || !suspect(key) {
			continue
		}
		remedy := fmt.Sprintf("remove it, or use %s, %s or %s", AnnotationAddress, AnnotationPool, AnnotationShare)
		if meant := misspelt(key); meant != "" {
			remedy = "use " + meant
		}
		warnings = append(warnings, fmt.Sprintf("unknown annotation %.120q: muster assigns addresses as if it were not set; %s", key, remedy))
	}
	return settings, warnings
}

func known(key string) bool {
	return slices.ContainsFunc(annotations, func(a annotation) bool { return a.key == key })
}

// suspect reports whether an unknown annotation seems to be meant for a load balancer.
func suspect(key string) bool {
	key = strings.ToLower(key)
	return slices.ContainsFunc(reserved, func(prefix string) bool { return strings.HasPrefix(key, prefix) }) || misspelt(key) != ""
}

// misspelt returns the annotation that was probably meant, or "". It finds one typing error anywhere in the key,
// and a project's annotation under another prefix that names the project, such as muster.io/pool.
func misspelt(key string) (meant string) {
	key = strings.ToLower(key)
	prefix, name, _ := strings.Cut(key, "/")
	best := 0
	for _, a := range annotations {
		itsPrefix, itsName, _ := strings.Cut(a.key, "/")
		sameProject := func(p string) bool { return strings.Contains(itsPrefix, p) && strings.Contains(prefix, p) }
		score := 0
		switch {
		case a.meaning == noEffect || a.meaning == unsupported:
		case similar(key, a.key):
			score = 2
		case similar(name, itsName) && slices.ContainsFunc(projects, sameProject):
			score = 1
		}
		if score > 0 && strings.EqualFold(name, itsName) { // ipv4pools and ipv6pools are similar to each other
			score += 2
		}
		if score > best {
			meant, best = a.key, score
		}
	}
	return meant
}

// similar reports whether a and b differ, apart from case, by at most one added, missing or replaced character,
// or by two swapped ones.
func similar(a, b string) bool {
	if len(a) < len(b) {
		a, b = b, a
	}
	if len(a)-len(b) > 1 {
		return false
	}
	for len(b) > 0 && strings.EqualFold(a[:1], b[:1]) {
		a, b = a[1:], b[1:]
	}
	switch {
	case len(a) <= 1:
		return true
	case len(a) > len(b):
		return strings.EqualFold(a[1:], b)
	}
	return strings.EqualFold(a[1:], b[1:]) || strings.EqualFold(a[1:2]+a[:1]+a[2:], b)
}
