package services

import (
	"fmt"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// TestAssignmentScales compares the CPU time per Service for 500 and for 10,000 Services. Quadratic work would
// make the ratio 20.
func TestAssignmentScales(t *testing.T) {
	used := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	for name, change := range map[string]func(i int) func(*Service){
		"any pool":      func(int) func(*Service) { return nil },
		"a pool each":   func(i int) func(*Service) { return asks(calicoPools, fmt.Sprintf(`["p%d"]`, i)) },
		"unknown pools": func(i int) func(*Service) { return asks(AnnotationPool, fmt.Sprint("q", i)) },
		"one key and one port": func(i int) func(*Service) {
			return both(asks(AnnotationShare, "k"), func(s *Service) { s.Namespace = fmt.Sprint("n", i) })
		},
		"one address": func(i int) func(*Service) {
			return both(asks(ciliumKey, "k"), func(s *Service) { s.Ports = []Port{{"TCP", uint16(i + 1)}} })
		},
	} {
		perService := func(n int) time.Duration {
			var lb cluster.LoadBalancer
			var all []Service
			for i := range n {
				address := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
				lb.Pools = append(lb.Pools, cluster.Pool{Name: fmt.Sprint("p", i), Addresses: []netip.Prefix{netip.PrefixFrom(address, 32)}})
				all = append(all, service(fmt.Sprint("s", i), n-i, change(i)))
			}
			r, began := Rules{Pools: lb.Pools}, used()
			if p := converge(t, r, all); len(p.Gifts)+p.Waiting != n {
				t.Errorf("%s: %d assigned and %d waiting, want %d in all", name, len(p.Gifts), p.Waiting, n)
			}
			Announce(lb, all, nil, noon)
			InUse(lb, all)
			r.Stranded(r, all)
			return (used() - began) / time.Duration(n)
		}
		small, large := perService(500), perService(10_000)
		t.Logf("%s: %s per Service, then %s", name, small, large)
		if large > 8*small {
			t.Errorf("%s: %s per Service with 10,000 Services, but %s with 500", name, large, small)
		}
	}
}
