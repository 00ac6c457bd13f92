package localendpoint

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

func addrs(text string) (out []netip.Addr) {
	for a := range strings.FieldsSeq(text) {
		out = append(out, netip.MustParseAddr(a))
	}
	return out
}

var example = NewPlan("api.lab.internal", netip.MustParseAddr("10.0.0.21"), addrs("10.0.0.11 10.0.0.12"))

const entries = `# muster rewrites all entries for api.lab.internal
127.0.0.1 api.lab.internal
10.0.0.11 api.lab.internal
10.0.0.12 api.lab.internal
`

func TestHosts(t *testing.T) {
	const localhost = "127.0.0.1 localhost\n"
	for _, row := range []struct {
		name, before, kept string
		inHosts            bool
	}{
		{"empty", "", "", false},
		{"no final newline", "127.0.0.1 localhost", localhost, false},
		{"up to date", localhost + entries, localhost, true},
		{"lines after the entries", entries + "\n# printers\r\n192.0.2.7\tlp  # hall\n", "\n# printers\r\n192.0.2.7\tlp  # hall\n", true},
		{"a removed control plane", entries + "10.0.0.13 API.lab.internal # old\n", "", false},
		{"reordered by cloud-init", header + "api.lab.internal\n10.0.0.11\tapi.lab.internal\n10.0.0.12\tapi.lab.internal\n127.0.0.1\tlocalhost\n127.0.0.1\tapi.lab.internal\n", "127.0.0.1\tlocalhost\n", true},
		{"no header", localhost + "10.0.0.9 api.lab.internal\n", localhost, false},
		{"another cluster's entries", strings.ReplaceAll(entries, "lab", "old") + localhost, localhost, false},
		{"a line with aliases", "10.0.0.11 cp1 api.lab.internal\n#10.0.0.9 api.lab.internal\n", "10.0.0.11 cp1 api.lab.internal\n#10.0.0.9 api.lab.internal\n", false},
		{"a truncated header", header + "\n\n" + localhost, "\n" + localhost, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			if diff := cmp.Diff(row.kept+entries, example.Hosts(row.before)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			if got := example.InHosts(row.before); got != row.inHosts {
				t.Errorf("InHosts is %t", got)
			}
		})
	}
}

func TestHostsKeepsOtherLines(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		before := strings.Join(rapid.SliceOf(rapid.StringMatching(`[a-z0-9.:# \t\r]{0,30}\n`)).Draw(t, "lines"), "")
		after := example.Hosts(before)
		if !example.InHosts(after) || example.Hosts(after) != after || WithoutEntries(after) != before {
			t.Fatalf("got %q", after)
		}
	})
}

func TestIPv6Loopback(t *testing.T) {
	p := NewPlan("api.lab.internal", netip.MustParseAddr("2001:db8::21"), addrs("2001:db8::11"))
	if got := p.Addresses(); !slices.Equal(got, addrs("::1 2001:db8::11")) {
		t.Errorf("got %v", got)
	}
}

func TestParsePlan(t *testing.T) {
	const stored = `{"version":1,"name":"api.lab.internal","loopback":"127.0.0.1","controlPlanes":["10.0.0.11","10.0.0.12"]}` + "\n"
	if data, err := example.Marshal(); err != nil || string(data) != stored {
		t.Errorf("got %s, %v", data, err)
	}
	if p, err := ParsePlan([]byte(stored)); err != nil || p.Hosts("") != entries {
		t.Errorf("got %+v, %v", p, err)
	}
	for _, edit := range [][2]string{
		{`:1,`, `:2,`}, {`api.lab.internal`, `localhost`}, {`api.lab.internal`, `a.b\n10.6.6.6 c.d`}, {`127.0.0.1`, `0.0.0.0`}, {`}`, ``},
		{`10.0.0.11`, `127.0.0.1`}, {`10.0.0.11`, `0.0.0.0`}, {`10.0.0.11`, ``}, {`10.0.0.11`, `fd00::1%a b`},
		{`"10.0.0.11",`, strings.Repeat(`"10.0.0.11",`, MaxControlPlanes)},
	} {
		if p, err := ParsePlan([]byte(strings.Replace(stored, edit[0], edit[1], 1))); err == nil {
			t.Errorf("%q was accepted: %+v", edit[1], p)
		}
	}
}

func TestOrder(t *testing.T) {
	now := time.Now()
	backends := []Backend{
		{Rank: 1, Failed: now},
		{Rank: 2, Ready: true, Problem: "etcd has no leader", Failed: now},
		{Rank: 6, Ready: true},
		{Rank: 3, Failed: now.Add(-time.Minute)},
		{Rank: 0},
		{Rank: 5, Ready: true, Failed: now},
	}
	var got []uint64
	for _, b := range Order(backends) {
		got = append(got, b.Rank)
	}
	if want := []uint64{5, 6, 2, 0, 3, 1}; !slices.Equal(got, want) {
		t.Errorf("got ranks %v, want %v", got, want)
	}
}
