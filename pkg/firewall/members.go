package firewall

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/mustermetal/muster/pkg/internal/hostos"
	"github.com/mustermetal/muster/pkg/plan"
)

// memberSets holds the sorted elements of the named sets of members' addresses, by set name. Unlike
// the rest of the table, they change while the agent runs.
type memberSets map[string][]netip.Addr

func memberSetsFor(f plan.Firewall) memberSets {
	if !f.MembersOnly {
		return nil
	}
	sets := memberSets{ipv4.members: nil, ipv6.members: nil}
	for _, a := range slices.Compact(slices.SortedFunc(slices.Values(f.Members), netip.Addr.Compare)) {
		if a.Is4() {
			sets[ipv4.members] = append(sets[ipv4.members], a)
		} else if a.Is6() {
			sets[ipv6.members] = append(sets[ipv6.members], a)
		}
	}
	return sets
}

func (s memberSets) equal(other memberSets) bool { return maps.EqualFunc(s, other, slices.Equal) }

// fromMembers matches the members' addresses of this family. It must follow packets.
func (ip family) fromMembers() term {
	return term{{ip.source.load, &expr.Lookup{SourceRegister: register, SetName: ip.members}}}
}

// podInterfaces returns a match for each kind of interface that pod networks create, by its text in
// nft's syntax. A source address does not identify a pod: a neighbour on the link can use any.
func podInterfaces() map[string]term {
	terms := map[string]term{}
	for _, pattern := range hostos.PodInterfaces {
		name, match := pattern, make([]byte, 16) // IFNAMSIZ
		copy(match, pattern)
		if i := strings.IndexAny(pattern, "*?"); i >= 0 {
			name, match = pattern[:i]+"*", match[:i]
		}
		terms[`iifname "`+name+`"`] = term{{meta(expr.MetaKeyIIFNAME), compare(expr.CmpOpEq, match)}}
	}
	return terms
}

// admitMembers accepts the cluster's own traffic. Of established connections it accepts only the
// replies, so that a removed member also loses the connections that it has open.
func (c *chain) admitMembers() {
	c.add("", replies, accept)
	pods := podInterfaces()
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		c.add("pods", pods[name], accept)
	}
	for _, ip := range families {
		c.add("members", ip.packets(), ip.fromMembers(), accept)
	}
}

// SetMembers implements packetFilter.
func (kernel) SetMembers(ctx context.Context, sets memberSets) error {
	return explain("update", transact(ctx, func(b *batch) error {
		for _, ip := range families {
			set := b.memberSet(ip)
			b.conn.FlushSet(set)
			if err := b.addMembers(set, sets[ip.members]); err != nil {
				return err
			}
		}
		return nil
	}))
}

func (b *batch) memberSet(ip family) *nftables.Set {
	b.sets++
	return &nftables.Set{Table: b.table, ID: b.sets, Name: ip.members, KeyType: ip.source.key}
}

func (b *batch) addMembers(set *nftables.Set, addresses []netip.Addr) error {
	for part := range slices.Chunk(addresses, maxIntervals) {
		elements := make([]nftables.SetElement, len(part))
		for i, a := range part {
			elements[i].Key = a.AsSlice()
		}
		if err := b.conn.SetAddElements(set, elements); err != nil {
			return err
		}
	}
	return nil
}

// Install writes the table for f unless a table exists. It protects the ports from boot until the
// agent runs.
func Install(ctx context.Context, f plan.Firewall) error {
	have, err := kernel{}.Read(ctx)
	if err == nil && have == nil {
		err = kernel{}.Replace(ctx, tableFor(f))
	}
	return withRemedy(err, f)
}
