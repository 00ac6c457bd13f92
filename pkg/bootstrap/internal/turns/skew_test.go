package turns

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

// No server has a task here, so only the versions that they run can decide.
func TestVersionSkew(t *testing.T) {
	for _, c := range []struct{ name, asks, target, cp2, w2, why string }{
		{"a worker follows the API servers", "w1", "v1.37.1", "v1.37.1", "v1.36.8", ""},
		{"a worker never leads them", "w1", "v1.37.1", "v1.36.8", "v1.36.8", "waiting for the API server on cp2"},
		{"nor with a patch release", "w1", "v1.37.1", "v1.37.0", "v1.37.0", "waiting for the API server on cp2"},
		{"API servers differ by one minor version", "cp1", "v1.37.1", "v1.36.8", "v1.34.0", ""},
		{"but not by two", "cp1", "v1.38.0", "v1.36.8", "v1.37.1", "upgrade to the version in between first"},
		{"no kubelet falls four behind", "cp1", "v1.37.1", "v1.36.8", "v1.33.0", "the kubelet on w2 runs v1.33.0"},
	} {
		r := Request{Task: upgrade, Ordered: c.target}
		var servers []Server
		for _, s := range [][2]string{{"cp1", "v1.37.1"}, {"cp2", c.cp2}, {"w1", "v1.36.8"}, {"w2", c.w2}} {
			server := Server{Inst: s[0], Name: s[0], ControlPlane: s[0][0] == 'c', Ready: true, Upkeep: member.UpkeepStatus{Kubelet: s[1], Ordered: c.target, Coordinated: true}}
			if server.ControlPlane {
				server.Upkeep.APIServer = s[1]
			}
			if servers = append(servers, server); server.Name == c.asks {
				r.Self = server
			}
		}
		if v := Decide(r, servers); v.Granted != (c.why == "") || !strings.Contains(v.Why, c.why) {
			t.Errorf("%s: %+v, expected %q", c.name, v, c.why)
		}
	}
}
