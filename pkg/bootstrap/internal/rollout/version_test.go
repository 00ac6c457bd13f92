package rollout

import (
	"strings"
	"testing"
)

func TestJoinVersion(t *testing.T) {
	for _, c := range []struct {
		cluster, own string
		controlPlane bool
		want         string // substring; "" means no problem
	}{
		{"v1.36.3", "v1.36.3", true, ""},
		{"v1.36.8", "v1.36.3", true, ""},
		{"v1.37.1", "v1.36.3", true, "same minor version: boot this server with user-data that sets spec.kubernetes.version: v1.37.1"},
		{"v1.36.3", "v1.37.1", true, "same minor version"},
		{"v1.37.1", "v1.36.3", false, ""},
		{"v1.39.0", "v1.36.3", false, ""},
		{"v1.40.0", "v1.36.3", false, "can be at most 3 minor versions behind: boot this server"},
		{"v1.36.3", "v1.37.0", false, "a kubelet must not be newer than the API server: upgrade the cluster first"},
		{"", "v1.36.3", true, ""},
		{"latest", "v1.36.3", true, ""},
	} {
		got := joinVersionProblem(c.cluster, c.own, c.controlPlane)
		if (got != "") != (c.want != "") || !strings.Contains(got, c.want) || strings.Contains(got, "%!") {
			t.Errorf("%s joins %s, control plane %t: %q, expected %q", c.own, c.cluster, c.controlPlane, got, c.want)
		}
	}
}
