package probehost

import (
	"net/netip"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/netns"
)

func TestMain(m *testing.M) { netns.Main(m, nil) }

func TestParsePressure(t *testing.T) {
	for text, want := range map[string]float64{"some avg10=97.25 avg60=4.27 avg300=5.83 total=3282\nfull avg10=0.00\n": 97.25, "": 0} {
		if got := parsePressure(text); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func TestUnproxied(t *testing.T) {
	netns.Need(t)
	unproxied := Unproxied(cluster.Kubernetes{})
	var conn nftables.Conn
	expect := func(when string, want bool) {
		t.Helper()
		if err := conn.Flush(); err != nil {
			t.Fatal(err)
		}
		if v4, v6 := unproxied(netip.MustParseAddr("10.96.0.1")), unproxied(netip.MustParseAddr("fd02::1")); v4 != want || !v6 {
			t.Errorf("%s: got %t for IPv4, and %t for IPv6", when, v4, v6)
		}
	}
	expect("no table", true)
	for name, chain := range map[string]string{"kube-proxy": "services", "nat": "KUBE-POSTROUTING"} {
		table := conn.AddTable(&nftables.Table{Name: name, Family: nftables.TableFamilyIPv4})
		conn.AddRule(&nftables.Rule{Table: table, Chain: conn.AddChain(&nftables.Chain{Name: chain, Table: table}), Exprs: []expr.Any{&expr.Verdict{Kind: expr.VerdictReturn}}})
		expect(name+" has rules", false)
		conn.FlushTable(table)
		expect(name+" was flushed", true)
	}
}
