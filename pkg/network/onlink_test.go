package network

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/plan"
)

func (k *fakeKernel) ListLinks() (links []device.Link, _ error) {
	for link, p := range k.subnets {
		links = append(links, device.Link{Name: fmt.Sprint("link", link), Addresses: []netip.Prefix{p}})
	}
	return links, nil
}

func TestRulesForLinkPools(t *testing.T) {
	w := kernelWorld(t)
	must(t, netlink.AddrAdd(mustLink(t, "up0"), &netlink.Addr{IPNet: ipNet(prefix("192.168.1.11/24"))}))
	r := w.reconciler(t)
	for _, tt := range []struct {
		name   string
		strays []plan.Stray
		want   string
	}{
		{"by subnet", []plan.Stray{{To: prefix("192.168.1.200/29")}, {To: prefix("192.168.1.201/32"), Silent: true}},
			"[to 192.168.1.201/32 iif up0 blackhole to 192.168.1.200/29 iif up0 unreachable]"},
		{"by name", []plan.Stray{{To: prefix("fd00:20::/120"), Interface: "up1"}}, "[to fd00:20::/120 iif up1 unreachable]"},
		{"in no subnet", []plan.Stray{{To: prefix("192.168.2.200/29")}}, "[]"},
	} {
		r.Reject(tt.strays)
		must(t, r.Apply(t.Context(), plan.Network{}))
		if got, err := w.table.ListRules(); err != nil || fmt.Sprint(got) != tt.want {
			t.Errorf("%s: rules %v, %v; expected %s", tt.name, got, err, tt.want)
		}
	}
}

func TestSharedAddresses(t *testing.T) {
	kernelWorld(t)
	up := mustLink(t, "up0")
	add := func(p string, lifetime int) {
		must(t, netlink.AddrAdd(up, &netlink.Addr{IPNet: ipNet(prefix(p)), ValidLft: lifetime, Flags: unix.IFA_F_NODAD}))
	}
	own := func() (addresses []string) {
		links, err := Links(nil)
		must(t, err)
		for _, p := range links[slices.IndexFunc(links, func(l device.Link) bool { return l.Name == "up0" })].Addresses {
			addresses = append(addresses, p.String())
		}
		return addresses
	}
	before := own()
	add("192.168.1.50/32", 5)
	add("fd00:20::50/128", 5)
	if got := own(); !slices.Equal(got, before) {
		t.Errorf("with expiring Elastic IPs, the server's own addresses are %v, expected %v", got, before)
	}
	add("192.168.1.51/32", math.MaxUint32)
	add("fd00:20::51/128", math.MaxUint32)
	must(t, RemoveSharedAddresses([]netip.Addr{ip("192.168.1.51"), ip("fd00:20::51"), ip("10.98.0.1"), ip("192.168.1.52")}))
	if got := own(); !slices.Equal(got, before) {
		t.Errorf("after removing the permanent Elastic IPs, the addresses are %v, expected %v", got, before)
	}
}
