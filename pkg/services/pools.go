package services

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Rules are what the cluster file says about addresses for Services.
type Rules struct {
	Pools   []cluster.Pool
	OnlyOwn bool // Services without a class are left to others
	// Limit is how many addresses of one family a server may announce, Elastic IPs
	// included; 0 is any number.
	Limit   int
	Elastic []netip.Prefix
}

// RulesOf reads them. The platform is the one that was found.
func RulesOf(network cluster.Network, platform string) Rules {
	r := Rules{Pools: network.LoadBalancer.Pools, OnlyOwn: network.LoadBalancer.Class == cluster.ClassOwn, Limit: network.BGP.PrefixLimit(platform)}
	for _, e := range network.ElasticIPs {
		r.Elastic = append(r.Elastic, e.Address)
	}
	return r
}

// PoolOf is the pool that has an address, nil when none has it.
func (r Rules) PoolOf(a netip.Addr) *cluster.Pool {
	for i, p := range r.Pools {
		if holds(p, a) {
			return &r.Pools[i]
		}
	}
	return nil
}

// Stranded are the Services whose addresses are in pools now and in none by other rules.
func (r Rules) Stranded(next Rules, all []Service) (texts []string) {
	for _, s := range all {
		for _, a := range s.Addresses {
			if s.Ours(r.OnlyOwn) && r.PoolOf(a) != nil && next.PoolOf(a) == nil {
				texts = append(texts, fmt.Sprintf("%s (%s)", &s, a))
			}
		}
	}
	return texts
}

// allows says whether a Service may keep an address, by what it asks for. One of a retired
// pool stays whatever pool the Service names: as a rule it got it when that had the range.
func (r Rules) allows(w wish, a netip.Addr) bool {
	if asked, given := w.addresses[familyOf(a)]; given && asked != a {
		return false
	}
	if w.pool == "" {
		return true
	}
	p := r.PoolOf(a)
	return p != nil && (p.Name == w.pool || p.Retired)
}

// open are the ranges of a family from which a Service may get an address that it does
// not name, with the names of their pools.
func (r Rules) open(w wish, family int) (ranges []netip.Prefix, names []string, err error) {
	var closed []string
	for _, p := range r.Pools {
		if w.pool != "" && p.Name != w.pool {
			continue
		}
		its := slices.DeleteFunc(slices.Clone(p.Addresses), func(a netip.Prefix) bool { return familyOf(a.Addr()) != family })
		switch {
		case len(its) == 0:
		case p.Retired:
			closed = append(closed, p.Name+" is retired")
		case p.Manual && w.pool == "":
			closed = append(closed, p.Name+" is reserved for Services that request it with "+AnnotationPool)
		default:
			ranges, names = append(ranges, its...), append(names, p.Name)
		}
	}
	switch {
	case len(ranges) > 0:
		return ranges, names, nil
	case len(closed) > 0:
		return nil, nil, fmt.Errorf("no pool has an IPv%d address for this Service: %s", family, strings.Join(closed, ", "))
	case w.pool != "" && !slices.ContainsFunc(r.Pools, func(p cluster.Pool) bool { return p.Name == w.pool }):
		return nil, nil, fmt.Errorf("pool %.80q not found; available pools: %s", w.pool, r.names())
	case w.pool != "":
		return nil, nil, fmt.Errorf("pool %s has no IPv%d addresses", w.pool, family)
	}
	return nil, nil, fmt.Errorf("no pool has IPv%d addresses", family)
}

func (r Rules) names() string {
	var names []string
	for _, p := range r.Pools {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// longestUnused finds the address that is free for the longest time: the first that was
// not in use since anybody remembers, else the one whose use ended first. The first one of
// an IPv6 range is left out, as it belongs to all routers there (RFC 4291, 2.6.1).
func longestUnused(ranges []netip.Prefix, taken func(netip.Addr) bool, used map[netip.Addr]time.Time) (best netip.Addr, found bool) {
	for _, p := range ranges {
		for a := p.Masked().Addr(); p.Contains(a); a = a.Next() {
			if taken(a) || a.Is6() && a == p.Addr() && !p.IsSingleIP() {
				continue
			}
			ended, wasUsed := used[a]
			if !wasUsed {
				return a, true
			}
			if !found || ended.Before(used[best]) {
				best, found = a, true
			}
		}
	}
	return best, found
}
