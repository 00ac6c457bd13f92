package kernel

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/test/netns"
)

func TestMain(m *testing.M) { netns.Main(m, nil) }

func TestIgnoreRenewals(t *testing.T) {
	netns.Need(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	eth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: "eth1"}
	must(netlink.LinkAdd(eth))
	lo, err := netlink.LinkByName("lo")
	must(err)
	s, err := nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR)
	must(err)
	defer s.Close()
	must(IgnoreRenewals(s.GetFd()))
	must(s.SetReceiveTimeout(&unix.Timeval{Sec: 30}))

	var want []netip.Addr
	for _, c := range []struct {
		link      netlink.Link
		prefix    string
		preferred int
		reported  bool
	}{
		{eth, "192.0.2.50/32", 0, false}, {eth, "192.0.2.50/32", 0, false},
		{eth, "2001:db8::50/128", 0, false}, {eth, "2001:db8::50/128", 0, false},
		{eth, "192.0.2.1/24", 0, true}, {eth, "192.0.2.2/32", 60, true}, {lo, "2001:db8::1/128", 0, true},
	} {
		a, err := netlink.ParseAddr(c.prefix)
		must(err)
		a.ValidLft, a.PreferedLft, a.Flags = 600, c.preferred, unix.IFA_F_NODAD
		must(netlink.AddrReplace(c.link, a))
		if c.reported {
			want = append(want, netip.MustParsePrefix(c.prefix).Addr())
		}
	}
	var got []netip.Addr
	for len(got) < len(want) {
		messages, _, err := s.Receive()
		must(err)
		attributes, err := nl.ParseRouteAttrAsMap(messages[0].Data[unix.SizeofIfAddrmsg:])
		must(err)
		addr, _ := netip.AddrFromSlice(attributes[unix.IFA_ADDRESS].Value)
		got = append(got, addr)
	}
	if !slices.Equal(got, want) {
		t.Errorf("events for %v, want %v", got, want)
	}
}
