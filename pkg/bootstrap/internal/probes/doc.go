// Package probes tests the cluster's data path from this server's probe pod: to the probe pods of other
// servers, to the cluster DNS and to a cluster IP. It owns the probe pod and Health.Probes. The decisions
// are in pkg/internal/probe.
package probes
