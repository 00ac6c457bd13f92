// Package kubeprobes probes two paths that Kubernetes sets up: from a control plane's API server to
// the kubelets, and from a LoadBalancer address to the Service's backends. Both are sources for the
// package probes, which reports their results.
package kubeprobes
