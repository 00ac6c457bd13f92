package services

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
)

var noon = time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)

func ip(text string) netip.Addr { return netip.MustParseAddr(text) }

func pool(name string, ranges ...string) cluster.Pool {
	p := cluster.Pool{Name: name}
	for _, r := range ranges {
		p.Addresses = append(p.Addresses, netip.MustParsePrefix(r))
	}
	return p
}

// rules are those of the tables: two addresses for everybody, and others for some.
func rules() Rules {
	manual, retired := pool("manual", "10.0.1.0/30"), pool("retired", "10.0.2.0/30")
	manual.Manual, retired.Retired = true, true
	return Rules{Pools: []cluster.Pool{pool("public", "10.0.0.2/31", "2001:db8::/64"), manual, retired}}
}

// service is one that was made so many minutes ago; its name is its UID.
func service(name string, minutes int, change func(*Service)) Service {
	s := Service{Namespace: "web", Name: name, UID: name, Version: "1", Created: noon.Add(-time.Duration(minutes) * time.Minute), Families: []int{4}, FamilyPolicy: "SingleStack", Ports: []Port{{"TCP", 80}}}
	if change != nil {
		change(&s)
	}
	return s
}

func has(addresses ...string) func(*Service) {
	return func(s *Service) {
		for _, a := range addresses {
			s.Addresses = append(s.Addresses, ip(a))
		}
	}
}

func asks(pairs ...string) func(*Service) {
	return func(s *Service) {
		s.Annotations = map[string]string{}
		for i := 0; i < len(pairs); i += 2 {
			s.Annotations[pairs[i]] = pairs[i+1]
		}
	}
}

func both(changes ...func(*Service)) func(*Service) {
	return func(s *Service) {
		for _, change := range changes {
			change(s)
		}
	}
}

func dual(policy string) func(*Service) {
	return func(s *Service) { s.Families, s.FamilyPolicy = []int{4, 6}, policy }
}

func claim(address, parent string, holders ...string) Claim {
	return Claim{Address: ip(address), Version: "7", Parent: "web/" + parent, Holders: holders}
}

// told is a plan as lines.
func told(p Plan) []string {
	lines := []string{}
	for _, g := range p.Gifts {
		line := g.Service.Name
		for _, c := range g.Claims {
			verb := "joins"
			if c.Version == "" {
				verb = "claims"
			}
			line += fmt.Sprintf(" %s %s %v", verb, c.Address, c.Holders)
		}
		if g.Addresses != nil {
			line += fmt.Sprintf(" gets %v", g.Addresses)
		}
		lines = append(lines, line)
	}
	for _, c := range p.Rest {
		lines = append(lines, "rest "+c.Address.String())
	}
	for _, c := range p.Release {
		lines = append(lines, "release "+c.Address.String())
	}
	for _, n := range p.Notes {
		lines = append(lines, n.Service.Name+" "+n.Reason+": "+n.Text)
	}
	return lines
}

func TestNext(t *testing.T) {
	const alone = ", and only Services with the same value for muster.dev/share can share an address"
	const full = "no free IPv4 address in pool public (released addresses are held for 5 minutes); the Service will get the next free address"
	for _, row := range []struct {
		name     string
		claims   []Claim
		services []Service
		want     []string
	}{
		{"the older first, and no more than there are", nil, []Service{service("c", 1, nil), service("a", 3, nil), service("b", 2, nil)}, []string{
			"a claims 10.0.0.2 [a] gets [10.0.0.2]", "b claims 10.0.0.3 [b] gets [10.0.0.3]", "c NoAddress: " + full,
		}},
		{"what another assigned is taken over", nil, []Service{service("new", 9, nil), service("a", 3, has("10.0.0.2"))}, []string{
			"new claims 10.0.0.3 [new] gets [10.0.0.3]", "a claims 10.0.0.2 [a]",
		}},
		{"all is well", []Claim{claim("10.0.0.3", "a", "a")}, []Service{service("a", 3, has("10.0.0.3"))}, []string{}},
		{"an assigner ended after its claim", []Claim{claim("10.0.0.3", "a", "a")}, []Service{service("b", 4, nil), service("a", 3, nil)}, []string{
			"b claims 10.0.0.2 [b] gets [10.0.0.2]", "a gets [10.0.0.3]",
		}},
		{"two claims for one Service", []Claim{claim("10.0.0.2", "a", "a"), claim("10.0.0.3", "a", "a")}, []Service{service("a", 3, has("10.0.0.3"))}, []string{"rest 10.0.0.2"}},
		{"a Service that is gone", []Claim{claim("10.0.0.2", "a", "a")}, []Service{service("b", 3, nil)}, []string{
			"b claims 10.0.0.3 [b] gets [10.0.0.3]", "rest 10.0.0.2",
		}},
		{"the same Service, made again", []Claim{claim("10.0.0.3", "a")}, []Service{service("a", 3, func(s *Service) { s.UID = "again" })}, []string{"a joins 10.0.0.3 [again] gets [10.0.0.3]"}},
		{"one address for two: the older keeps it", nil, []Service{service("b", 1, has("10.0.0.2")), service("a", 3, has("10.0.0.2"))}, []string{
			"a claims 10.0.0.2 [a]", "b claims 10.0.0.3 [b] gets [10.0.0.3]", "b AddressTaken: 10.0.0.2 remains assigned to Service web/a" + alone,
		}},
		{"one address for two: who holds the claim keeps it", []Claim{claim("10.0.0.2", "b", "b")}, []Service{service("b", 1, has("10.0.0.2")), service("a", 3, has("10.0.0.2"))}, []string{
			"a claims 10.0.0.3 [a] gets [10.0.0.3]", "a AddressTaken: 10.0.0.2 remains assigned to Service web/b" + alone,
		}},
		{"one address for two, and no other is free", []Claim{claim("10.0.0.3", "x")}, []Service{service("b", 1, has("10.0.0.2")), service("a", 3, has("10.0.0.2"))}, []string{
			"a claims 10.0.0.2 [a]", "b gets []", "b AddressTaken: 10.0.0.2 remains assigned to Service web/a" + alone, "b NoAddress: " + full,
		}},
		{"another class", nil, []Service{service("a", 3, func(s *Service) { s.Class = "metallb.io/metallb"; has("10.0.0.2")(s) }), service("b", 1, nil)}, []string{"b claims 10.0.0.3 [b] gets [10.0.0.3]"}},
		{"a Service that is being deleted", []Claim{claim("10.0.0.3", "a", "a")}, []Service{service("a", 3, both(has("10.0.0.3"), func(s *Service) { s.Deleting = true })), service("b", 1, func(s *Service) { s.Deleting = true })}, []string{}},
		{"an address of a retired pool stays", []Claim{claim("10.0.2.1", "a", "a")}, []Service{service("a", 3, has("10.0.2.1"))}, []string{}},
		{"a pool by name, whose range was retired since", []Claim{claim("10.0.2.1", "a", "a")}, []Service{service("a", 3, both(has("10.0.2.1"), asks(AnnotationPool, "public")))}, []string{}},
		{"the same, and another address by itself", []Claim{claim("10.0.2.1", "a", "a")}, []Service{service("a", 3, both(has("10.0.2.1"), asks(AnnotationPool, "public", AnnotationAddress, "10.0.0.3")))}, []string{
			"a claims 10.0.0.3 [a] gets [10.0.0.3]",
		}},
		{"an address of no pool", nil, []Service{service("a", 3, both(has("192.0.2.1"), func(s *Service) { s.Writer = "controller" }))}, []string{
			`a OtherController: 192.0.2.1 is not in any pool (public, manual, retired) and was set by "controller": muster will not announce or replace it; add a range that contains it to network.loadBalancer.pools, or request another address with muster.dev/address or muster.dev/pool`,
		}},

		{"both families", nil, []Service{service("a", 3, dual("RequireDualStack"))}, []string{"a claims 10.0.0.2 [a] claims 2001:db8::1 [a] gets [10.0.0.2 2001:db8::1]"}},
		{"both are required, and one is there", []Claim{claim("10.0.0.2", "x"), claim("10.0.0.3", "x")}, []Service{service("a", 3, dual("RequireDualStack"))}, []string{"a NoAddress: " + full}},
		{"both are preferred, and one is there", []Claim{claim("10.0.0.2", "x"), claim("10.0.0.3", "x")}, []Service{service("a", 3, dual("PreferDualStack"))}, []string{"a claims 2001:db8::1 [a] gets [2001:db8::1]"}},
		{"the second family later", []Claim{claim("2001:db8::1", "a", "a")}, []Service{service("a", 3, both(dual("PreferDualStack"), has("2001:db8::1")))}, []string{"a claims 10.0.0.2 [a] gets [10.0.0.2 2001:db8::1]"}},
		{"in another order", nil, []Service{service("a", 3, both(dual("PreferDualStack"), has("2001:db8::1", "10.0.0.2")))}, []string{"a claims 10.0.0.2 [a] claims 2001:db8::1 [a]"}},
		{"a family less", []Claim{claim("10.0.0.2", "a", "a"), claim("2001:db8::1", "a", "a")}, []Service{service("a", 3, has("10.0.0.2", "2001:db8::1"))}, []string{"a gets [10.0.0.2]", "rest 2001:db8::1"}},

		{"an address", nil, []Service{service("a", 3, asks(AnnotationAddress, "10.0.1.2"))}, []string{"a claims 10.0.1.2 [a] gets [10.0.1.2]"}},
		{"one of each family", nil, []Service{service("a", 3, both(dual("PreferDualStack"), asks("metallb.io/loadBalancerIPs", "2001:db8::9, 10.0.0.3")))}, []string{"a claims 10.0.0.3 [a] claims 2001:db8::9 [a] gets [10.0.0.3 2001:db8::9]"}},
		{"another address than it has", []Claim{claim("10.0.0.2", "a", "a")}, []Service{service("a", 3, both(has("10.0.0.2"), asks("kube-vip.io/loadbalancerIPs", "10.0.0.3")))}, []string{"a claims 10.0.0.3 [a] gets [10.0.0.3]"}},
		{"an address that another has", []Claim{claim("10.0.0.2", "a", "a")}, []Service{service("a", 3, has("10.0.0.2")), service("b", 1, func(s *Service) { s.Wanted = "10.0.0.2" })}, []string{
			"b AddressTaken: 10.0.0.2 belongs to Service web/a" + alone,
		}},
		{"an address that another had", []Claim{claim("10.0.0.2", "a")}, []Service{service("b", 1, asks("lbipam.cilium.io/ips", "10.0.0.2"))}, []string{
			"b AddressTaken: 10.0.0.2 was recently released by Service web/a and becomes available after 5 minutes",
		}},
		{"an address of a retired pool", nil, []Service{service("a", 3, asks(AnnotationAddress, "10.0.2.1"))}, []string{"a AddressRefused: 10.0.2.1 is in pool retired, which is retired"}},
		{"an address of no pool is asked for, and what it has stays", []Claim{claim("10.0.0.2", "a", "a")}, []Service{service("a", 3, both(has("10.0.0.2"), asks(AnnotationAddress, "192.0.2.1")))}, []string{
			"a AddressRefused: 192.0.2.1 is not in any pool (public, manual, retired)",
		}},
		{"a pool", nil, []Service{service("a", 3, asks("metallb.universe.tf/address-pool", "manual"))}, []string{"a claims 10.0.1.1 [a] gets [10.0.1.1]"}},
		{"a pool that is retired", nil, []Service{service("a", 3, asks(AnnotationPool, "retired"))}, []string{"a NoAddress: no pool has an IPv4 address for this Service: retired is retired"}},
		{"no such pool", nil, []Service{service("a", 3, asks(AnnotationPool, "pubic"))}, []string{`a NoAddress: pool "pubic" not found; available pools: public, manual, retired`}},
		{"an address that is not in the pool", nil, []Service{service("a", 3, asks(AnnotationPool, "public", AnnotationAddress, "10.0.1.1"))}, []string{
			`a AddressRefused: 10.0.1.1 is in pool manual, but the Service requests pool "public"`,
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			a := Assigner{Rules: rules()}
			if diff := cmp.Diff(row.want, told(a.Next(noon, row.claims, row.services))); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
}

// TestWishes: what contradicts itself is refused, and what says the same twice is not.
func TestWishes(t *testing.T) {
	for _, row := range []struct {
		name string
		make func(*Service)
		want string // the error, or nothing
	}{
		{"the same in two ways", func(s *Service) { asks("metallb.io/loadBalancerIPs", " 10.0.0.3 ")(s); s.Wanted = "10.0.0.3" }, ""},
		{"the field and an annotation", func(s *Service) { asks(AnnotationAddress, "10.0.0.3")(s); s.Wanted = "10.0.0.4" },
			`spec.loadBalancerIP requests "10.0.0.4", but muster.dev/address requests "10.0.0.3": remove one of them`},
		{"two pools", asks(AnnotationPool, "a", "metallb.io/address-pool", "b"), `muster.dev/pool requests "a", but metallb.io/address-pool requests "b": remove one of them`},
		{"two of one family", asks(AnnotationAddress, "10.0.0.3,10.0.0.4"), "muster.dev/address requests more than one IPv4 address; it accepts only one per family"},
		{"a family that it has not", asks(AnnotationAddress, "2001:db8::1"), "muster.dev/address requests 2001:db8::1, but the Service's spec.ipFamilies does not include IPv6"},
		{"no address", asks(AnnotationAddress, "10.0.0.3/32"), `muster.dev/address has invalid value "10.0.0.3/32": expected an IP address, or one per family separated by a comma`},
		{"IPv4 as IPv6", asks(AnnotationAddress, "::ffff:10.0.0.3"), `muster.dev/address has invalid value "::ffff:10.0.0.3": expected an IP address, or one per family separated by a comma`},
	} {
		s := service("a", 1, row.make)
		got := ""
		if err := wishOf(&s).err; err != nil {
			got = err.Error()
		}
		if got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

// TestSharing has MetalLB's conditions.
func TestSharing(t *testing.T) {
	port := func(protocol string, n uint16) func(*Service) {
		return func(s *Service) { s.Ports = []Port{{protocol, n}} }
	}
	local := func(app string) func(*Service) {
		return func(s *Service) { s.Local, s.Selector = true, map[string]string{"app": app} }
	}
	key := asks(AnnotationShare, "k")
	for _, row := range []struct {
		name string
		a, b func(*Service)
		want string
	}{
		{"other ports", both(key, port("TCP", 53)), both(asks("metallb.io/allow-shared-ip", "k"), port("UDP", 53)), ""},
		{"the same port", key, key, "which also uses port 80/TCP"},
		{"no key", port("UDP", 53), key, "share an address"},
		{"another key", both(key, port("UDP", 53)), asks(AnnotationShare, "l"), "share an address"},
		{"Local, the same pods", both(key, port("TCP", 53), local("dns")), both(key, port("UDP", 53), local("dns")), ""},
		{"Local, other pods", both(key, port("TCP", 53), local("dns")), both(key, port("UDP", 53), local("web")), "a different selector"},
		{"Local and Cluster", both(key, port("TCP", 53), local("dns")), both(key, port("UDP", 53)), "a different externalTrafficPolicy"},
	} {
		t.Run(row.name, func(t *testing.T) {
			s, other := service("a", 2, row.a), service("b", 1, row.b)
			pinned := []Service{s, other}
			pinned[0].Wanted, pinned[1].Wanted = "10.0.0.3", "10.0.0.3"
			got := ""
			for _, n := range (&Assigner{Rules: rules()}).Next(noon, nil, pinned).Notes {
				got += n.Text
			}
			if (got == "") != (row.want == "") || !strings.Contains(got, row.want) {
				t.Errorf("%q, want %q", got, row.want)
			}
			a := Assigner{Rules: rules()}
			shared := len(a.Next(noon, nil, []Service{s, other}).Gifts[1].Claims[0].Holders) == 2
			if shared != (row.want == "") {
				t.Errorf("they share: %v", shared)
			}
		})
	}
}

// TestLimit: routers that take ten prefixes are never asked to take eleven.
func TestLimit(t *testing.T) {
	r := RulesOf(cluster.Network{
		ElasticIPs:   []cluster.ElasticIP{{Address: netip.MustParsePrefix("192.0.2.1/32")}},
		LoadBalancer: cluster.LoadBalancer{Pools: []cluster.Pool{pool("a", "10.0.0.0/24", "2001:db8::/64")}},
	}, cluster.PlatformPacket)
	var all []Service
	for i := range 12 {
		all = append(all, service(fmt.Sprintf("s%02d", i), 60-i, nil))
	}
	all = append(all, service("six", 1, func(s *Service) { s.Families = []int{6} }))
	a := Assigner{Rules: r}
	p := a.Next(noon, nil, all)
	if len(p.Gifts) != 10 || p.Gifts[9].Service.Name != "six" || p.Waiting != 3 {
		t.Errorf("%d gifts, %d wait\n%s", len(p.Gifts), p.Waiting, strings.Join(told(p), "\n"))
	}
	if want := "the routers' limit of 10 IPv4 addresses per server, including Elastic IPs, has been reached (network.bgp.maxPrefixes)"; p.Notes[0].Text != want {
		t.Errorf("%q", p.Notes[0].Text)
	}
}

// TestRest: a freed address is given to others after five minutes, and the one that was
// freed first goes first.
func TestRest(t *testing.T) {
	a := Assigner{Rules: Rules{Pools: []cluster.Pool{pool("a", "10.0.0.2/31")}}}
	first, second := claim("10.0.0.3", "x"), claim("10.0.0.2", "y")
	if p := a.Next(noon, []Claim{first}, nil); len(p.Release) != 0 || p.Again != rest {
		t.Errorf("at once: %v, again after %s", told(p), p.Again)
	}
	if p := a.Next(noon.Add(time.Minute), []Claim{first, second}, nil); len(p.Release) != 0 || p.Again != rest-time.Minute {
		t.Errorf("after a minute: %v, again after %s", told(p), p.Again)
	}
	if diff := cmp.Diff([]string{"release 10.0.0.3"}, told(a.Next(noon.Add(rest), []Claim{first, second}, nil))); diff != "" {
		t.Errorf("after five minutes (-want +got)\n%s", diff)
	}
	if p := a.Next(noon.Add(rest+time.Second), []Claim{first, second}, nil); len(told(p)) != 0 {
		t.Errorf("a finalizer keeps it, and it is released again at once: %v", told(p))
	}
	if diff := cmp.Diff([]string{"release 10.0.0.2"}, told(a.Next(noon.Add(rest+time.Minute), []Claim{second}, nil))); diff != "" {
		t.Errorf("after six minutes (-want +got)\n%s", diff)
	}
	if diff := cmp.Diff([]string{"new claims 10.0.0.3 [new] gets [10.0.0.3]"}, told(a.Next(noon.Add(rest+2*time.Minute), nil, []Service{service("new", 0, nil)}))); diff != "" {
		t.Errorf("the next Service (-want +got)\n%s", diff)
	}
	// Who takes a claim up again begins a new rest when it goes.
	b := Assigner{Rules: a.Rules}
	b.Next(noon, []Claim{first}, nil)
	first.Version = "8"
	if p := b.Next(noon.Add(rest), []Claim{first}, nil); len(p.Release) != 0 {
		t.Errorf("a claim that was in use meanwhile: %v", told(p))
	}
}

// TestOccupied: an address whose object somebody else made is passed over for a while.
func TestOccupied(t *testing.T) {
	a := Assigner{Rules: Rules{Pools: []cluster.Pool{pool("a", "10.0.0.2/31")}}}
	a.Occupied(noon, ip("10.0.0.2"))
	for after, want := range map[time.Duration]string{0: "10.0.0.3", time.Hour: "10.0.0.2"} {
		b := a
		b.occupied = map[netip.Addr]time.Time{ip("10.0.0.2"): noon}
		if diff := cmp.Diff([]string{"s claims " + want + " [s] gets [" + want + "]"}, told(b.Next(noon.Add(after), nil, []Service{service("s", 1, nil)}))); diff != "" {
			t.Errorf("after %s (-want +got)\n%s", after, diff)
		}
	}
}

// TestOccupiedAddressOfAService: what stands in a status stays there without a claim, and is
// not claimed again and again.
func TestOccupiedAddressOfAService(t *testing.T) {
	s := service("s", 1, has("10.0.0.2"))
	a := Assigner{Rules: rules()}
	if diff := cmp.Diff([]string{"s claims 10.0.0.2 [s]"}, told(a.Next(noon, nil, []Service{s}))); diff != "" {
		t.Errorf("-want +got\n%s", diff)
	}
	a.Occupied(noon, ip("10.0.0.2"))
	if p := a.Next(noon.Add(time.Second), nil, []Service{s}); len(told(p)) != 0 {
		t.Errorf("at once again: %v", told(p))
	}
}

// TestSharersOfAMistake: a slip in what one Service asks for costs none of those that share
// its address theirs.
func TestSharersOfAMistake(t *testing.T) {
	for _, slips := range []string{"old", "new"} {
		all := []Service{
			service("old", 2, both(has("10.0.0.2"), asks(AnnotationShare, "k"))),
			service("new", 1, both(has("10.0.0.2"), asks("metallb.io/allow-shared-ip", "k"), func(s *Service) { s.Ports = []Port{{"UDP", 53}} })),
		}
		for i := range all {
			if all[i].Name == slips {
				all[i].Annotations[AnnotationAddress] = "10.0.0"
			}
		}
		a := Assigner{Rules: rules()}
		p := a.Next(noon, []Claim{claim("10.0.0.2", "old", "old", "new")}, all)
		if len(p.Gifts) != 0 || len(p.Notes) != 1 || p.Notes[0].Service.Name != slips || p.Notes[0].Reason != AddressRefused {
			t.Errorf("%s has the mistake: %v", slips, told(p))
		}
	}
}

// TestContest: after three changes by somebody else within a minute muster gives way, and
// names who it was.
func TestContest(t *testing.T) {
	mine := service("a", 3, both(has("10.0.0.2"), func(s *Service) { s.Writer = Writer }))
	theirs := service("a", 3, func(s *Service) { s.Writer = "metallb-controller" })
	claims := []Claim{claim("10.0.0.2", "a", "a")}
	for _, row := range []struct {
		every time.Duration
		times int
		way   bool
	}{{10 * time.Second, 2, false}, {10 * time.Second, 3, true}, {time.Minute, 5, false}} {
		a, now := Assigner{Rules: rules()}, noon
		for range row.times {
			a.Saw(now, []Service{mine})
			now = now.Add(row.every)
			a.Saw(now, []Service{theirs})
		}
		p := a.Next(now, claims, []Service{theirs})
		if gives := len(p.Gifts) == 0; gives != row.way {
			t.Errorf("%d times, every %s: %v", row.times, row.every, told(p))
		}
		if !row.way {
			continue
		}
		if n := p.Notes[0]; n.Reason != OtherController || !strings.Contains(n.Text, `"metallb-controller"`) || p.Again != contestPause || len(p.Rest) != 0 {
			t.Errorf("%v, again after %s", told(p), p.Again)
		}
		if p := a.Next(now.Add(contestPause), claims, []Service{theirs}); len(p.Gifts) != 1 {
			t.Errorf("after the pause: %v", told(p))
		}
	}
}

func TestStranded(t *testing.T) {
	next := rules()
	next.Pools = next.Pools[1:]
	all := []Service{service("a", 1, has("10.0.0.2")), service("b", 1, has("10.0.1.0")), service("c", 1, has("192.0.2.1"))}
	if diff := cmp.Diff([]string{"web/a (10.0.0.2)"}, rules().Stranded(next, all)); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
}
