package probes

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// Report returns the latest results from memory, or nil if this server does not probe.
func (p *Prober) Report(ctx context.Context, person bool) *member.Probes {
	report := p.own()
	if report == nil || report.State == member.ProbesOff {
		return report
	}
	for _, source := range p.deps.Sources {
		report.Results = append(report.Results, source.Results(ctx, person)...)
	}
	sortResults(report.Results)
	return report
}

// own returns the report without the sources' results.
func (p *Prober) own() *member.Probes {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.active {
		return nil
	}
	report := &member.Probes{State: p.state.State, Since: p.state.Since, Detail: p.detail, Findings: slices.Clone(p.findings)}
	if p.pod != nil {
		report.Pod, report.MTU = slices.Clone(p.pod.addresses), p.pod.mtu
	}
	for _, v := range p.visits {
		report.Results = append(report.Results, v.results...)
	}
	for _, r := range slices.Backward(p.recent) {
		if !slices.ContainsFunc(report.Results, func(newer member.Probe) bool { return compare(newer, r) == 0 }) {
			report.Results = append(report.Results, r)
		}
	}
	return report
}

func compare(a, b member.Probe) int {
	return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.To, b.To), a.Address.Compare(b.Address))
}

func sortResults(results []member.Probe) { slices.SortStableFunc(results, compare) }

// Suspects reports whether a probe fails, or the probe pod is missing.
func (p *Prober) Suspects(ctx context.Context) bool {
	report := p.Report(ctx, false)
	return report != nil && (report.State == member.ProbesNoPod || slices.ContainsFunc(report.Results, failed))
}

// runInspector looks for local causes while a path from or to this server is losing packets.
func (p *Prober) runInspector(ctx context.Context) {
	for p.deps.Inspect != nil {
		select {
		case <-ctx.Done():
			return
		case <-p.wakeInspector:
		}
		for troubled := true; troubled; {
			var findings []member.Finding
			var traffic probe.Traffic
			if traffic, troubled = p.traffic(ctx); troubled {
				findings = p.inspect(ctx, traffic)
			}
			p.mu.Lock()
			p.findings = findings
			p.mu.Unlock()
			if troubled && session.Sleep(ctx, 3*time.Second) != nil {
				return
			}
		}
	}
}

func (p *Prober) inspect(ctx context.Context, t probe.Traffic) []member.Finding {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, t.QueueStalled = p.readQueue()
	return p.deps.Inspect(ctx, t)
}

// traffic describes the paths that are losing packets, and reports whether there is anything to inspect.
func (p *Prober) traffic(ctx context.Context) (t probe.Traffic, troubled bool) {
	for _, source := range p.deps.Sources {
		for _, r := range source.Results(ctx, false) {
			if failed(r) {
				troubled = true
				p.describe(&t, r, netip.Addr{})
			}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pod != nil {
		t.Pod, t.MTU = p.pod.addresses, p.pod.mtu
	}
	for _, v := range p.visits {
		for _, r := range v.results {
			if v.losing && (r.Skipped || failed(r)) {
				p.describe(&t, r, v.peer.Address)
			}
		}
	}
	p.expireComplaints()
	for _, c := range p.complaints {
		if slices.ContainsFunc(t.Peers, func(peer probe.Peer) bool { return peer.Name == c.name }) {
			continue
		}
		pods := p.peers[c.peer.Inst].addresses
		if len(pods) == 0 || c.path != member.PathPod {
			pods = []netip.Addr{{}}
		}
		for _, a := range pods {
			t.Peers = append(t.Peers, probe.Peer{Name: c.name, Node: c.peer.Address, Pod: a})
		}
	}
	slices.SortFunc(t.Peers, func(a, b probe.Peer) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.Pod.Compare(b.Pod)) })
	slices.SortFunc(t.Services, netip.AddrPort.Compare)
	return t, troubled || len(t.Peers)+len(t.Services) > 0 || p.state.Lost || p.state.State == member.ProbesNoPod
}

// describe adds a failing path to t. node is the address of a pod's server.
func (p *Prober) describe(t *probe.Traffic, r member.Probe, node netip.Addr) {
	switch own := slices.IndexFunc(p.services, func(s probe.Target) bool { return s.Path == r.Path }); {
	case r.Path == member.PathPod:
		t.Peers = append(t.Peers, probe.Peer{Name: r.To, Node: node, Pod: r.Address})
	case r.Path == member.PathKubelet:
		t.Peers = append(t.Peers, probe.Peer{Name: r.To, Node: r.Address})
	case own >= 0:
		t.Services = append(t.Services, p.services[own].Address)
	case r.Address.IsValid():
		t.Services = append(t.Services, netip.AddrPortFrom(r.Address, r.Port))
	}
}
