package services

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// excludeLabel of a Node keeps load balancers away from it. kubeadm gives it to every
// control plane, with an empty value.
const excludeLabel = "node.kubernetes.io/exclude-from-external-load-balancers"

// Excluded says why a server announces no Services, by the labels of its Node; "" when it
// does.
func Excluded(labels map[string]string) string {
	value, there := labels[excludeLabel]
	if take, err := strconv.ParseBool(value); !there || err == nil && !take {
		return ""
	}
	return "its Node has the label " + excludeLabel
}

// settled is how long an address must have stood in a Service's status: kube-proxy writes
// its rules at most once a second, and what comes before them is answered by nobody.
const settled = 2 * time.Second

// Stands says since when addresses stand in the status of Services. The zero time is long
// ago.
type Stands map[netip.Addr]time.Time

// Next is what stands now: addresses that are gone begin anew when they come back.
func (s Stands) Next(list []Service, now time.Time) Stands {
	next := Stands{}
	for _, one := range list {
		for _, a := range one.Addresses {
			since, known := s[a]
			if !known {
				since = now
			}
			next[a] = since
		}
	}
	return next
}

// Announced is an address that a server may announce.
type Announced struct {
	Address  netip.Addr
	Services string // whose it is, as NAMESPACE/NAME
	// HealthPort is where kube-proxy says whether a ready pod is on this server, with
	// policy Local; 0 with policy Cluster.
	HealthPort uint16
	// Affinity is set if any of the Services has sessionAffinity: ClientIP.
	Affinity bool
}

// Announce returns the addresses to announce, those of the oldest Services first, and
// after which time there may be more; 0 is when the Services change.
func Announce(lb cluster.LoadBalancer, list []Service, stands Stands, now time.Time) (out []Announced, again time.Duration) {
	pools, position, names := indexPools(lb.Pools), map[netip.Addr]int{}, map[netip.Addr][]string{}
	list = slices.Clone(list)
	slices.SortFunc(list, func(a, b Service) int { return older(&a, &b) })
	for _, s := range list {
		if !s.Ours(lb.Class == cluster.ClassOwn) || s.Local && s.HealthPort == 0 {
			continue
		}
		for _, a := range s.Addresses {
			if pools.poolOf(a) == nil {
				continue
			}
			if left := settled - now.Sub(stands[a]); left > 0 {
				if again == 0 || left < again {
					again = left
				}
				continue
			}
			if names[a] == nil {
				position[a], out = len(out), append(out, Announced{Address: a})
			}
			names[a] = append(names[a], s.String())
			if s.Affinity {
				out[position[a]].Affinity = true
			}
			// Services with policy Local share an address only if they have the same pods, or if their
			// owners vouch that the pods run on the same servers, so one health port is enough.
			if o := &out[position[a]]; s.Local && o.HealthPort == 0 {
				o.HealthPort = s.HealthPort
			}
		}
	}
	for i := range out {
		out[i].Services = strings.Join(names[out[i].Address], " ")
	}
	return out, again
}

// InUse counts the addresses of the pools that our Services have, and those that there are
// for Services; all is 0 where there are too many to run out. Of a retired pool only what
// is in use is there.
func InUse(lb cluster.LoadBalancer, list []Service) (used, all int) {
	pools, have := indexPools(lb.Pools), map[netip.Addr]bool{}
	for _, s := range list {
		for _, a := range s.Addresses {
			if p := pools.poolOf(a); p != nil && s.Ours(lb.Class == cluster.ClassOwn) && !have[a] {
				have[a] = true
				if p.Retired {
					all++
				}
			}
		}
	}
	const countable = 16 // bits
	for _, p := range lb.Pools {
		if p.Retired {
			continue
		}
		for _, r := range p.Addresses {
			bits := r.Addr().BitLen() - r.Bits()
			if bits > countable {
				return len(have), 0
			}
			all += 1 << bits
		}
	}
	return len(have), all
}
