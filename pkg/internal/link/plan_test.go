package link

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/plan"
)

func TestPlanFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "link.json")
	if _, err := ReadPlan(file); !errors.Is(err, ErrNoPlan) {
		t.Errorf("without a file: %v", err)
	}
	want := plan.Link{
		Version: 1, Cluster: strings.Repeat("c1", 16), Instance: strings.Repeat("a1", 16), Node: "cp1", Port: 9765,
		ElasticIPs: endpoints, HealthURL: "https://192.0.2.4:6443/readyz", HealthCA: "/ca.crt", ServiceURL: "https://10.96.0.1/readyz",
		Services: []plan.ServiceAddress{{Prefix: netip.MustParsePrefix("192.0.2.200/32"), HealthURL: "http://192.0.2.4:31999/healthz"}},
	}
	good, err := MarshalPlan(want)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ old, new, problem string }{
		{"", "", ""},
		{`"version": 1`, `"version": 2`, "version 2, expected 1"},
		{`"port"`, `"sport"`, "unknown field"},
		{"9765", "0", "port is 0"},
		{"c1c1", "", "expected 32 hex digits"},
		{"a1a1", "", "instance ID"},
		{`"cp1"`, `"cp 1"`, "cp 1"},
		{`"192.0.2.50"`, `"::ffff:192.0.2.50"`, "Elastic IP"},
		{"200/32", "200/29", "expected a /32 or /128"},
		{"https://192", "http://192", "healthURL"},
		{"https://10.96.0.1/readyz", "", "serviceURL"},
		{"/ca.crt", "", "healthCA is empty"},
		{"\n}", "\n}{}", "more than one JSON value"},
	} {
		if err := os.WriteFile(file, []byte(strings.Replace(string(good), c.old, c.new, 1)), 0o600); err != nil {
			t.Fatal(err)
		}
		switch got, err := ReadPlan(file); {
		case c.problem == "" && (err != nil || !reflect.DeepEqual(got, want)):
			t.Errorf("got %+v, %v", got, err)
		case c.problem != "" && (!errors.Is(err, ErrPlan) || !strings.Contains(err.Error(), c.problem)):
			t.Errorf("with %s: %v, want %q", c.new, err, c.problem)
		}
	}
}

func TestChooseInterface(t *testing.T) {
	with := func(prefixes ...string) (out []ifaceAddr) {
		for _, p := range prefixes {
			out = append(out, ifaceAddr{prefix: netip.MustParsePrefix(p)})
		}
		return out
	}
	ifaces := []iface{
		{name: "eno1", master: "bond0", carrier: true, addrs: with("10.0.20.9/25")},
		{name: "spare", addrs: with("10.0.0.8/16")},
		{name: "bond0", carrier: true, addrs: with("10.0.0.7/16", "2001:db8::7/128"), onLink: []netip.Prefix{netip.MustParsePrefix("2001:db8::/64")}},
		{name: "bond0.20", carrier: true, addrs: with("10.0.20.7/24", "192.0.2.50/32")},
	}
	for _, c := range []struct{ name, addr, want string }{
		{"", "10.0.20.50", "bond0.20"},
		{"", "10.0.0.50", "bond0"},
		{"", "2001:db8::50", "bond0"},
		{"", "192.0.2.50", "no interface of this server is on a subnet that contains 192.0.2.50: use an address in the servers' subnet, or set network.link.interface"},
		{"bond0", "192.0.2.50", "bond0"},
		{"eno1", "10.0.20.50", "eno1 is a port of bond0: set network.link.interface to bond0"},
		{"eno9", "10.0.20.50", `this server has no Ethernet interface "eno9": correct network.link.interface`},
	} {
		if got, why := choose(ifaces, c.name, netip.MustParseAddr(c.addr)); got.name+why != c.want {
			t.Errorf("%s with interface %q: got %q, want %q", c.addr, c.name, got.name+why, c.want)
		}
	}
}
