package speakers

import (
	"strconv"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestPasswordsAreQuoted(t *testing.T) {
	for _, services := range []string{cluster.ServicesMetalLB, cluster.ServicesCalico, cluster.ServicesCilium} {
		for _, password := range []string{"\n  x\n", "\tx\ny", "=", "<<", "2026-13-45", "on"} {
			f := fixture{services: services, servers: []Server{server("w1", 2, password), server("w2", 3, password)}}
			documents, err := Services(f.spec(), f.servers)
			if err != nil {
				t.Fatal(err)
			}
			data, err := Marshal(documents)
			if err != nil || !strings.Contains(string(data), ": "+strconv.Quote(password)+"\n") {
				t.Errorf("%s: %q is not quoted: %v\n%s", services, password, err, data)
			}
		}
	}
}
