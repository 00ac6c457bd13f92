package firewall

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/plan"
)

// publicOrder returns the firewall of a server with a public node address.
func publicOrder(t *testing.T, firewall string, members ...netip.Addr) plan.Firewall {
	t.Helper()
	f := order(t, "    nodeAddress: public\n    podNetwork: flannel\n    podEncryption: wireguard\n"+firewall)
	f.Members = members
	return f
}

// A member and a stranger share the server's subnet.
var (
	fellow, neighbour   = addr("147.75.100.20"), addr("147.75.100.21")
	fellow6, neighbour6 = addr("2604:1380:1:4f00::20"), addr("2604:1380:1:4f00::21")
)

func newPublicSite(t *testing.T) site {
	s := newSite(t)
	var server namespace
	server.ip(t, "link set pods down", "link set pods name cni0", "link set cni0 up", "route add 147.75.100.0/24 dev up0", "route add 2604:1380:1:4f00::/64 dev up0")
	t.Cleanup(func() { server.ip(t, "link set cni0 down", "link set cni0 name pods") })
	s.outside.ip(t, "addr add 147.75.100.20/24 dev up1", "addr add 147.75.100.21/24 dev up1",
		"addr add 2604:1380:1:4f00::20/64 dev up1 nodad", "addr add 2604:1380:1:4f00::21/64 dev up1 nodad")
	server.echo(t, 51820)
	s.outside.ip(t, "route add 147.75.100.200/32 via 147.75.100.3")
	s.pod.echo(t, 9761)
	return s
}

func TestOnlyMembersAreAdmitted(t *testing.T) {
	s := newPublicSite(t)
	attempts := []attempt{
		{"a member, WireGuard", outside, "udp", fellow, public, 51820, true},
		{"a neighbour, WireGuard", outside, "udp", neighbour, public, 51820, false},
		{"a new server, gossip", outside, "udp", neighbour, public, 9760, true},
		{"a neighbour routes to a pod", outside, "tcp", neighbour, pod, podPort, false},
		{"a neighbour routes to a pod, at an open port", outside, "tcp", neighbour, pod, 9761, false},
		{"a member routes to a pod", outside, "tcp", fellow, pod, podPort, true},
		{"a neighbour, a Service at the node's address", outside, "tcp", neighbour, public, 8000, true},
		{"a neighbour, a Service at a pool address", outside, "tcp", neighbour, addr("147.75.100.200"), 8000, true},
		{"a pod connects to the outside", inPod, "tcp", pod, client, 443, true},
		{"a neighbour, the endpoint", outside, "tcp", neighbour, eip, 6443, true},
	}
	for _, port := range []uint16{2379, 2380, 6443, 9763, 10250, nodePort} {
		attempts = append(attempts,
			attempt{"a member", outside, "tcp", fellow, public, port, true},
			attempt{"a trusted client", outside, "tcp", client, public, port, true},
			attempt{"a neighbour", outside, "tcp", neighbour, public, port, false},
			attempt{"a neighbour with a private address from discovery", outside, "tcp", peer, public, port, false},
			attempt{"a neighbour with a pod address", outside, "tcp", otherPod, public, port, false})
		if port != nodePort {
			attempts = append(attempts,
				attempt{"a pod", inPod, "tcp", pod, public, port, true},
				attempt{"the server itself", itself, "tcp", public, public, port, true},
				attempt{"a member, IPv6", outside, "tcp", fellow6, public6, port, true},
				attempt{"a neighbour, IPv6", outside, "tcp", neighbour6, public6, port, false})
		}
	}
	for _, port := range []uint16{ssh, 9760, 9761, 9762} {
		attempts = append(attempts, attempt{"a new server", outside, "tcp", neighbour, public, port, true})
	}
	check(t, s, attempts, func(attempt) bool { return true }) // without the table, every attempt succeeds
	load(t, publicOrder(t, "    firewall: {trusted: [185.1.2.3/32]}\n", fellow, fellow6))
	check(t, s, attempts, func(a attempt) bool { return a.pass })
}

func TestRemovedMemberLosesItsConnections(t *testing.T) {
	s := newPublicSite(t)
	k := keeperOf(t, publicOrder(t, "", fellow, neighbour))
	pass(t, k)
	kept, err := s.outside.dial("tcp", fellow, netip.AddrPortFrom(public, 2379), open)
	if err != nil {
		t.Fatal(err)
	}
	defer kept.Close()
	removed, err := s.outside.dial("tcp", neighbour, netip.AddrPortFrom(public, 2379), open)
	if err != nil {
		t.Fatal(err)
	}
	defer removed.Close()
	k.Set(publicOrder(t, "", fellow))
	pass(t, k)
	if err := talk(kept, open); err != nil {
		t.Errorf("the remaining member: %v", err)
	}
	if talk(removed, closed) == nil {
		t.Error("the removed member's connection still works")
	}
}

func TestMembersChangeWithoutReplacingTheTable(t *testing.T) {
	needNamespace(t)
	var members []netip.Addr
	for i := range 1000 {
		members = append(members, addr(fmt.Sprintf("147.75.%d.%d", i/250, i%250+1)), addr(fmt.Sprintf("2604:1380:%x::2", i)))
	}
	k := keeperOf(t, publicOrder(t, ""))
	pass(t, k)
	filter := counted{loads: make(chan string, 10)}
	k.filter = filter
	var server namespace
	for _, step := range []struct {
		name, drift  string
		members      []netip.Addr
		transactions uint32
	}{
		{"three members", "", members[:6], 1},
		{"1,000 members", "", members, 1},
		{"no change", "", members, 0},
		{"one removed", "", members[2:], 1},
		{"an element added manually", "add element inet muster members4 { 9.9.9.9 }", members[2:], 1},
		{"a set flushed", "flush set inet muster members6", members[2:], 1},
		{"none", "", nil, 1},
	} {
		server.run(t, step.drift, "nft", "-f", "-")
		f := publicOrder(t, "", step.members...)
		k.Set(f)
		if n := transactions(t, func() { pass(t, k) }); n != step.transactions || len(filter.loads) > 0 {
			t.Fatalf("%s: %d transactions and %d replacements, want %d and 0", step.name, n, len(filter.loads), step.transactions)
		}
		if diff := cmp.Diff(tableFor(f).String(), nftListing(t, "--stateless")); diff != "" {
			t.Fatalf("%s (-planned +nft):\n%s", step.name, diff)
		}
		checkListing(t, step.name)
		if _, right, err := k.Look(t.Context(), publicOrder(t, "")); err != nil || !right {
			t.Errorf("%s: Look reports drift to a caller that does not know the members: %v", step.name, err)
		}
	}
}

func TestInstallKeepsAnExistingTable(t *testing.T) {
	needNamespace(t)
	load(t, plan.Firewall{})
	first := publicOrder(t, "", fellow, fellow6)
	for _, f := range []plan.Firewall{first, publicOrder(t, "")} {
		if err := Install(t.Context(), f); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(tableFor(first).String(), nftListing(t, "--stateless")); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
}
