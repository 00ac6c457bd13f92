package services

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// Annotations by which a Service asks for an address.
const (
	AnnotationAddress = "muster.dev/address" // one, or one of each family
	AnnotationPool    = "muster.dev/pool"    // the name of a pool
	AnnotationShare   = "muster.dev/share"   // Services with the same value share an address
)

// What other load balancers call the same: Services keep their annotations when they come
// from there.
var (
	addressKeys = []string{AnnotationAddress, "metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs", "kube-vip.io/loadbalancerIPs", "lbipam.cilium.io/ips"}
	poolKeys    = []string{AnnotationPool, "metallb.io/address-pool", "metallb.universe.tf/address-pool"}
	shareKeys   = []string{AnnotationShare, "metallb.io/allow-shared-ip", "metallb.universe.tf/allow-shared-ip"}
)

// asking are all of them; others are not read.
var asking = slices.Concat(addressKeys, poolKeys, shareKeys)

// wish is what a Service asks for.
type wish struct {
	addresses   map[int]netip.Addr // by family
	pool, share string
}

// wishOf reads it. Its error says what a person has to change.
func wishOf(s *Service) (w wish, err error) {
	given := map[string]string{"spec.loadBalancerIP": s.Wanted}
	maps.Copy(given, s.Annotations)
	addresses, by, err := oneOf(given, append([]string{"spec.loadBalancerIP"}, addressKeys...), inOrder)
	if err != nil {
		return w, err
	}
	if w.pool, _, err = oneOf(given, poolKeys, strings.TrimSpace); err != nil {
		return w, err
	}
	if w.share, err = shareOf(s); err != nil {
		return w, err
	}
	w.addresses = map[int]netip.Addr{}
	for text := range strings.SplitSeq(addresses, ",") {
		if addresses == "" {
			break
		}
		a, err := parseAddress(text)
		if err != nil {
			return w, fmt.Errorf("%s has invalid value %.80q: expected an IP address, or one per family separated by a comma", by, text)
		}
		f := familyOf(a)
		if _, twice := w.addresses[f]; twice {
			return w, fmt.Errorf("%s requests more than one IPv%d address; a Service can have only one per family", by, f)
		}
		if !slices.Contains(s.families(), f) {
			return w, fmt.Errorf("%s requests %s, but the Service's spec.ipFamilies does not include IPv%d", by, a, f)
		}
		w.addresses[f] = a
	}
	return w, nil
}

// shareOf is what Services have in common that share an address. It is read by itself: a
// mistake in what one asks for beside must not part them.
func shareOf(s *Service) (string, error) {
	share, _, err := oneOf(s.Annotations, shareKeys, strings.TrimSpace)
	return share, err
}

// oneOf is what several keys say, when all that say something say the same.
func oneOf(given map[string]string, keys []string, normal func(string) string) (value, by string, err error) {
	for _, key := range keys {
		switch its := normal(given[key]); {
		case its == "" || its == value:
		case value != "":
			return "", "", fmt.Errorf("%s requests %.80q, but %s requests %.80q: remove one of them", by, value, key, its)
		default:
			value, by = its, key
		}
	}
	return value, by, nil
}

// inOrder is a list of addresses as all who mean the same would write it.
func inOrder(list string) string {
	var words []string
	for word := range strings.SplitSeq(list, ",") {
		if word = strings.TrimSpace(word); word == "" {
			continue
		}
		if a, err := parseAddress(word); err == nil {
			word = a.String()
		}
		words = append(words, word)
	}
	slices.Sort(words)
	return strings.Join(slices.Compact(words), ",")
}

// families are those that the Service has; every API server of today writes them.
func (s *Service) families() []int {
	if len(s.Families) == 0 {
		return []int{4}
	}
	return s.Families
}

func familyOf(a netip.Addr) int {
	if a.Is4() {
		return 4
	}
	return 6
}

// apart says why two Services cannot have one address, the rest of a sentence about the
// other; "" if they can. Whoever comes to a server for one of them must be served there
// for the other, too.
func apart(s, other *Service) string {
	share, _ := shareOf(s) // none where it is wrong
	theirs, _ := shareOf(other)
	switch {
	case share == "" || theirs != share:
		return "and only Services with the same value for " + AnnotationShare + " can share an address"
	case s.Local != other.Local:
		return "which has a different externalTrafficPolicy"
	case s.Local && !maps.Equal(s.Selector, other.Selector):
		return "which has a different selector; with externalTrafficPolicy: Local, an address is routed only to the servers that run the Service's pods"
	}
	for _, p := range s.Ports {
		if slices.Contains(other.Ports, p) {
			return fmt.Sprintf("which also uses port %d/%s", p.Number, p.Protocol)
		}
	}
	return ""
}

// older orders Services by age, so that all who look see the same order.
func older(s, t *Service) int {
	return cmp.Or(s.Created.Compare(t.Created), cmp.Compare(s.Namespace, t.Namespace), cmp.Compare(s.Name, t.Name))
}
