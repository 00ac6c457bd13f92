package services

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

func TestAssignmentOrder(t *testing.T) {
	for _, row := range []struct {
		ranges []string // one pool each
		want   string
	}{
		{[]string{"10.0.0.10-10.0.0.16"}, "10.0.0.10 10.0.0.11 10.0.0.12 10.0.0.13 10.0.0.14 10.0.0.15 10.0.0.16"},
		{[]string{"10.0.0.254-10.0.1.1"}, "10.0.0.254 10.0.1.1 10.0.0.255 10.0.1.0"},
		{[]string{"10.0.1.0-10.0.1.1", "10.0.0.7-10.0.0.8"}, "10.0.1.1 10.0.0.7 10.0.0.8 10.0.1.0"},
		{[]string{"2001:db8::a-2001:db8::e"}, "2001:db8::a 2001:db8::b 2001:db8::c 2001:db8::d 2001:db8::e"},
		{[]string{"2001:db8::-2001:db8::1", "2001:db8::ff-2001:db8::100"}, "2001:db8::1 2001:db8::ff 2001:db8::100 2001:db8::"},
	} {
		var lb cluster.LoadBalancer
		for i, text := range row.ranges {
			prefixes, err := input.Range(text)
			if err != nil {
				t.Fatal(err)
			}
			lb.Pools = append(lb.Pools, cluster.Pool{Name: fmt.Sprint("p", i), Addresses: prefixes})
		}
		want := strings.Fields(row.want)
		var all []Service
		for i := range len(want) + 1 {
			all = append(all, service(fmt.Sprint("s", i), 60-i, func(s *Service) { s.Families = []int{familyOf(ip(want[0]))} }))
		}
		p := converge(t, Rules{Pools: lb.Pools}, all)
		announced, _ := Announce(lb, all, nil, noon)
		var got []string
		for _, a := range announced {
			got = append(got, a.Address.String())
		}
		used, size := InUse(lb, all)
		if strings.Join(got, " ") != row.want || p.Waiting != 1 || used != len(want) || size != len(want) {
			t.Errorf("%v: announced %v, %d waiting, %d of %d in use; want %s", row.ranges, got, p.Waiting, used, size, row.want)
		}
	}
}

func TestLastResortAddressesStayAndCanBeRequested(t *testing.T) {
	all := []Service{service("has", 3, has("10.0.0.0")), service("requests", 2, wanted("10.0.0.255")), service("new", 1, nil)}
	converge(t, Rules{Pools: []cluster.Pool{pool("a", "10.0.0.0/24")}}, all)
	for i, want := range []string{"10.0.0.0", "10.0.0.255", "10.0.0.1"} {
		if got := joined(all[i].Addresses); got != want {
			t.Errorf("%s has %s, want %s", &all[i], got, want)
		}
	}
}

func TestReleasedAddressPrecedesLastResort(t *testing.T) {
	a := Assigner{Rules: Rules{Pools: []cluster.Pool{pool("a", "10.0.0.0/31")}}}
	a.Next(noon, []Claim{claim("10.0.0.1", "gone")}, nil)
	p := a.Next(noon.Add(time.Hour), nil, []Service{service("new", 1, nil)})
	if len(p.Gifts) != 1 || p.Gifts[0].Addresses[0] != netip.MustParseAddr("10.0.0.1") {
		t.Errorf("%q", told(p))
	}
}
