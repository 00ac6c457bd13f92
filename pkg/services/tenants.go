package services

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// sharing is a Service's consent to sharing an address.
type sharing struct {
	key           string // muster's or MetalLB's, valid in every namespace
	ciliumKey     string // valid in the Service's namespace and in namespaces
	namespaces    string // ",a,b,", where * stands for all
	differentPods bool
	kubeVIP       bool // kube-vip has no key: Services share an address by requesting it
}

func (w *wish) readSharing(settings []setting) (err error) {
	var by, namespacesBy string
	w.key, by, err = agreed(settings, clusterKey, strings.TrimSpace)
	for _, source := range settings {
		switch {
		case source.meaning == namespaceKey:
			w.ciliumKey = source.value
		case source.meaning == otherNamespaces:
			w.namespaces, namespacesBy = ","+strings.Join(words(strings.ToLower(source.value)), ",")+",", source.key
		case source.meaning == differentPods:
			w.differentPods, _ = strconv.ParseBool(strings.ToLower(source.value))
		case source.key == kubeVIPAddresses || source.key == kubeVIPHost:
			w.kubeVIP = true
		}
	}
	if w.key != "" && w.namespaces != "" && !w.admits("*") {
		w.warnings = append(w.warnings, fmt.Sprintf("%s does not restrict %s: Services in any namespace can share the address with that key; remove one of them", namespacesBy, by))
	}
	return err
}

// keys returns the distinct sharing keys.
func (s sharing) keys() []string {
	return slices.DeleteFunc(slices.Compact([]string{s.key, s.ciliumKey}), func(key string) bool { return key == "" })
}

// admits reports whether Cilium's sharing key is valid in another namespace.
func (s sharing) admits(namespace string) bool {
	return strings.Contains(s.namespaces, ",*,") || strings.Contains(s.namespaces, ","+namespace+",")
}

// profile is everything, except its ports, that decides with which Services a Service can share one address.
type profile struct {
	sharing
	namespace string
	local     bool
	selector  string // empty unless local
	requested bool   // the Service requests the address
	assigned  bool   // the address is in its status
}

func profileOf(s *Service, w *wish, a netip.Addr) profile {
	p := profile{sharing: w.sharing, namespace: s.Namespace, local: s.Local, assigned: slices.Contains(s.Addresses, a)}
	_, p.requested = w.slotOf(a)
	if s.Local {
		for _, label := range slices.Sorted(maps.Keys(s.Selector)) {
			p.selector += label + "=" + s.Selector[label] + ","
		}
	}
	return p
}

// accepts reports whether p shares its address with a Service that has a key and is in a namespace.
func (p *profile) accepts(key, namespace string) bool {
	return key == p.key || key == p.ciliumKey && (namespace == p.namespace || p.admits(namespace))
}

// refusal returns why two Services have not both consented to sharing, as the end of a sentence about other, or "".
func (p *profile) refusal(other *profile) string {
	sameKey := false
	for _, key := range [...]string{p.key, p.ciliumKey} {
		if key != "" && (key == other.key || key == other.ciliumKey) {
			if sameKey = true; p.accepts(key, other.namespace) && other.accepts(key, p.namespace) {
				return ""
			}
		}
	}
	keyless := func(p *profile) bool { return p.key == "" && p.ciliumKey == "" }
	byKubeVIP := func(p *profile) bool { return p.kubeVIP && (p.requested || p.assigned) }
	switch {
	case sameKey:
		return "which is in another namespace; each Service with Cilium's sharing key must list the other's namespace in lbipam.cilium.io/sharing-cross-namespace"
	case !byKubeVIP(p) || !byKubeVIP(other) || !keyless(p) && !keyless(other):
		return "and only Services with the same value for " + AnnotationShare + " can share an address"
	case p.namespace != other.namespace && (!p.assigned || !other.assigned):
		// kube-vip's cloud provider writes the annotation on every Service, so it is no consent to another
		// namespace. An address that kube-vip has already given to both stays shared.
		return "which is in another namespace; set " + AnnotationShare + " to the same value on both Services"
	}
	return ""
}

// apart returns why two Services cannot share an address, ports aside, as the end of a sentence about other, or "".
// A server that receives traffic for one of them must be able to serve the other.
func (p *profile) apart(other *profile) string {
	switch why := p.refusal(other); {
	case why != "":
		return why
	case p.local != other.local:
		return "which has a different externalTrafficPolicy"
	case p.selector != other.selector && (!p.differentPods || !other.differentPods):
		return "which has a different selector; with externalTrafficPolicy: Local, an address is routed only to the servers that run the Service's pods"
	}
	return ""
}

// tenants summarises Services that use one address, so that a newcomer is not compared with each of them.
type tenants struct {
	distinct []tenant // the first Service with each profile
	profiles map[profile]bool
	ports    map[Port]*Service
}

type tenant struct {
	profile
	service *Service
}

// addTenant records a Service among the tenants of an address.
func (l *look) addTenant(to map[netip.Addr]*tenants, s *Service, a netip.Addr) {
	if to[a] == nil {
		to[a] = &tenants{profiles: map[profile]bool{}, ports: map[Port]*Service{}}
	}
	t := to[a]
	if p := profileOf(s, l.wishes[s], a); !t.profiles[p] {
		t.profiles[p], t.distinct = true, append(t.distinct, tenant{p, s})
	}
	for _, port := range s.Ports {
		t.ports[port] = s
	}
	l.users[a] = append(l.users[a], s)
}

// obstacle returns a tenant with which s cannot share a, and the reason, or nil. t may be nil.
func (t *tenants) obstacle(s *Service, w *wish, a netip.Addr) (other *Service, why string) {
	if t == nil {
		return nil, ""
	}
	p := profileOf(s, w, a)
	for i := range t.distinct {
		if why := p.apart(&t.distinct[i].profile); why != "" {
			return t.distinct[i].service, why
		}
	}
	for _, port := range s.Ports {
		if other := t.ports[port]; other != nil {
			return other, fmt.Sprintf("which also uses port %d/%s", port.Number, port.Protocol)
		}
	}
	return nil, ""
}

// shareable lists the addresses of one family whose Services have one sharing key.
type shareable struct {
	addresses []netip.Addr
	listed    map[netip.Addr]bool
	inUse     map[Port]int // the number of leading addresses on which a port is known to be in use
}

// offerToShare lets Services with one of w's keys find a.
func (l *look) offerToShare(w *wish, a netip.Addr) {
	for _, key := range w.keys() {
		at := offer{key, familyOf(a)}
		if l.shareable[at] == nil {
			l.shareable[at] = &shareable{listed: map[netip.Addr]bool{}, inUse: map[Port]int{}}
		}
		if list := l.shareable[at]; !list.listed[a] {
			list.listed[a], list.addresses = true, append(list.addresses, a)
		}
	}
}

// shared finds an address that s can share with Services that have its key.
func (l *look) shared(s *Service, w *wish, family int) (netip.Addr, bool) {
	for _, key := range w.keys() {
		list := l.shareable[offer{key, family}]
		if list == nil {
			continue
		}
		skip := 0
		for _, port := range s.Ports {
			n := list.inUse[port]
			for n < len(list.addresses) && l.tenants[list.addresses[n]].ports[port] != nil {
				n++
			}
			list.inUse[port], skip = n, max(skip, n)
		}
		for _, a := range list.addresses[skip:] {
			if other, _ := l.tenants[a].obstacle(s, w, a); other == nil && l.strangers[a] == nil && l.offers(w, a) {
				return a, true
			}
		}
	}
	return netip.Addr{}, false
}
