package probes

import (
	"context"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// Host is what the probes need from the server. Every field may be nil.
type Host struct {
	Pod probe.Pod // nil disables all probes
	// Inspect looks for local causes of failing probes.
	Inspect func(context.Context, probe.Traffic) []member.Finding
	// Pressure returns the percentage of recent time in which tasks waited for a CPU.
	Pressure func() float64
	// Unproxied reports whether kube-proxy is known to have no rules for the family of a cluster IP.
	Unproxied func(netip.Addr) bool
}

// Deps are the dependencies of a Prober.
type Deps struct {
	Host
	Sources []Source
	Leaving func() bool // reports whether this server is leaving the cluster
}

// Source runs other probes, whose results are merged into Report and Sweep.
type Source interface {
	// Results returns the latest results from memory.
	Results(ctx context.Context, person bool) []member.Probe
	// Sweep probes every path once. It returns its results when ctx ends, at the latest.
	Sweep(ctx context.Context) []member.Probe
}

// SweepTimeout bounds a sweep. Paths that have no verdict by then are skipped.
const SweepTimeout = 20 * time.Second

// Prober probes the data path from this server.
type Prober struct {
	*session.Session
	deps Deps
}

// New returns a Prober, which reports nothing until it runs.
func New(s *session.Session, d Deps) *Prober { return &Prober{Session: s, deps: d} }

// Run probes until ctx is done.
func (p *Prober) Run(context.Context) error { return nil }

// Report returns the latest results from memory, or nil if this server does not probe.
func (p *Prober) Report(context.Context, bool) *member.Probes { return nil }

// Sweep probes every path and every peer once.
func (p *Prober) Sweep(context.Context) *member.Probes { return nil }

// Verify probes now, and returns an error if a path from or to this server fails.
func (p *Prober) Verify(context.Context, time.Time) error { return nil }

// Sockets returns the sockets inside the probe pod, or nil while there is no pod.
func (p *Prober) Sockets() probe.Sockets { return nil }

// Suspects reports whether a probe fails, or the probe pod is missing.
func (p *Prober) Suspects(context.Context) bool { return false }

// RequestInspection tells a server that a probe of it fails, so that it looks for local causes during
// the next 15 seconds.
func (p *Prober) RequestInspection(context.Context, agent.Peer, member.Path) error { return nil }

// Probe serves another server's request about the probe pod.
func (p *Prober) Probe(context.Context, agent.Caller, agent.ProbeRequest) (agent.ProbeReply, error) {
	return agent.ProbeReply{}, agent.ErrNotReady
}
