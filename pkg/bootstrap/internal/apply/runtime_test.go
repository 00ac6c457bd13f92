package apply

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func TestRuntimeDowngradeIsNamed(t *testing.T) {
	for running, want := range map[string]string{
		"v2.3.8":          "This changes containerd from v2.3.8 to v2.3.9 on w1.",
		"v2.3.10":         "This changes containerd from v2.3.10 to v2.3.9 on w1. That is a downgrade on w1; if you did not intend it, run userdata lock --update.",
		"v2.3.8 v2.4.0":   "This changes containerd from v2.3.8 or v2.4.0 to v2.3.9 on w1, w2. That is a downgrade on w2; if you did not intend it, run userdata lock --update.",
		"v2.3.9-rc.1 dev": "This changes containerd from dev or v2.3.9-rc.1 to v2.3.9 on w1, w2.",
	} {
		var servers []member.Status
		for i, version := range strings.Fields(running) {
			servers = append(servers, member.Status{Member: member.Member{Name: fmt.Sprint("w", i+1)}, Runtime: []member.Component{{Name: "containerd", Version: version}}})
		}
		if got := describeRuntime([]cluster.Pin{{Name: "containerd", Version: "v2.3.9"}}, servers)[0]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
