package probes

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// SweepTimeout bounds a sweep. Paths that have no verdict by then are skipped.
	SweepTimeout = 40 * time.Second
	// sweepWidth is the number of subjects that a sweep works on at once.
	sweepWidth = 64
	// maxDescribed bounds the failures of a sweep that the search for local causes considers.
	maxDescribed = 32
)

// Sweep probes every path and every peer once. A path that loses a packet is probed until it has a
// verdict. It returns nil if this server does not probe.
func (p *Prober) Sweep(ctx context.Context) *member.Probes {
	report := p.own()
	if report == nil || report.State == member.ProbesOff {
		return report
	}
	limited, cancel := context.WithTimeout(ctx, SweepTimeout)
	defer cancel()
	select {
	case p.sweeping <- struct{}{}:
		defer func() { <-p.sweeping }()
	case <-limited.Done():
		return p.Report(ctx, true)
	}
	var sources sync.WaitGroup
	others := make([][]member.Probe, len(p.deps.Sources))
	for i, source := range p.deps.Sources {
		sources.Go(func() { others[i] = source.Sweep(limited) })
	}
	var subjects []subject
	var results [][]member.Probe
	own, state := p.current()
	if own != nil && state.State == member.ProbesRunning {
		subjects = p.serviceSubjects()
		for _, peer := range p.ring() {
			subjects = append(subjects, subject{peer: peer})
		}
		results = p.sweep(limited, own, subjects)
	}
	sources.Wait()
	if own != nil && !p.alive(own) {
		results = nil // the losses were those of the pod that has gone
	}
	if report = p.own(); report == nil {
		return nil
	}
	results, subjects = append(results, others...), append(subjects[:len(results)], make([]subject, len(others))...)
	report.Results = slices.Concat(results...)
	sortResults(report.Results)

	traffic := probe.Traffic{Pod: report.Pod, MTU: report.MTU}
	for i, some := range results {
		for _, r := range some {
			if failed(r) && len(traffic.Peers)+len(traffic.Services) < maxDescribed {
				p.describe(&traffic, r, subjects[i].peer.Address)
			}
		}
		if peer := subjects[i].peer; peer.Inst != "" && slices.ContainsFunc(some, failed) {
			// Rounds then include the peer, so that status shows the failure too.
			p.accept(complaint{peer, some[0].To, member.PathPod, p.Now()})
		}
	}
	if p.deps.Inspect != nil && slices.ContainsFunc(report.Results, failed) {
		report.Findings = p.inspect(ctx, traffic)
	}
	return report
}

func (p *Prober) serviceSubjects() (subjects []subject) {
	for _, t := range p.services {
		subjects = append(subjects, subject{targets: []probe.Target{t}})
	}
	return subjects
}

// sweep returns the results for each subject. It glances at all of them before it examines any, so that
// failing paths do not use up the time of those that work.
func (p *Prober) sweep(ctx context.Context, own *pod, subjects []subject) [][]member.Probe {
	results := make([][]member.Probe, len(subjects))
	each := func(width int, do func(i int)) {
		var work errgroup.Group
		work.SetLimit(width)
		for i := range subjects {
			if results[i] == nil && ctx.Err() == nil {
				work.Go(func() error { do(i); return nil })
			}
		}
		_ = work.Wait() // nothing returns an error
	}
	each(2*sweepWidth, func(i int) {
		start := p.Now()
		subjects[i], results[i] = p.first(ctx, own, subjects[i], sweeping)
		results[i] = p.checkCutOff(ctx, subjects[i].peer, results[i], start, nil)
	})
	each(sweepWidth, func(i int) { results[i] = p.examine(ctx, own, subjects[i], p.Now(), sweeping, nil) })
	for i, s := range subjects {
		if results[i] == nil {
			results[i] = s.skipped(p.nameOf(s.peer), outOfTime)
		}
	}
	return results
}

// decide probes one subject until it has a verdict.
func (p *Prober) decide(ctx context.Context, own *pod, s subject, why purpose) []member.Probe {
	start := p.Now()
	s, results := p.first(ctx, own, s, why)
	if results != nil {
		return results
	}
	return p.examine(ctx, own, s, start, why, nil)
}
