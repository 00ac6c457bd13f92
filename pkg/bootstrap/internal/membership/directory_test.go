package membership

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/member"
)

func TestCompareRecords(t *testing.T) {
	record := func(inst, name string) member.Record {
		return member.Record{Inst: inst, Name: name, Role: member.Worker}
	}
	a, b, c := record("a", "w1"), record("b", "w2"), record("c", "w3")
	moved := b
	moved.Address = netip.MustParseAddr("10.0.0.9")
	unknown := record(member.UnknownInst("w3"), "w3")
	for _, test := range []struct {
		name             string
		directory, kept  []member.Record
		missing, changed []member.Record
	}{
		{"same", []member.Record{a, b}, []member.Record{b, a}, nil, nil},
		{"new", []member.Record{a, b}, []member.Record{a}, nil, []member.Record{b}},
		{"moved", []member.Record{a, moved}, []member.Record{a, b}, nil, []member.Record{moved}},
		{"missing", []member.Record{a}, []member.Record{b, a}, []member.Record{b}, nil},
		{"a node without instance, and it is known", []member.Record{unknown}, []member.Record{c}, []member.Record{c}, nil},
		{"a node without instance", []member.Record{a, unknown}, []member.Record{a}, nil, nil},
		{"reinstalled", []member.Record{record("d", "w1")}, []member.Record{a}, []member.Record{a}, []member.Record{record("d", "w1")}},
	} {
		t.Run(test.name, func(t *testing.T) {
			missing, changed := compareRecords(test.directory, test.kept)
			if diff := cmp.Diff([][]member.Record{test.missing, test.changed}, [][]member.Record{missing, changed}, cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
				t.Errorf("missing and changed (-want +got):\n%s", diff)
			}
		})
	}
}
