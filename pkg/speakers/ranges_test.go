package speakers

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// TestPoolsFromRanges checks pools of small prefixes, down to single addresses, against each speaker's schemas.
func TestPoolsFromRanges(t *testing.T) {
	all, pool := readSchemas(t), cluster.Pool{Name: "public"}
	for _, text := range []string{"10.0.0.10-10.0.0.20", "2001:db8::a-2001:db8::14"} {
		prefixes, err := input.Range(text)
		if err != nil {
			t.Fatal(err)
		}
		pool.Addresses = append(pool.Addresses, prefixes...)
	}
	for _, services := range []string{"metallb", "calico", "cilium"} {
		stream := rendered(t, fixture{services: services, controlPlane: "none", servers: pair(), pools: []cluster.Pool{pool}}.documents(t))
		if err := all.check(t, stream); err != nil {
			t.Errorf("%s: %v", services, err)
		}
		for _, p := range pool.Addresses {
			if !strings.Contains(string(stream), p.String()) {
				t.Errorf("%s: %s is missing", services, p)
			}
		}
	}
}
