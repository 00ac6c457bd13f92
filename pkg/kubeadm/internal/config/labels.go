package config

import (
	"maps"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/plan"
)

// KubeletMaySet reports whether a label is safe in --node-labels. The kubelet refuses to start
// with most labels in the kubernetes.io and k8s.io domains.
func KubeletMaySet(label string) bool {
	domain, _, _ := strings.Cut(label, "/")
	return !strings.HasSuffix(domain, "kubernetes.io") && !strings.HasSuffix(domain, "k8s.io")
}

// kubeletLabels returns the value of the kubelet's --node-labels.
func kubeletLabels(m plan.Marks) string {
	var words []string
	for _, key := range slices.Sorted(maps.Keys(m.Labels)) {
		if KubeletMaySet(key) {
			words = append(words, key+"="+m.Labels[key])
		}
	}
	return strings.Join(words, ",")
}
