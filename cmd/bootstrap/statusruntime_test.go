package main

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

func TestRuntimeLines(t *testing.T) {
	for versions, want := range map[string]string{
		"- -":             "",
		"8 8":             "runtime: containerd v2.3.8\n",
		"8 -":             "runtime on a: containerd v2.3.8\n",
		"9 8 8 8 8 8 8 8": "runtime on a: containerd v2.3.9\nruntime on b, c, d, e, f and 2 more: containerd v2.3.8\n",
	} {
		var servers []member.Status
		for i, patch := range strings.Fields(versions) {
			var s member.Status
			s.Name, s.Inst = string(rune('a'+i)), "instance"
			if patch != "-" {
				s.Runtime = []member.Component{{Name: "containerd", Version: "v2.3." + patch}, {Name: "crictl", Version: "v1.36.0"}}
			}
			servers = append(servers, s)
		}
		var got strings.Builder
		if writeRuntime(&got, servers, false); got.String() != want {
			t.Errorf("%s: got %q, want %q", versions, got.String(), want)
		}
	}
}
