package services

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// TestSharersPart: of two Services that fit together no more the one that changed gives way,
// through whatever interrupts that, and hears why.
func TestSharersPart(t *testing.T) {
	local := func(s *Service) { s.Local = true }
	port := func(s *Service) { s.Ports = []Port{{"TCP", 80}, {"UDP", 53}} }
	const policy = ", which has a different externalTrafficPolicy"
	for _, row := range []struct {
		name     string
		old, new func(*Service) // what changes
		known    bool           // the assigner saw them before
		want     []string
	}{
		{"the older changes its policy", local, nil, true, []string{"old claims 10.0.0.3 [old] gets [10.0.0.3]", "old AddressTaken: 10.0.0.2 remains assigned to Service web/new" + policy}},
		{"the younger changes its policy", nil, local, true, []string{"new claims 10.0.0.3 [new] gets [10.0.0.3]", "new AddressTaken: 10.0.0.2 remains assigned to Service web/old" + policy}},
		{"the older takes a port of the other", port, nil, true, []string{"old claims 10.0.0.3 [old] gets [10.0.0.3]", "old AddressTaken: 10.0.0.2 remains assigned to Service web/new, which also uses port 53/UDP"}},
		{"the older stops to share", asks(), nil, true, []string{"old claims 10.0.0.3 [old] gets [10.0.0.3]", "old AddressTaken: 10.0.0.2 remains assigned to Service web/new, and only Services with the same value for muster.dev/share can share an address"}},
		{"nobody knows who changed", local, nil, false, []string{"new claims 10.0.0.3 [new] gets [10.0.0.3]", "new AddressTaken: 10.0.0.2 remains assigned to Service web/old" + policy}},
		{"both change, and fit", local, local, true, []string{}},
	} {
		t.Run(row.name, func(t *testing.T) {
			sharers := func() []Service {
				share := both(has("10.0.0.2"), asks(AnnotationShare, "k"))
				return []Service{service("old", 2, share), service("new", 1, both(share, func(s *Service) { s.Ports = []Port{{"UDP", 53}} }))}
			}
			a, claims := Assigner{Rules: rules()}, []Claim{claim("10.0.0.2", "old", "old", "new")}
			if row.known {
				if p := a.Next(noon, claims, sharers()); len(told(p)) > 0 {
					t.Fatalf("before: %v", told(p))
				}
			}
			now := sharers()
			for i, change := range []func(*Service){row.old, row.new} {
				if change != nil {
					change(&now[i])
				}
			}
			for _, after := range []time.Duration{time.Second, 2 * time.Second} { // the first could not write
				if diff := cmp.Diff(row.want, told(a.Next(noon.Add(after), claims, now))); diff != "" {
					t.Errorf("after %s (-want +got)\n%s", after, diff)
				}
			}
		})
	}
}
