package services

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

const specAddress = "spec.loadBalancerIP"

// wish is what a Service requests.
type wish struct {
	addresses map[int][]netip.Addr // by family, sorted
	pool      string               // in lower case
	pools     map[int][]string     // by family: Calico's lists, where neither pool nor addresses apply
	sharing
	warnings []string // about ignored annotations
	err      error    // what the user has to change; only sharing and warnings are complete if it is set
}

// slot is the place of one address in a Service's status. Each family has slot 0, and one more slot for each
// further address that the Service requests.
type slot struct{ family, index int }

func wishOf(s *Service) *wish {
	settings, warnings := settingsOf(s)
	w := &wish{addresses: map[int][]netip.Addr{}, warnings: warnings}
	// Sharing is read regardless of other errors, so that a typing error does not separate Services.
	w.err = cmp.Or(w.readAddresses(s, settings), w.readPools(settings), w.readSharing(settings))
	if w.err != nil && slices.ContainsFunc(settings, func(a setting) bool { return a.meaning == severalAddresses }) {
		clear(w.addresses)
		for _, a := range s.Addresses { // a slot for each, so that the error costs the Service none of them
			w.addresses[familyOf(a)] = append(w.addresses[familyOf(a)], a)
		}
	}
	return w
}

// readAddresses combines the requested addresses. Sources agree if they name the same addresses for each family
// that they mention. spec.loadBalancerIP holds only one, so it agrees with any list that contains it.
func (w *wish) readAddresses(s *Service, settings []setting) error {
	field := setting{annotation{key: specAddress, meaning: oneAddress}, s.Wanted}
	by, dhcp := map[int]string{}, ""
	for _, source := range append([]setting{field}, settings...) {
		if source.meaning != oneAddress && source.meaning != severalAddresses {
			continue
		}
		list, err := source.addresses()
		if err != nil {
			return err
		}
		if (source.key == specAddress || source.key == kubeVIPAddresses) && slices.ContainsFunc(list, netip.Addr.IsUnspecified) {
			list, dhcp = slices.DeleteFunc(list, netip.Addr.IsUnspecified), source.key
		}
		for _, f := range []int{4, 6} {
			its := slices.DeleteFunc(slices.Clone(list), func(a netip.Addr) bool { return familyOf(a) != f })
			earlier := w.addresses[f]
			switch {
			case len(its) == 0:
				continue
			case len(its) > 1 && source.meaning == oneAddress:
				return fmt.Errorf("%s requests more than one IPv%d address; it accepts only one per family", source.key, f)
			case !slices.Contains(s.families(), f):
				return fmt.Errorf("%s requests %s, but the Service's spec.ipFamilies does not include IPv%d", source.key, its[0], f)
			case by[f] == specAddress && slices.Contains(its, earlier[0]):
			case by[f] != "" && !slices.Equal(earlier, its):
				return conflict(by[f], joined(earlier), source.key, joined(its))
			}
			w.addresses[f], by[f] = its, source.key
		}
	}
	if dhcp != "" {
		w.warnings = append(w.warnings, dhcp+" requests an address from DHCP, which is not supported: muster assigns an address from its pools instead")
	}
	return nil
}

// readPools reads the requested pools. It follows readAddresses, because Calico ignores its lists of pools for a
// Service that requests an address.
func (w *wish) readPools(settings []setting) error {
	pool, by, err := agreed(settings, onePool, strings.ToLower)
	if err != nil {
		return err
	}
	w.pool, w.pools = pool, map[int][]string{}
	for _, source := range settings {
		family := map[meaning]int{ipv4Pools: 4, ipv6Pools: 6}[source.meaning]
		if family == 0 || len(w.addresses[family]) > 0 {
			continue
		}
		source.value = strings.ToLower(source.value)
		switch list, err := source.list(); {
		case err != nil:
			return err
		case pool == "":
			w.pools[family] = list
		case !slices.Contains(list, pool):
			w.warnings = append(w.warnings, fmt.Sprintf("%s is ignored because %s takes precedence; remove one of them", source.key, by))
		}
	}
	return nil
}

func (w *wish) requestsPool(family int) bool { return w.pool != "" || len(w.pools[family]) > 0 }

// slots returns the slots of a Service, in the order of its families.
func (w *wish) slots(s *Service) (slots []slot) {
	for _, f := range s.families() {
		for i := range max(1, len(w.addresses[f])) {
			slots = append(slots, slot{f, i})
		}
	}
	return slots
}

// slotOf returns the slot that an address occupies, and whether the Service requests that address.
func (w *wish) slotOf(a netip.Addr) (at slot, requested bool) {
	i := slices.Index(w.addresses[familyOf(a)], a)
	return slot{familyOf(a), max(0, i)}, i >= 0
}

// agreed returns the value of the annotations with one meaning, and an annotation that has it.
func agreed(settings []setting, m meaning, normalise func(string) string) (value, by string, err error) {
	for _, source := range settings {
		if source.meaning != m {
			continue
		}
		its := normalise(source.value)
		if value != "" && its != value {
			return "", "", conflict(by, value, source.key, its)
		}
		value, by = its, source.key
	}
	return value, by, nil
}

func conflict(key, value, otherKey, otherValue string) error {
	return fmt.Errorf("%s requests %.80q, but %s requests %.80q: remove one of them", key, value, otherKey, otherValue)
}

// list returns the entries of the value. The brackets and quotes of a JSON list can be left out.
func (s setting) list() ([]string, error) {
	if !s.json || !strings.ContainsAny(s.value, `[]{}"'`) {
		return words(s.value), nil
	}
	var entries []string
	if err := json.Unmarshal([]byte(s.value), &entries); err != nil {
		return nil, fmt.Errorf("%s has invalid value %.80q: expected a JSON list of strings, with each entry in double quotes", s.key, s.value)
	}
	return words(strings.Join(entries, ",")), nil
}

// maxAddresses limits the work that one annotation causes.
const maxAddresses = 64

// addresses returns the value as sorted, distinct addresses.
func (s setting) addresses() (list []netip.Addr, err error) {
	entries, err := s.list()
	if err != nil {
		return nil, err
	}
	if len(entries) > maxAddresses {
		return nil, fmt.Errorf("%s lists %d addresses; the limit is %d", s.key, len(entries), maxAddresses)
	}
	for _, text := range entries {
		a, err := parseAddress(text)
		if err != nil {
			return nil, fmt.Errorf("%s has invalid value %.80q: expected an IP address, or one per family separated by a comma", s.key, text)
		}
		list = append(list, a)
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return slices.Compact(list), nil
}

// words splits a list at commas and white space.
func words(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

func joined(list []netip.Addr) string {
	var texts []string
	for _, a := range list {
		texts = append(texts, a.String())
	}
	return strings.Join(texts, ",")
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

// older orders Services by age, so that all who look see the same order.
func older(s, t *Service) int {
	return cmp.Or(s.Created.Compare(t.Created), cmp.Compare(s.Namespace, t.Namespace), cmp.Compare(s.Name, t.Name))
}
