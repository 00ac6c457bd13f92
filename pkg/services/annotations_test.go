package services

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
)

const (
	calicoIPs    = "projectcalico.org/loadBalancerIPs"
	calicoPools  = "projectcalico.org/ipv4pools"
	ciliumIPs    = "lbipam.cilium.io/ips"
	ciliumKey    = "lbipam.cilium.io/sharing-key"
	ciliumAcross = "lbipam.cilium.io/sharing-cross-namespace"
)

func migrationRules() Rules {
	manual := pool("manual", "10.0.1.8/30", "10.0.1.16/30", "2001:db8:1::8/126")
	manual.Manual = true
	return Rules{Pools: []cluster.Pool{pool("public", "10.0.0.8/29", "2001:db8::8/125"), manual}}
}

// annotated sets the annotations that a Service has after it is read from the API.
func annotated(pairs ...string) func(*Service) {
	return func(s *Service) {
		asks(pairs...)(s)
		text, _ := json.Marshal(s.Annotations)
		var read Service
		if err := json.Unmarshal(fmt.Appendf(nil, `{"metadata":{"namespace":"a","name":"a","uid":"a","resourceVersion":"1","annotations":%s}}`, text), &read); err != nil {
			panic(err)
		}
		s.Annotations = read.Annotations
	}
}

func wanted(address string) func(*Service) { return func(s *Service) { s.Wanted = address } }

// converge applies one plan to the Services, checks that the next plan changes nothing, and returns the first.
func converge(t *testing.T, r Rules, all []Service) Plan {
	t.Helper()
	a := Assigner{Rules: r}
	first := a.Next(noon, nil, all)
	claims := map[netip.Addr]Claim{}
	for _, g := range first.Gifts {
		for _, c := range g.Claims {
			claims[c.Address] = c
		}
		if g.Addresses != nil {
			g.Service.Addresses = g.Addresses
		}
	}
	if next := a.Next(noon, slices.Collect(maps.Values(claims)), all); len(next.Gifts) > 0 {
		t.Errorf("the second plan makes changes: %q", told(next))
	}
	return first
}

func TestAnnotations(t *testing.T) {
	dualStack := dual("RequireDualStack")
	for _, row := range []struct {
		name      string
		service   func(*Service)
		addresses string
		event     string // the start of the only event
	}{
		{"Calico's address", annotated(calicoIPs, ` [ "10.0.0.13" ] `), "10.0.0.13", ""},
		{"Calico's address without brackets", annotated(calicoIPs, "10.0.0.13"), "10.0.0.13", ""},
		{"Calico's addresses of both families", both(dualStack, annotated(calicoIPs, `["2001:DB8::A","10.0.0.13"]`)), "10.0.0.13,2001:db8::a", ""},
		{"Calico's empty list", annotated(calicoIPs, "[]"), "10.0.0.8", ""},
		{"invalid JSON", both(has("10.0.0.9"), annotated(calicoIPs, "['10.0.0.13']")), "10.0.0.9", "AddressRefused: " + calicoIPs + " has invalid value"},
		{"Calico's pools in order", annotated(calicoPools, `["Manual", "public"]`), "10.0.1.8", ""},
		{"an address in Calico's second pool stays", both(has("10.0.0.9"), annotated(calicoPools, `["manual","public"]`)), "10.0.0.9", ""},
		{"an address outside Calico's pools moves", both(has("10.0.0.9"), annotated(calicoPools, `["manual"]`)), "10.0.1.8", ""},
		{"Calico's pool as a CIDR", annotated(calicoPools, `["10.0.1.16/30"]`), "10.0.1.16", ""},
		{"a CIDR around ranges", annotated(calicoPools, `["10.0.1.0/24"]`), "10.0.1.8", ""},
		{"a CIDR within a range", annotated(calicoPools, `["10.0.0.12/30"]`), "10.0.0.12", ""},
		{"a rendered Calico pool", annotated(calicoPools, `["manual-2"]`), "10.0.1.16", ""},
		{"an unknown Calico pool", both(has("10.0.0.9"), annotated(calicoPools, `["manual","old"]`)), "10.0.0.9", `NoAddress: pool "old" not found`},
		{"Calico's pools for one family", both(dualStack, annotated("projectcalico.org/ipv6pools", `["manual"]`)), "10.0.0.8,2001:db8:1::8", ""},
		{"Calico's address overrides its pools", annotated(calicoIPs, `["10.0.0.13"]`, calicoPools, `["manual"]`), "10.0.0.13", ""},
		{"a pool that Calico lists", annotated(AnnotationPool, "manual", calicoPools, `["public","manual"]`), "10.0.1.8", ""},
		{"a pool that Calico does not list", annotated(AnnotationPool, "public", calicoPools, `["manual"]`), "10.0.0.8", "AnnotationIgnored: " + calicoPools + " is ignored"},

		{"Cilium's alias", annotated("io.cilium/lb-ipam-ips", "10.0.0.13\n"), "10.0.0.13", ""},
		{"Cilium's alias is overridden", annotated("io.cilium/lb-ipam-ips", "10.0.0.13", ciliumIPs, "10.0.0.14"), "10.0.0.14", "AnnotationIgnored: io.cilium/lb-ipam-ips is ignored"},
		{"several addresses", annotated(ciliumIPs, "10.0.0.14, 10.0.0.13"), "10.0.0.13,10.0.0.14", ""},
		{"several addresses stay", both(has("10.0.0.14", "10.0.0.13"), annotated(ciliumIPs, "10.0.0.13,10.0.0.14")), "10.0.0.14,10.0.0.13", ""},
		{"several addresses survive a mistake", both(has("10.0.0.13", "10.0.0.14"), annotated(ciliumIPs, "10.0.0.13,10.0.0")), "10.0.0.13,10.0.0.14", "AddressRefused: "},
		{"one of several addresses is removed", both(has("10.0.0.13", "10.0.0.14"), annotated(ciliumIPs, "10.0.0.14")), "10.0.0.14", ""},
		{"one of several addresses is in no pool", annotated(ciliumIPs, "10.0.0.13,192.0.2.1"), "10.0.0.13", "AddressRefused: 192.0.2.1 is not in any pool"},
		{"too many addresses", annotated(ciliumIPs, strings.Repeat("10.0.0.13,", 65)), "", "AddressRefused: " + ciliumIPs + " lists 65"},
		{"namespaces beside a cluster-wide key", annotated(AnnotationShare, "k", ciliumAcross, "a"), "10.0.0.8", "AnnotationIgnored: " + ciliumAcross + " does not restrict"},

		{"kube-vip's dual-stack Service", both(dualStack, wanted("10.0.0.13"), annotated(kubeVIPAddresses, "10.0.0.13,2001:db8::a")), "10.0.0.13,2001:db8::a", ""},
		{"DHCP", both(wanted("0.0.0.0"), annotated(kubeVIPAddresses, "0.0.0.0")), "10.0.0.8", "AnnotationIgnored: " + kubeVIPAddresses + " requests an address from DHCP"},
		{"a leased address stays", both(wanted("0.0.0.0"), has("10.0.0.13")), "10.0.0.13", "AnnotationIgnored: spec.loadBalancerIP requests an address from DHCP"},
		{"unsupported", both(has("10.0.0.13"), annotated("kube-vip.io/egress", "True")), "10.0.0.13", "AnnotationIgnored: kube-vip.io/egress is not supported"},
		{"unsupported and off", annotated("kube-vip.io/ignore", "False"), "10.0.0.8", ""},

		{"a pool in capitals", annotated("metallb.io/address-pool", " MANUAL ", AnnotationPool, "manual"), "10.0.1.8", ""},
		{"all projects agree", annotated(calicoIPs, `["10.0.0.13"]`, ciliumIPs, "10.0.0.13", "io.cilium/lb-ipam-ips", " 10.0.0.13", "metallb.io/loadBalancerIPs", "10.0.0.13"), "10.0.0.13", ""},
		{"two projects conflict", both(has("10.0.0.14"), annotated(calicoIPs, `["10.0.0.13"]`, AnnotationAddress, "10.0.0.14")), "10.0.0.14", `AddressRefused: muster.dev/address requests "10.0.0.14", but`},
		{"written by controllers", annotated("metallb.io/ip-allocated-from-pool", "manual", kubeVIPHost, "w1", "kube-vip.io/requestedIP", "10.0.0.13"), "10.0.0.8", ""},
		{"other features", annotated("service.cilium.io/shared", "true", "io.cilium/global-service", "true", "cluster.dev/pool", "a", "example.net/address", "a"), "10.0.0.8", ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			all := []Service{service("a", 1, row.service)}
			p := converge(t, migrationRules(), all)
			if got := joined(all[0].Addresses); got != row.addresses {
				t.Errorf("addresses %q, want %q", got, row.addresses)
			}
			events := told(Plan{Notes: p.Notes})
			if len(events) != min(1, len(row.event)) || row.event != "" && !strings.HasPrefix(events[0], "a "+row.event) {
				t.Errorf("events %q, want %q", events, row.event)
			}
		})
	}
}

func TestUnknownAnnotations(t *testing.T) {
	const generic = "muster.dev/pool or muster.dev/share"
	for key, remedy := range map[string]string{
		"muster.dev/addrexs":              AnnotationAddress,
		"msuter.dev/pool":                 AnnotationPool,
		"muster.io/share":                 AnnotationShare,
		"muster.dev/ip":                   generic,
		"metallb.universe.tf/new":         generic,
		"io.cilium/lb-ipam-pool":          generic,
		"MetalLB.io/address-pool":         "metallb.io/address-pool",
		"kube-vip.io/loadBalancerIPs":     kubeVIPAddresses,
		"projectcalico.org/IPv6Pools":     "projectcalico.org/ipv6pools",
		"cni.projectcalico.org/ipv6pools": "projectcalico.org/ipv6pools",
	} {
		all := []Service{service("a", 1, both(has("10.0.0.9"), annotated(key, "10.0.0.13")))}
		p := converge(t, migrationRules(), all)
		if len(p.Notes) != 1 || p.Notes[0].Reason != AnnotationIgnored || !strings.HasSuffix(p.Notes[0].Text, remedy) || p.Waiting != 0 || joined(all[0].Addresses) != "10.0.0.9" {
			t.Errorf("%s: %q, %d waiting; want one warning that ends in %s", key, told(p), p.Waiting, remedy)
		}
	}
}

func TestWarningsAreLimited(t *testing.T) {
	var pairs []string
	for i := range 100 {
		pairs = append(pairs, fmt.Sprint("muster.dev/x", i), "")
	}
	p := converge(t, migrationRules(), []Service{
		service("ours", 1, annotated(pairs...)),
		service("other-class", 1, both(annotated(pairs...), func(s *Service) { s.Class = "calico" })),
		service("deleted", 1, both(annotated(pairs...), func(s *Service) { s.Deleting = true })),
	})
	if len(p.Notes) != maxWarnings {
		t.Errorf("%q, want %d warnings", told(p), maxWarnings)
	}
}

func TestSeveralAddressesRespectThePrefixLimit(t *testing.T) {
	r := migrationRules()
	r.Limit = 2
	all := []Service{service("a", 1, annotated(ciliumIPs, "10.0.0.9,10.0.0.10,10.0.0.11"))}
	if p := converge(t, r, all); len(all[0].Addresses) != 2 || p.Waiting != 1 {
		t.Errorf("%q, %d waiting", told(p), p.Waiting)
	}
}

func TestConsentToSharing(t *testing.T) {
	const address, pods = "10.0.0.13", "lbipam.cilium.io/sharing-permit-different-pods"
	cilium := func(more ...string) func(*Service) { return annotated(append(more, ciliumKey, "dns")...) }
	kubeVIP := func(more ...string) func(*Service) { return annotated(append(more, kubeVIPAddresses, address)...) }
	away := func(s *Service) { s.Namespace = "other" }
	local := func(s *Service) { s.Local, s.Selector = true, map[string]string{"app": s.Name} }
	for _, row := range []struct {
		name         string
		a, b         func(*Service)
		stays, joins bool // b shares with a if it has the address already, and if it is new
	}{
		{"Cilium", cilium(), cilium(), true, true},
		{"Cilium's alias", cilium(), annotated("io.cilium/lb-ipam-sharing-key", " dns "), true, true},
		{"keys are case-sensitive", cilium(), annotated(ciliumKey, "DNS"), false, false},
		{"Cilium across namespaces", cilium(), both(away, cilium()), false, false},
		{"only the newcomer consents", cilium(), both(away, cilium(ciliumAcross, "*")), false, false},
		{"only the owner consents", cilium(ciliumAcross, "*"), both(away, cilium()), false, false},
		{"both consent", cilium(ciliumAcross, "x, Other"), both(away, cilium("io.cilium/lb-ipam-sharing-cross-namespace", "*")), true, true},
		{"consent to a third namespace", cilium(ciliumAcross, "others"), both(away, cilium(ciliumAcross, "web")), false, false},
		{"muster's key does not bypass Cilium's namespaces", cilium(), both(away, annotated(AnnotationShare, "dns")), false, false},
		{"muster's key replaces Cilium's", cilium(), annotated(AnnotationShare, "dns"), true, true},
		{"MetalLB across namespaces", annotated(AnnotationShare, "k"), both(away, annotated("metallb.universe.tf/allow-shared-ip", "k")), true, true},
		{"different pods", both(local, cilium(pods, "true")), both(local, cilium(pods, "true")), true, true},
		{"different pods, permitted by one", both(local, cilium()), both(local, cilium(pods, "true")), false, false},
		{"kube-vip", kubeVIP(), kubeVIP(), true, true},
		{"kube-vip without its cloud provider", both(wanted(address), annotated(kubeVIPHost, "w1")), both(wanted(address), annotated(kubeVIPHost, "w1")), true, true},
		{"kube-vip across namespaces", kubeVIP(), both(away, kubeVIP()), true, false},
		{"kube-vip with the same port", kubeVIP(), both(kubeVIP(), func(s *Service) { s.Ports = []Port{{"TCP", 80}} }), false, false},
		{"kube-vip with different keys", kubeVIP(AnnotationShare, "k"), kubeVIP(AnnotationShare, "l"), false, false},
		{"kube-vip and another request", annotated(AnnotationAddress, address), kubeVIP(), false, false},
		{"the same address without kube-vip", wanted(address), wanted(address), false, false},
	} {
		udp := func(s *Service) { s.Ports = []Port{{"UDP", 53}} }
		for _, state := range []struct {
			name string
			b    func(*Service)
			want bool
		}{{"assigned", has(address), row.stays}, {"new", both(), row.joins}, {"requesting", wanted(address), row.joins}} {
			t.Run(row.name+"/"+state.name, func(t *testing.T) {
				all := []Service{service("a", 2, both(has(address), row.a)), service("b", 1, both(udp, state.b, row.b))}
				p := converge(t, migrationRules(), all)
				if joined(all[0].Addresses) != address || (joined(all[1].Addresses) == address) != state.want || state.want && len(p.Notes) > 0 {
					t.Errorf("%q, want shared: %v", told(p), state.want)
				}
			})
		}
	}
}

func TestAnnotationsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/network.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| meaning | annotations | value |\n|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	documented, want := map[string]meaning{}, map[string]meaning{}
	for row := range strings.Lines(table) {
		cells := strings.Split(row, "|")
		for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[2], -1) {
			documented[m[1]] += meaning(strings.TrimSpace(cells[1]))
		}
	}
	for _, a := range annotations {
		want[a.key] += a.meaning
	}
	if diff := cmp.Diff(want, documented); diff != "" {
		t.Errorf("(-code +docs/network.md)\n%s", diff)
	}
}
