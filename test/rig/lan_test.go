package rig

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/rig/machine"
)

func TestParseNetwork(t *testing.T) {
	for name, want := range map[string]Network{"": Routed, "bgp": Routed, "lan": LAN} {
		if got, err := ParseNetwork(name); got != want || err != nil {
			t.Errorf("%q: got %q, %v; want %q", name, got, err, want)
		}
	}
	if _, err := ParseNetwork("vlan"); err == nil || !strings.Contains(err.Error(), `"vlan"; use NETWORK=bgp`) {
		t.Errorf("an unknown network gives %v", err)
	}
}

// TestBridge checks the LAN with two servers that have only their network namespaces.
func TestBridge(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root for network namespaces")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(argv ...string) string {
		t.Helper()
		out, err := machine.Output(ctx, argv...)
		must(err)
		return out
	}
	name, dir := fmt.Sprintf("bridge%d", os.Getpid()), filepath.Join(t.TempDir(), "rig")
	r, err := New(ctx, Options{Name: name, Dir: dir, Network: LAN})
	must(err)
	t.Cleanup(func() {
		if err := Destroy(context.Background(), dir, nil); err != nil {
			t.Error(err)
		}
		if left, _ := filepath.Glob(machine.NetnsPath(name) + "-*"); len(left) > 0 {
			t.Errorf("namespaces left behind: %v", left)
		}
	})
	if r.state.BIRD.Alive() {
		t.Error("BIRD is running on the LAN")
	}
	for _, name := range []string{"a", "b"} {
		s, err := r.Add(ServerOptions{Name: name, Stack: DualStack})
		must(err)
		wire(ctx, t, s)
	}
	r, err = Open(dir, nil) // as make disaster does
	must(err)
	a, b := r.Servers()[0], r.Servers()[1]
	answering := func(at netip.Addr, want ...string) {
		t.Helper()
		var got []string
		if err := machine.Poll(ctx, fmt.Sprint(want, " answer for ", at), func() bool {
			got, err = r.Answering(at)
			must(err)
			return slices.Equal(got, want)
		}); err != nil {
			t.Fatalf("%v; the replies came from %v", err, got)
		}
	}

	document := run(machine.InNetns(a.machine(), "curl", "-sS", "--fail", MetadataURL+"/metadata")...)
	if !strings.Contains(document, `"hostname": "a"`) || !strings.Contains(document, `"cidr": 24`) || strings.Contains(document, "bgp_neighbors") {
		t.Errorf("expected the metadata of a, with a /24 and without BGP:\n%s", document)
	}
	for _, l := range b.Lines() {
		if route := run("ip", "-n", a.machine(), "route", "get", l.Addr.String()); strings.Contains(route, "via") {
			t.Errorf("servers are not on one link: %s", route)
		}
		for _, from := range []string{a.machine(), r.OnLink().netns, r.BehindRouter().netns} {
			// curl exits with 7 for an unreachable host too, so check the reason.
			out := run(machine.InNetns(from, "sh", "-c", `LC_ALL=C curl -sv "$0" 2>&1 || true`, "http://"+netip.AddrPortFrom(l.Addr, 9).String())...)
			if !strings.Contains(out, "Connection refused") {
				t.Errorf("%s does not reach %s:\n%s", from, l.Addr, out)
			}
		}

		shared := l.ElasticIP.Addr()
		run(addAddress(a.machine(), "eth0", l.ElasticIP)...)
		must(r.Stranger().Claim(ctx, shared))
		answering(shared, a.MAC, StrangerMAC)
		must(r.Stranger().Release(ctx, shared))
	}

	must(a.setPort(ctx, true))
	if link := run("ip", "-n", a.machine(), "addr", "show", "eth0"); !strings.Contains(link, "NO-CARRIER") || !strings.Contains(link, a.Addr.String()) {
		t.Errorf("an unplugged server must keep its address and lose its carrier:\n%s", link)
	}
	if table := run("bridge", "-n", r.torName(), "fdb", "show"); strings.Contains(table, a.MAC) {
		t.Errorf("the bridge still has the MAC address of an unplugged server:\n%s", table)
	}
	answering(LANEndpoint)
	must(a.setPort(ctx, false))
	answering(LANEndpoint6, a.MAC)

	run(a.unwire()[0]...) // the first step of a power loss
	if holder, err := r.Holder(LANEndpoint); err == nil {
		t.Errorf("%s holds the address of a server without power", holder.Name)
	}
	answering(b.Addr, b.MAC)
}
