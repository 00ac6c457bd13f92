package cluster

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// ranges reports ranges that must not share addresses. A range is compared with the first
// overlapping range of each exclusive kind, so it gets one message per kind, not one per pair.
func (v *validator) ranges() {
	spans := append(v.spans(), v.called()...)
	tree, remedies := newRangeTree(spans), v.remedies(spans)
	for _, kind := range exclusiveKinds(spans) {
		first, reported := tree.first(kind.what), make([]bool, len(spans))
		for i, a := range spans {
			j := first[tree.whole[i]]
			if kind.announced() && a.own.IsValid() {
				j = first[tree.own[i]]
			}
			if j == len(spans) || j >= i && a.exclusive || !a.overlaps(spans[j]) {
				continue
			}
			if later := max(i, j); !reported[later] {
				reported[later] = true
				v.overlap(spans[later], spans[min(i, j)], remedies)
			}
		}
	}
}

// exclusiveKinds returns one span of each kind that shares addresses with no other.
func exclusiveKinds(spans []span) (kinds []span) {
	for _, s := range spans {
		if s.exclusive && !slices.ContainsFunc(kinds, func(k span) bool { return k.what == s.what }) {
			kinds = append(kinds, s)
		}
	}
	return kinds
}

func (v *validator) overlap(at, other span, remedies map[span]string) {
	if _, given := v.values[at.path]; !given { // a default: the person wrote the other one
		at, other = other, at
	}
	where := "which is the default"
	if written, given := v.values[other.path]; given {
		where = fmt.Sprintf("defined on line %d", written.line)
	}
	if shared, server := at, other; at.onLink && other.own.IsValid() || other.onLink && at.own.IsValid() {
		if other.onLink {
			shared, server = other, at
		}
		v.errorf(shared.path, v.separate(shared, server), "%s conflicts with %s, the address of %s", shared, server.own, strings.TrimSuffix(server.what, " subnet"))
		return
	}
	v.errorf(at.path, cmp.Or(remedies[at], remedies[other], v.separate(at, other)), "%s overlaps %s, %s", at, other, where)
}

// remedies says for each pod and Service range what to change it to if it overlaps another range.
func (v *validator) remedies(spans []span) map[span]string {
	hints := map[span]string{}
	for _, what := range []string{podRange, serviceRange} {
		for _, family := range []int{4, 6} {
			hint := v.replaceRange(what, family, spans)
			for _, s := range spans {
				if s.what == what && familyOf(s.prefix.Addr()) == family {
					hints[s] = hint
				}
			}
		}
	}
	return hints
}

// separate is the hint for an overlap that no other pod or Service range can resolve.
func (v *validator) separate(a, b span) string {
	const otherwise = "use addresses that do not overlap"
	if b.what == poolRange && a.what != poolRange || !a.announced() {
		a, b = b, a
	}
	switch {
	case a.what == poolRange:
		return v.withoutPoolRange(a.path) + ", or " + otherwise
	case a.what != elasticIP:
		return otherwise
	case b.what == elasticIP:
		return "remove " + parent(a.path)
	case b.path == endpointKey:
		return "remove " + endpointKey + ".external, or remove " + parent(a.path) + " if something else provides that address"
	}
	return v.withoutElasticIP(a.path, a.prefix) + ", or " + otherwise
}

// rangeTree orders the prefixes of spans by containment: two prefixes overlap only if one
// contains the other. Nodes are numbered so that a parent precedes its children.
type rangeTree struct {
	spans      []span
	whole, own []int // for each span, the nodes of its prefix and of the server's own address
	parent     []int // for each node; -1 for a root
}

func newRangeTree(spans []span) rangeTree {
	t := rangeTree{spans: spans, whole: make([]int, len(spans)), own: make([]int, len(spans))}
	type entry struct {
		prefix netip.Prefix
		node   *int
	}
	entries := make([]entry, 0, len(spans))
	for i, s := range spans {
		entries = append(entries, entry{s.prefix.Masked(), &t.whole[i]})
		if s.own.IsValid() {
			entries = append(entries, entry{single(s.own), &t.own[i]})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(a.prefix.Addr().Compare(b.prefix.Addr()), a.prefix.Bits()-b.prefix.Bits())
	})
	var nodes []netip.Prefix
	for _, e := range entries {
		if last := len(nodes) - 1; last < 0 || nodes[last] != e.prefix {
			for last >= 0 && !nodes[last].Contains(e.prefix.Addr()) {
				last = t.parent[last]
			}
			nodes, t.parent = append(nodes, e.prefix), append(t.parent, last)
		}
		*e.node = len(nodes) - 1
	}
	return t
}

// first returns for each node the index of the first exclusive span of a kind that overlaps
// it, or the number of spans if none does.
func (t rangeTree) first(what string) []int {
	inside := slices.Repeat([]int{len(t.spans)}, len(t.parent))
	for i, s := range t.spans {
		if s.exclusive && s.what == what {
			inside[t.whole[i]] = min(inside[t.whole[i]], i)
		}
	}
	around := slices.Clone(inside)
	for node, parent := range t.parent {
		if parent >= 0 {
			around[node] = min(around[node], around[parent])
		}
	}
	for node, parent := range slices.Backward(t.parent) {
		if parent >= 0 {
			inside[parent] = min(inside[parent], inside[node])
		}
		inside[node] = min(inside[node], around[node])
	}
	return inside
}
