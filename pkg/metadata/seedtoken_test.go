package metadata

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestSeedTokenIsMasked(t *testing.T) {
	const token = "0123456789abcdef0123456789abcdef"
	service := serve(t, map[string]string{
		"/seed/" + token + "/cp1/meta-data":    "instance-id: i-1\nlocal-hostname: cp1\n",
		"/seed/" + token + "/broken/meta-data": "[",
	})
	for _, server := range []string{"cp1", "broken", "absent"} {
		files := map[string]string{"proc/cmdline": "ds=nocloud;s=" + service.URL + "/seed/" + token + "/" + server + "/"}
		r, err := NewReader(cluster.Spec{Platform: cluster.PlatformAuto}, machine(files, "x", nil, link("eth0", "10.0.0.2/24", "via=10.0.0.1")))
		if err != nil {
			t.Fatal(err)
		}
		f, err := r.Read(t.Context())
		if (err == nil) != (server == "cp1") || errors.Is(err, errAbsent) != (server == "absent") {
			t.Errorf("%s: unexpected result %v", server, err)
		}
		if said := fmt.Sprint(f, r.Latest(), err); strings.Contains(said, token) || !strings.Contains(said, "/seed/REDACTED/"+server) {
			t.Errorf("%s: %s", server, said)
		}
	}
}
