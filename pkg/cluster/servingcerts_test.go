package cluster

import (
	"slices"
	"strings"
	"testing"
)

func TestServerTLSBootstrapIsNotPassedOnUnchecked(t *testing.T) {
	for line, wantProblem := range map[string]bool{
		"kubelet: {serverTLSBootstrap: true}":   false,
		"kubelet: {serverTLSBootstrap: false}":  false,
		"kubelet: {serverTLSBootstrap: maybe}":  true,
		"kubeProxy: {serverTLSBootstrap: true}": true,
	} {
		_, problems := Parse("c.yaml", in(line))
		if got := slices.ContainsFunc(problems, func(p Problem) bool { return strings.HasSuffix(p.Path, ".serverTLSBootstrap") }); got != wantProblem {
			t.Errorf("%s: got %v, want a problem: %v", line, problems, wantProblem)
		}
	}
}
