package config

import (
	"maps"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/plan"
)

// KubeletMaySet says whether a kubelet starts with a label: with none of Kubernetes' own
// domains, but for a few.
func KubeletMaySet(label string) bool {
	domain, _, _ := strings.Cut(label, "/")
	return !strings.HasSuffix(domain, "kubernetes.io") && !strings.HasSuffix(domain, "k8s.io")
}

// kubeletLabels are those that a kubelet gives its node as it registers.
func kubeletLabels(m plan.Marks) string {
	var words []string
	for _, key := range slices.Sorted(maps.Keys(m.Labels)) {
		if KubeletMaySet(key) {
			words = append(words, key+"="+m.Labels[key])
		}
	}
	return strings.Join(words, ",")
}
