package localendpoint

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// Status is the balancer's answer to GET /status.
type Status struct {
	Backends []Backend `json:"backends"`
}

// Backend is the balancer's view of one API server.
type Backend struct {
	Address netip.AddrPort `json:"address"`
	// Ready is the state of the health gate, which tolerates a single failed probe and a slow API server.
	Ready bool `json:"ready"`
	// Problem is why the last probe failed or was slow, or empty if it succeeded.
	Problem     string `json:"problem,omitempty"`
	Connections int    `json:"connections"`

	// Suspect is true if the last probe failed, and a second failure would close the gate.
	Suspect bool `json:"-"`
	// Rank is random, and constant while the balancer runs.
	Rank uint64 `json:"-"`
	// Probed is when the last probe ended. Failed is when a connection last failed.
	Probed, Failed time.Time `json:"-"`
}

// Healthy reports whether the last probe succeeded.
func (b Backend) Healthy() bool { return b.Ready && b.Problem == "" }

// Order returns the backends in the order in which a new connection tries them. Healthy backends come
// first, by rank: this spreads the workers over the control planes, and gives each worker only one
// backend to probe often. Next are those whose gate is still open, as during an etcd election. Among the
// rest, those whose connections have not failed come first.
func Order(backends []Backend) []Backend {
	class := func(b Backend) int {
		switch {
		case b.Healthy():
			return 0
		case b.Ready:
			return 1
		}
		return 2
	}
	return slices.SortedStableFunc(slices.Values(backends), func(a, b Backend) int {
		if a.Healthy() && b.Healthy() {
			return cmp.Compare(a.Rank, b.Rank)
		}
		return cmp.Or(cmp.Compare(class(a), class(b)), a.Failed.Compare(b.Failed))
	})
}

// Intervals between the probes of a backend.
const (
	// ProbeSuspect applies to a suspect backend.
	ProbeSuspect = 500 * time.Millisecond
	// ProbeFresh is the maximum age of the probe that a new connection or a failover relies on.
	ProbeFresh = 2 * time.Second
	// ProbeInUse applies while the backend has connections.
	ProbeInUse = 5 * time.Second
)

// NextProbe returns the interval until the backend's next probe. A backend without connections is
// probed only on demand, so periodic is false.
func (b Backend) NextProbe() (after time.Duration, periodic bool) {
	if b.Suspect {
		return ProbeSuspect, b.Connections > 0
	}
	return ProbeInUse, b.Connections > 0
}
