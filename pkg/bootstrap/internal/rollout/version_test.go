package rollout

import (
	"strings"
	"testing"
)

func TestJoinVersion(t *testing.T) {
	for _, c := range []struct {
		cluster, own string
		controlPlane bool
		want         string // in the sentence; "" is none
	}{
		{"v1.36.3", "v1.36.3", true, ""},
		{"v1.36.8", "v1.36.3", true, ""},
		{"v1.37.1", "v1.36.3", true, "same minor version: boot it with user-data that has spec.kubernetes.version: v1.37.1"},
		{"v1.36.3", "v1.37.1", true, "same minor version"},
		{"v1.37.1", "v1.36.3", false, ""},
		{"v1.39.0", "v1.36.3", false, ""},
		{"v1.40.0", "v1.36.3", false, "may be 3 minor versions behind: boot it"},
		{"v1.36.3", "v1.37.0", false, "a kubelet must not be newer: upgrade the cluster first"},
		{"", "v1.36.3", true, ""},
		{"latest", "v1.36.3", true, ""},
	} {
		got := joinVersionProblem(c.cluster, c.own, c.controlPlane)
		if (got != "") != (c.want != "") || !strings.Contains(got, c.want) || strings.Contains(got, "%!") {
			t.Errorf("%s joins %s, control plane %t: %q, expected %q", c.own, c.cluster, c.controlPlane, got, c.want)
		}
	}
}
