package services

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Rules are what the cluster file says about addresses for Services.
type Rules struct {
	Pools   []cluster.Pool
	OnlyOwn bool // Services without a class are left to others
	// Limit is how many addresses of one family a server may announce over BGP, Elastic
	// included; 0 is any number.
	Limit   int
	Elastic []netip.Prefix
	// Reserved are the ports that pools with `via: nodes` refuse.
	Reserved []Reserved
}

// RulesOf reads them. The platform is the one that was found.
func RulesOf(network cluster.Network, platform string) Rules {
	r := Rules{Pools: network.LoadBalancer.Pools, OnlyOwn: network.LoadBalancer.Class == cluster.ClassOwn, Limit: network.BGP.PrefixLimit(platform)}
	r.Pools = slices.Clone(r.Pools)
	for i := range r.Pools {
		if p := &r.Pools[i]; p.Via == cluster.ViaNodes {
			p.Of = cmp.Or(p.Of, network.NodeAddress)
		}
	}
	for _, e := range network.ElasticIPs {
		r.Elastic = append(r.Elastic, e.Address)
	}
	return r
}

// AssignerRules returns the rules for the pools from which muster assigns addresses. If bgp.services names
// another load balancer, Services without a class are left to it: it would overwrite muster's addresses.
func AssignerRules(network cluster.Network, platform string) Rules {
	network.LoadBalancer = network.Assigned()
	r := RulesOf(network, platform)
	r.Elastic = network.ElasticIPsVia(cluster.ViaBGP)
	r.OnlyOwn = r.OnlyOwn || !slices.Contains([]string{"", cluster.ServicesNone, cluster.ServicesBuiltin}, network.BGP.Services)
	return r
}

// StrandedBy lists the Services that a change of the cluster file would leave with an address in no pool.
// BGP pools count only if muster announces them before or after the change, and not if the change turns
// bgp.services off, which requires removing them.
func StrandedBy(was, is cluster.Network, all []Service) []string {
	before := RulesOf(was, "")
	builtin := was.BGP.Services == cluster.ServicesBuiltin || is.BGP.Services == cluster.ServicesBuiltin
	if !builtin || is.BGP.Services == cluster.ServicesNone {
		before.Pools = slices.DeleteFunc(before.Pools, func(p cluster.Pool) bool { return p.Reached() == cluster.ViaBGP })
	}
	return before.Stranded(RulesOf(is, ""), all)
}

// PoolOf is the pool that has an address, nil when none has it.
func (r Rules) PoolOf(a netip.Addr) *cluster.Pool {
	for i, p := range r.Pools {
		if slices.ContainsFunc(p.Addresses, func(r netip.Prefix) bool { return r.Contains(a) }) {
			return &r.Pools[i]
		}
	}
	return nil
}

// Stranded are the Services whose addresses are in pools now and in none by other rules.
func (r Rules) Stranded(next Rules, all []Service) (texts []string) {
	was, is := indexPools(r.Pools), indexPools(next.Pools)
	for _, s := range all {
		if s.Ours(r.OnlyOwn) && was.nodePool(s.NodePool) != nil && is.nodePool(s.NodePool) == nil {
			texts = append(texts, fmt.Sprintf("%s (the nodes' addresses)", &s))
		}
		for _, a := range s.Addresses {
			if s.Ours(r.OnlyOwn) && was.poolOf(a) != nil && is.poolOf(a) == nil {
				texts = append(texts, fmt.Sprintf("%s (%s)", &s, a))
			}
		}
	}
	return texts
}

// poolIndex finds pools by address, range or name without scanning all of them.
type poolIndex struct {
	pools     []cluster.Pool
	nodePools []*cluster.Pool // those with `via: nodes`
	byName    map[string]*cluster.Pool
	byRange   map[netip.Prefix]*cluster.Pool
	ranges    []netip.Prefix // the keys of byRange, by first address
	lengths   []int          // the distinct prefix lengths of ranges
}

func indexPools(pools []cluster.Pool) *poolIndex {
	x := &poolIndex{pools: pools, byName: map[string]*cluster.Pool{}, byRange: map[netip.Prefix]*cluster.Pool{}}
	for i := range pools {
		p := &pools[i]
		x.byName[strings.ToLower(p.Name)] = p
		if p.Via == cluster.ViaNodes {
			x.nodePools = append(x.nodePools, p)
		}
		for _, r := range p.Addresses {
			if r = r.Masked(); x.byRange[r] == nil {
				x.byRange[r], x.ranges = p, append(x.ranges, r)
			}
			if !slices.Contains(x.lengths, r.Bits()) {
				x.lengths = append(x.lengths, r.Bits())
			}
		}
	}
	slices.SortFunc(x.ranges, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
	return x
}

// rangeOf returns the range that contains a, or the zero Prefix. Validation ensures that ranges do not overlap.
func (x *poolIndex) rangeOf(a netip.Addr) netip.Prefix {
	for _, bits := range x.lengths {
		if r, err := a.Prefix(bits); err == nil && x.byRange[r] != nil {
			return r
		}
	}
	return netip.Prefix{}
}

// poolOf returns the pool that contains a, or nil.
func (x *poolIndex) poolOf(a netip.Addr) *cluster.Pool { return x.byRange[x.rangeOf(a)] }

// routed reports whether a is in a BGP pool, and so counts towards the routers' prefix limit.
func (x *poolIndex) routed(a netip.Addr) bool {
	p := x.poolOf(a)
	return p != nil && p.Reached() == cluster.ViaBGP
}

// resolve returns the ranges that an entry of Calico's pool lists selects. An entry is a pool's name, a CIDR,
// or NAME-N, which is what `bootstrap net render` calls the Nth range of a pool in Calico.
func (x *poolIndex) resolve(entry string) []netip.Prefix {
	if p := x.byName[entry]; p != nil {
		return p.Addresses
	}
	if cidr, err := netip.ParsePrefix(entry); err == nil {
		cidr = cidr.Masked()
		if r := x.rangeOf(cidr.Addr()); r.IsValid() && r.Bits() <= cidr.Bits() {
			return []netip.Prefix{cidr}
		}
		from, _ := slices.BinarySearchFunc(x.ranges, cidr.Addr(), func(r netip.Prefix, a netip.Addr) int { return r.Addr().Compare(a) })
		to := from
		for to < len(x.ranges) && cidr.Contains(x.ranges[to].Addr()) {
			to++
		}
		return x.ranges[from:to]
	}
	if i := strings.LastIndexByte(entry, '-'); i > 0 {
		n, _ := strconv.Atoi(entry[i+1:])
		if p := x.byName[entry[:i]]; p != nil && len(p.Addresses) > 1 && 1 <= n && n <= len(p.Addresses) {
			return p.Addresses[n-1 : n]
		}
	}
	return nil
}

// eligible returns the ranges of a family from which a Service can get an address that it does not name.
func (x *poolIndex) eligible(w *wish, family int) (ranges []netip.Prefix, err error) {
	notFound := func(name string) error {
		return fmt.Errorf("pool %.80q not found; available pools: %s", name, x.names())
	}
	var all []netip.Prefix
	switch {
	case w.pool != "":
		if x.byName[w.pool] == nil {
			return nil, notFound(w.pool)
		}
		all = x.byName[w.pool].Addresses
	case w.requestsPool(family):
		// One unknown entry fails the list, as in Calico: the Service's address may be from that pool.
		for _, entry := range w.pools[family] {
			selected := x.resolve(entry)
			if len(selected) == 0 {
				return nil, notFound(entry)
			}
			all = append(all, selected...)
		}
	default:
		for _, p := range x.pools {
			all = append(all, p.Addresses...)
		}
	}
	var closed []string
	open := func(p *cluster.Pool) bool {
		switch {
		case p.Retired:
			closed = append(closed, p.Name+" is retired")
		case p.Manual && !w.requestsPool(family):
			closed = append(closed, p.Name+" is reserved for Services that request it with "+AnnotationPool)
		default:
			return true
		}
		return false
	}
	for _, r := range all {
		if familyOf(r.Addr()) == family && open(x.poolOf(r.Addr())) {
			ranges = append(ranges, r.Masked())
		}
	}
	for _, p := range x.nodePools {
		if !w.requestsPool(family) || p == x.byName[w.pool] {
			open(p) // only for the message
		}
	}
	switch {
	case len(ranges) > 0:
		return ranges, nil
	case len(closed) > 0:
		return nil, fmt.Errorf("no pool has an IPv%d address for this Service: %s", family, shortList(slices.Compact(closed)))
	case w.requestsPool(family):
		return nil, fmt.Errorf("pool %.80s has no IPv%d addresses", w.pool+strings.Join(w.pools[family], ", "), family)
	}
	return nil, fmt.Errorf("no pool has IPv%d addresses", family)
}

// maxListed is the number of pools that an event names.
const maxListed = 10

func (x *poolIndex) names() string {
	var names []string
	for _, p := range x.pools[:min(len(x.pools), maxListed+1)] {
		names = append(names, p.Name)
	}
	return shortList(names)
}

func shortList(items []string) string {
	if len(items) > maxListed {
		return strings.Join(items[:maxListed], ", ") + " and others"
	}
	return strings.Join(items, ", ")
}
