package firewall

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

func nftListing(t *testing.T, flags ...string) string {
	t.Helper()
	return namespace{}.run(t, "", slices.Concat([]string{"nft"}, flags, []string{"list", "table", "inet", Table})...)
}

// checkListing compares what muster prints with what nft prints.
func checkListing(t *testing.T, name string) {
	t.Helper()
	got, err := List(t.Context())
	if diff := cmp.Diff(nftListing(t), got); err != nil || diff != "" {
		t.Errorf("%s: %v (-nft +muster):\n%s", name, err, diff)
	}
}

func keeperOf(t *testing.T, f plan.Firewall) *Keeper {
	k := New(filepath.Join(t.TempDir(), "firewall.json"), slog.New(slog.DiscardHandler))
	k.Set(f)
	return k
}

func pass(t *testing.T, k *Keeper) {
	t.Helper()
	if _, err := k.pass(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// transactions returns the number of transactions that the kernel commits during f.
func transactions(t *testing.T, f func()) uint32 {
	t.Helper()
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	generation := func() uint32 {
		r := reader{conn: conn}
		replies := r.get(unix.NFT_MSG_GETGEN, 0)
		if len(replies) != 1 {
			t.Fatalf("reading the generation: %v", r.err)
		}
		return replies[0].uint32(unix.NFTA_GEN_ID)
	}
	before := generation()
	f()
	return generation() - before
}

func TestListingMatchesNft(t *testing.T) {
	needNamespace(t)
	all := plans(t)
	delete(all, "off")
	for name, prefixes := range map[string]string{
		"adjacent":              "185.1.2.0/24 185.1.3.0/24 185.1.4.0/24",
		"overlapping":           "185.1.0.0/16 185.1.2.0/24 185.1.0.0/24 185.1.255.255/32 9.9.9.9/32",
		"single addresses":      "9.9.9.9/32 1.1.1.1/32 2a02::1/128 2a02::3/128",
		"both ends":             "0.0.0.0/8 255.255.255.255/32 ::/16 ff00::/8",
		"two halves":            "0.0.0.0/1 128.0.0.0/1 ::/1 8000::/1",
		"an unaligned prefix":   "100.64.0.0/10 2a02:100::/29",
		"a family without rule": "2a02::1/128",
	} {
		f := order(t, "")
		f.Trusted = nil
		for p := range strings.FieldsSeq(prefixes) {
			f.Trusted = append(f.Trusted, prefix(p))
		}
		all[name] = f
	}
	for name, f := range all {
		load(t, f)
		checkListing(t, name)
		if diff := cmp.Diff(tableFor(f).String(), nftListing(t, "--stateless")); diff != "" {
			t.Errorf("%s (-planned +nft):\n%s", name, diff)
		}
	}
}

// TestLargeTable exceeds the length of a netlink attribute and the default socket buffers.
func TestLargeTable(t *testing.T) {
	s := newSite(t)
	f := order(t, "")
	for i := range 3000 { // even addresses, so that none are merged; all sort before the clients
		four, six := addr("185.0.0.0").As4(), addr("2a02::").As16()
		binary.BigEndian.PutUint16(four[2:], uint16(2*i))
		binary.BigEndian.PutUint16(six[6:], uint16(2*i))
		f.Trusted = append(f.Trusted, netip.PrefixFrom(netip.AddrFrom4(four), 32), netip.PrefixFrom(netip.AddrFrom16(six), 64))
	}
	f.Trusted = append(f.Trusted, netip.PrefixFrom(client6, 127))
	for i := range uint16(500) {
		f.Allow = append(f.Allow, cluster.Opening{Port: nodePort - 80 + 499 - i, From: []netip.Prefix{prefix("185.1.2.0/24"), prefix("198.51.100.0/24")}})
	}
	k := keeperOf(t, f)
	if n := transactions(t, func() { pass(t, k); pass(t, k) }); n != 1 {
		t.Errorf("writing the table took %d transactions, want 1", n)
	}
	check(t, s, []attempt{
		{"the last trusted range", outside, "tcp", client6, public6, 10250, true},
		{"an untrusted IPv6 address", outside, "tcp", otherPod6, public6, 10250, false},
		{"another server", outside, "tcp", peer, private, 10250, true},
		{"an open NodePort", outside, "tcp", client, public, nodePort, true},
		{"a protected port", outside, "tcp", client, public, 10250, false},
	}, func(a attempt) bool { return a.pass })
	if got := listing(t); got != tableFor(f).String() {
		t.Error("the kernel's table differs from the planned one")
	}
	checkListing(t, "after traffic")
}

func TestDriftIsRepaired(t *testing.T) {
	needNamespace(t)
	f := order(t, "")
	k := keeperOf(t, f)
	pass(t, k)
	const input = "flush chain inet muster input; add rule inet muster input %s jump guard; add rule inet muster input udp dport 9760 jump guard"
	const ports = "{ 2379-2381, 6443, 9760-9763, 10250 }"
	for _, tt := range []struct {
		change string
		drift  bool
	}{
		{fmt.Sprintf(input, "tcp dport "+ports), false},
		{fmt.Sprintf(input, "tcp dport != "+ports), true},
		{fmt.Sprintf(input, "tcp sport "+ports), true},
		{fmt.Sprintf(input, "tcp dport { 2379-2381, 6443, 9760-9763, 10251 }"), true},
		{fmt.Sprintf(input, "tcp dport "+ports+" limit rate 1/hour"), true},
		{fmt.Sprintf(input, "tcp dport "+ports+" osf name \"Linux\""), true},
		{"add table inet muster { flags dormant; }", true},
		{"add chain inet muster input { policy drop; }", true},
		{"add chain inet muster other { type filter hook input priority 5; policy drop; }", true},
		{"add chain inet muster other; insert rule inet muster guard goto other", true},
		{"add set inet muster s { type ipv4_addr; }; insert rule inet muster guard ip saddr @s accept", true},
		{"insert rule inet muster guard ip saddr . tcp dport { 1.1.1.1 . 22, 2.2.2.0/24 . 80 } accept", true},
		{"insert rule inet muster guard ip saddr vmap { 1.1.1.1 : accept }", true},
		{"insert rule inet muster guard ip saddr & 255.0.255.0 == 1.0.1.0 meta mark set 1", true},
		{"flush chain inet muster forward; delete chain inet muster forward", true},
	} {
		namespace{}.run(t, "", "nft", tt.change)
		if there, right, err := k.Look(t.Context(), f); err != nil || !there || right == tt.drift {
			t.Errorf("%s: Look returned %t, %t, %v", tt.change, there, right, err)
		}
		pass(t, k)
		if diff := cmp.Diff(tableFor(f).String(), nftListing(t, "--stateless")); diff != "" {
			t.Errorf("%s: not repaired (-want +got):\n%s", tt.change, diff)
		}
	}
}

// TestOtherTablesAreIgnored includes tables that share the family, the name or a chain's name.
func TestOtherTablesAreIgnored(t *testing.T) {
	needNamespace(t)
	var script strings.Builder
	for _, name := range []string{"inet kube-proxy", "ip muster", "inet muster2"} {
		fmt.Fprintf(&script, "add table %[1]s\nadd chain %[1]s guard\nadd rule %[1]s guard osf name \"Linux\" accept\n", name)
		for i := range 300 {
			fmt.Fprintf(&script, "add chain %[1]s s%[2]d\nadd rule %[1]s s%[2]d numgen random mod 2 vmap { 0 : drop, 1 : goto guard }\n", name, i)
		}
	}
	var server namespace
	server.run(t, script.String(), "nft", "--file", "-")
	t.Cleanup(func() { server.run(t, "", "nft", "flush", "ruleset") })
	if _, err := Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := server.run(t, "", "nft", "list", "ruleset")
	pass(t, keeperOf(t, order(t, "")))
	checkListing(t, "beside other tables")
	if removed, err := Remove(t.Context()); err != nil || !removed {
		t.Errorf("Remove returned %t, %v", removed, err)
	}
	if server.run(t, "", "nft", "list", "ruleset") != before {
		t.Error("the other tables changed")
	}
}

// TestRejectedBatchKeepsTheTable provokes ENOENT, as a missing module does, with a missing chain.
func TestRejectedBatchKeepsTheTable(t *testing.T) {
	needNamespace(t)
	load(t, order(t, ""))
	before := listing(t)
	err := kernel{}.Replace(t.Context(), &table{chains: portChains(order(t, ""))})
	if !errors.Is(err, errUnsupported) || strings.Contains(err.Error(), "\n") {
		t.Errorf("got error %q, want one line about kernel modules", err)
	}
	if diff := cmp.Diff(before, listing(t)); diff != "" {
		t.Errorf("the table changed (-before +after):\n%s", diff)
	}
}

func TestIntervalsKeepTheirValues(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var list []interval
		for _, first := range rapid.SliceOfN(rapid.Byte(), 1, 12).Draw(t, "starts") {
			list = append(list, interval{[]byte{first}, []byte{rapid.ByteRange(first, 255).Draw(t, "last")}})
		}
		merged := merge(list)
		for value := range 256 {
			contains := func(i interval) bool { return int(i.first[0]) <= value && value <= int(i.last[0]) }
			if slices.ContainsFunc(list, contains) != slices.ContainsFunc(merged, contains) {
				t.Fatalf("%v and %v differ at %d", list, merged, value)
			}
		}
		for n := 1; n < len(merged); n++ {
			if int(merged[n].first[0]) <= int(merged[n-1].last[0])+1 {
				t.Fatalf("intervals overlap or touch: %v", merged)
			}
		}
		if diff := cmp.Diff(merged, fromElements(toElements(merged)), cmp.AllowUnexported(interval{})); diff != "" {
			t.Fatalf("set elements (-written +read):\n%s", diff)
		}
	})
}

// TestNoPacketPassesDuringReplacement sends a stream of packets to a protected port.
func TestNoPacketPassesDuringReplacement(t *testing.T) {
	s := newSite(t)
	f := order(t, "")
	load(t, f)
	var conn net.Conn
	var err error
	s.outside.do(func() {
		conn, err = net.DialUDP("udp", &net.UDPAddr{IP: client.AsSlice()}, &net.UDPAddr{IP: public.AsSlice(), Port: 9760})
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, stop := context.WithCancel(t.Context())
	var sender sync.WaitGroup
	sender.Go(func() {
		for ctx.Err() == nil {
			conn.Write([]byte{1})
		}
	})
	for range 30 {
		load(t, f)
	}
	stop()
	sender.Wait()
	conn.SetReadDeadline(time.Now().Add(closed))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a packet reached the port (%v)", err)
	}
}
