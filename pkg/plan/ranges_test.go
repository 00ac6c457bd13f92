package plan

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// TestStraysForRange checks that the routing rules cover exactly the range, and that a Service with policy Local
// gets its own rule even if its address is a whole prefix of the pool.
func TestStraysForRange(t *testing.T) {
	prefixes, err := input.Range("10.0.0.10-10.0.0.20")
	if err != nil {
		t.Fatal(err)
	}
	spec, d := balanced()
	spec.Network.LoadBalancer.Pools = []cluster.Pool{{Name: "public", Addresses: prefixes}}
	on, last := netip.MustParseAddr("10.99.14.9"), prefixes[len(prefixes)-1]
	var want []Stray
	for _, p := range prefixes {
		want = append(want, Stray{To: p, On: on})
	}
	want = append(want, Stray{To: last, On: on, Silent: true})
	if got := StraysFor(spec, d, []ServiceAddress{{Prefix: last, HealthURL: "http://10.99.14.9:31999/healthz"}}); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
