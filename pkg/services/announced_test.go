package services

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

var pools = cluster.LoadBalancer{Pools: []cluster.Pool{
	{Name: "public", Addresses: []netip.Prefix{netip.MustParsePrefix("147.75.40.8/29")}},
	{Name: "old", Addresses: []netip.Prefix{netip.MustParsePrefix("147.75.41.8/30")}, Retired: true},
}}

// named is a Service that was created that many minutes into the test's day.
func named(name string, minute int, addresses ...string) Service {
	s := Service{Namespace: "default", Name: name, Created: time.Unix(int64(60*minute), 0)}
	for _, a := range addresses {
		s.Addresses = append(s.Addresses, netip.MustParseAddr(a))
	}
	return s
}

func with(s Service, change func(*Service)) Service {
	change(&s)
	return s
}

func TestAnnounce(t *testing.T) {
	now := time.Unix(1e6, 0)
	local := func(port uint16) func(*Service) { return func(s *Service) { s.Local, s.HealthPort = true, port } }
	own := pools
	own.Class = cluster.ClassOwn
	for name, tt := range map[string]struct {
		lb    cluster.LoadBalancer
		list  []Service
		stood map[string]time.Duration // before now; others long ago
		want  string
		again time.Duration
	}{
		"none":                    {pools, nil, nil, "", 0},
		"the oldest first":        {pools, []Service{named("b", 2, "147.75.40.9"), named("a", 3, "147.75.40.8"), named("c", 1, "147.75.40.10")}, nil, "147.75.40.10 default/c 0, 147.75.40.9 default/b 0, 147.75.40.8 default/a 0", 0},
		"in no pool":              {pools, []Service{named("a", 1, "147.75.40.7", "2604:1380::9")}, nil, "", 0},
		"in a retired pool":       {pools, []Service{named("a", 1, "147.75.41.9")}, nil, "147.75.41.9 default/a 0", 0},
		"no address yet":          {pools, []Service{named("a", 1)}, nil, "", 0},
		"another's class":         {pools, []Service{with(named("a", 1, "147.75.40.9"), func(s *Service) { s.Class = "metallb.io/x" })}, nil, "", 0},
		"no class, but class own": {own, []Service{named("a", 1, "147.75.40.9")}, nil, "", 0},
		"our class, class own":    {own, []Service{with(named("a", 1, "147.75.40.9"), func(s *Service) { s.Class = Class })}, nil, "147.75.40.9 default/a 0", 0},
		"policy Local":            {pools, []Service{with(named("a", 1, "147.75.40.9"), local(31999))}, nil, "147.75.40.9 default/a 31999", 0},
		"Local without its port":  {pools, []Service{with(named("a", 1, "147.75.40.9"), local(0))}, nil, "", 0},
		"shared":                  {pools, []Service{named("a", 1, "147.75.40.9"), with(named("b", 2, "147.75.40.9"), local(31999))}, nil, "147.75.40.9 default/a default/b 31999", 0},
		"new ones wait": {pools, []Service{named("a", 1, "147.75.40.9"), named("b", 1, "147.75.40.10"), named("c", 1, "147.75.40.11")},
			map[string]time.Duration{"147.75.40.9": 500 * time.Millisecond, "147.75.40.10": 2 * time.Second, "147.75.40.11": time.Second}, "147.75.40.10 default/b 0", time.Second},
	} {
		stands := Stands{}
		for _, s := range tt.list {
			for _, a := range s.Addresses {
				if ago, young := tt.stood[a.String()]; young {
					stands[a] = now.Add(-ago)
				}
			}
		}
		out, again := Announce(tt.lb, tt.list, stands, now)
		var got []string
		for _, o := range out {
			got = append(got, fmt.Sprint(o.Address, " ", o.Services, " ", o.HealthPort))
		}
		if text := strings.Join(got, ", "); text != tt.want || again != tt.again {
			t.Errorf("%s: %q, again in %s; expected %q, %s", name, text, again, tt.want, tt.again)
		}
	}
}

// An address that goes and comes back begins anew.
func TestStands(t *testing.T) {
	first, a := time.Unix(100, 0), netip.MustParseAddr("147.75.40.9")
	list := []Service{named("a", 1, "147.75.40.9")}
	s := Stands{}.Next(list, first)
	if s = s.Next(list, first.Add(time.Second)); !s[a].Equal(first) {
		t.Errorf("it stands since %s", s[a])
	}
	if s = s.Next(nil, first.Add(2*time.Second)).Next(list, first.Add(3*time.Second)); !s[a].Equal(first.Add(3 * time.Second)) {
		t.Errorf("it came back and stands since %s", s[a])
	}
}

func TestExcluded(t *testing.T) {
	for value, excluded := range map[string]bool{"": true, "true": true, "yes": true, "false": false, "False": false} {
		if got := Excluded(map[string]string{excludeLabel: value}); (got != "") != excluded {
			t.Errorf("with the value %q: %q", value, got)
		}
	}
	if got := Excluded(map[string]string{"a": "b"}); got != "" {
		t.Errorf("without the label: %q", got)
	}
}

func TestInUse(t *testing.T) {
	list := []Service{named("a", 1, "147.75.40.9"), named("b", 1, "147.75.40.9", "147.75.41.9"), named("c", 1, "10.0.0.1")}
	if used, all := InUse(pools, list); used != 2 || all != 9 {
		t.Errorf("%d of %d, expected 2 of 9", used, all)
	}
	six := cluster.LoadBalancer{Pools: []cluster.Pool{{Addresses: []netip.Prefix{netip.MustParsePrefix("2604:1380::/64")}}}}
	if used, all := InUse(six, []Service{named("a", 1, "2604:1380::9")}); used != 1 || all != 0 {
		t.Errorf("IPv6: %d of %d, expected 1 of countless ones", used, all)
	}
}

func TestSharedAddressHasAffinityIfAnyServiceHas(t *testing.T) {
	var sticky Service
	if err := sticky.UnmarshalJSON([]byte(`{"metadata": {"namespace": "default", "name": "b", "uid": "1", "resourceVersion": "1", "creationTimestamp": "1970-01-01T00:02:00Z"},
		"spec": {"sessionAffinity": "ClientIP"}, "status": {"loadBalancer": {"ingress": [{"ip": "147.75.40.9"}]}}}`)); err != nil {
		t.Fatal(err)
	}
	list := []Service{named("a", 1, "147.75.40.9"), sticky, named("c", 3, "147.75.40.9"), named("d", 4, "147.75.40.10")}
	if got, _ := Announce(pools, list, nil, time.Unix(1e6, 0)); len(got) != 2 || !got[0].Affinity || got[1].Affinity {
		t.Errorf("got %+v, want affinity only for the shared address", got)
	}
}
