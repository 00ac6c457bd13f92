package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Timeouts and intervals of the directory.
const (
	directoryStartTimeout  = 2 * time.Minute  // for one attempt to start the directory
	DirectoryProbeInterval = 30 * time.Second // between health probes
	initialPollInterval    = 2 * time.Second  // until the Lease can be read
)

// DirectoryRunner runs the current generation of the directory on a control plane.
type DirectoryRunner struct {
	*session.Session
	spec       *rollout.SpecState
	kubernetes joinAPI
}

// Run runs the directory until ctx is cancelled. The Lease names the current generation, and grants
// the right to create the next one when all replicas are lost.
func (dr *DirectoryRunner) Run(ctx context.Context, d election.Decree) error {
	ctx, stop := context.WithCancel(ctx)
	var joins sync.WaitGroup
	joins.Go(func() { dr.approveJoins(ctx) })
	defer joins.Wait()
	defer stop()
	err := session.Retry(ctx, func(context.Context) error {
		known, err := dr.Directory.DB.Generation(d.Epoch)
		dr.Directory.ObserveGeneration(known)
		return err
	}, dr.Directory.SetProblem)
	if err == nil {
		dr.Directory.SetProblem(nil)
	}
	run := seam.DirectoryRun{Address: dr.Self.Node.Private}
	run.Directory = plan.Directory{CAHash: d.Leader.CAHash, Epoch: d.Epoch, Generation: dr.Directory.Generation.Load()}
	for err == nil {
		dr.Directory.Running.Store(run.Generation)
		serving, stop := context.WithCancel(ctx)
		done := make(chan struct{})
		go func(run seam.DirectoryRun) {
			defer close(done)
			dr.serve(serving, d, run)
		}(run)
		run, err = dr.watchLease(ctx, d, run)
		stop()
		<-done
		dr.Directory.Available.Store(false)
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// serve starts the directory, and restarts it whenever it stops responding. It retries indefinitely:
// after a cluster-wide power failure, the directory is unavailable until a majority of its replicas is
// back.
func (dr *DirectoryRunner) serve(ctx context.Context, d election.Decree, run seam.DirectoryRun) {
	lastLogged := ""
	failed := func(err error) {
		dr.Directory.LastError.Store(&err)
		if err.Error() != lastLogged { // log once: quorum may take hours to return
			lastLogged = err.Error()
			dr.Log.Warn("directory", "error", err)
		}
	}
	for {
		err := session.Retry(ctx, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, directoryStartTimeout)
			defer cancel()
			run.Peers = dr.peers(d)
			return dr.Directory.DB.Start(ctx, run)
		}, failed)
		if err != nil {
			return // ctx was cancelled
		}
		dr.Directory.LastError.Store(nil)
		dr.Directory.SetProblem(nil)
		dr.Directory.Available.Store(true)
		dr.Log.Info("directory is available", "generation", run.Generation)
		lastLogged = ""
		if d.Mine || dr.HasNode() {
			dr.SetFlags(func(f *seam.Flags) { f.ControlPlane = true })
		}
		for err == nil {
			if session.Sleep(ctx, DirectoryProbeInterval) != nil {
				return
			}
			_, err = dr.Directory.DB.Members(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		dr.Directory.Available.Store(false)
		failed(err)
	}
}

// peers returns the addresses of the other control planes. The GO holder has no peers until the
// cluster is sealed, so it creates the directory. If it loses its replica later, it recovers the
// directory from its peers.
func (dr *DirectoryRunner) peers(d election.Decree) []netip.Addr {
	var out []netip.Addr
	for _, p := range dr.ControlPlanes(d) {
		out = append(out, p.Address)
	}
	return out
}

// watchLease polls the Lease until this server must switch to another generation, or must create the
// current one, and returns what to run next. It fails only when ctx is cancelled.
func (dr *DirectoryRunner) watchLease(ctx context.Context, d election.Decree, run seam.DirectoryRun) (seam.DirectoryRun, error) {
	var watch plan.LeaseWatch
	var last plan.LeaseStep
	recorded := false
	for pause := initialPollInterval; ; {
		select {
		case <-ctx.Done():
			return run, ctx.Err()
		case <-dr.Directory.Changed:
		case <-time.After(pause):
		}
		if g := dr.Directory.Generation.Load(); g > run.Generation {
			run.Generation, run.Make = g, false
			return run, nil
		}
		if !dr.HasNode() || dr.Fence.Decree().Phase != election.PhaseSealed {
			pause = dr.fetchGeneration(ctx, d)
			continue
		}
		pause = plan.LeaseEvery
		if !recorded {
			recorded = dr.recordSelf(ctx) == nil
		}
		view, err := dr.leaseView(ctx, run)
		if err != nil {
			watch = plan.LeaseWatch{}          // the observation must be uninterrupted
			if dr.Directory.Available.Load() { // harmless while the directory is available
				dr.Log.Debug("cannot read the directory Lease", "error", err)
				err = nil
			}
			dr.Directory.SetProblem(err)
			continue
		}
		view, watch = watch.Look(view, time.Now())
		decision := plan.DecideLease(view)
		if decision.Step == plan.LeaseTake {
			if view.Elsewhere = dr.findServingPeer(ctx, d); view.Elsewhere != "" {
				view, watch = watch.Look(view, time.Now())
				decision = plan.DecideLease(view)
			}
		}
		if decision.Step != last && decision.Why != "" {
			dr.Log.Warn("directory", "lease", decision.Step, "why", decision.Why)
		}
		last = decision.Step
		if next, ok := dr.applyDecision(ctx, run, decision); ok {
			return next, nil
		}
	}
}

// applyDecision acts on a Lease decision. If ok is true, this server must now run next.
func (dr *DirectoryRunner) applyDecision(ctx context.Context, run seam.DirectoryRun, decision plan.LeaseDecision) (next seam.DirectoryRun, ok bool) {
	next = run
	next.Generation = decision.Lease.Generation
	next.Make = decision.Lease.Mine(dr.Self.Inst)
	switch decision.Step {
	case plan.LeaseKeep:
		dr.Directory.SetProblem(nil)
	case plan.LeaseFollow:
		dr.Directory.SetProblem(errors.New(decision.Why))
		if next.Directory != run.Directory || next.Make != run.Make {
			dr.Directory.ObserveGeneration(decision.Lease.Generation)
			return next, true
		}
	case plan.LeaseWrite:
		dr.Directory.SetProblem(nil)
		written, err := dr.Directory.Authority.WriteLease(ctx, decision.Lease)
		if err == nil && written {
			err = dr.mirror(ctx)
		}
		if _, spec := dr.spec.Read(); err == nil && written && spec.Text != "" {
			err = rollout.MirrorSpec(ctx, dr.Directory.Authority, spec)
		}
		if err != nil {
			dr.Log.Warn("cannot mirror member records to Kubernetes", "error", err)
		}
	case plan.LeaseTake:
		dr.Directory.SetProblem(errors.New(decision.Why))
		written, err := dr.takeLease(ctx, decision.Lease)
		if err != nil {
			dr.Directory.SetProblem(err)
		}
		if written {
			dr.Directory.ObserveGeneration(decision.Lease.Generation)
			return next, true
		}
	default:
		dr.Directory.SetProblem(errors.New(decision.Why))
	}
	return run, false
}

// takeLease updates the Lease to the next generation. It returns false without an error if another
// control plane won the race, which the next poll will show. A removed server whose Kubernetes
// components are still running never takes the Lease, because no other server would join its
// directory.
func (dr *DirectoryRunner) takeLease(ctx context.Context, l plan.Lease) (bool, error) {
	mirrored, err := dr.Directory.Authority.Mirrored(ctx)
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(mirrored, func(r member.Record) bool { return r.Inst == dr.Self.Inst && r.Removed }) {
		return false, errors.New("cannot rebuild the directory: this server was removed from the cluster; run kubeadm reset on it and power it off, or reinstall it")
	}
	return dr.Directory.Authority.WriteLease(ctx, l)
}

// leaseView returns this control plane's current view of the Lease and of its own directory.
func (dr *DirectoryRunner) leaseView(ctx context.Context, run seam.DirectoryRun) (plan.LeaseView, error) {
	s := plan.LeaseView{Inst: dr.Self.Inst, Own: run.Directory, Answers: dr.Directory.Available.Load()}
	err := dr.kubernetes.Healthy(ctx)
	if err == nil {
		s.Lease, s.Found, err = dr.Directory.Authority.Lease(ctx)
	}
	if err != nil {
		return s, fmt.Errorf("the local directory is unavailable, and the current generation cannot be read from the local API server: %w", err)
	}
	return s, nil
}

// findServingPeer returns the address of another control plane whose directory responds, or "".
func (dr *DirectoryRunner) findServingPeer(ctx context.Context, d election.Decree) string {
	who := ""
	err := dr.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error {
		_, err := dr.Fabric.Calls.Members(ctx, p)
		if err == nil {
			who = p.Address.String()
		}
		return err
	})
	if err != nil {
		dr.Log.Debug("cannot query the directory on other control planes", "error", err)
	}
	return who
}

// fetchGeneration learns the current generation from other control planes. It is used while this
// server is still joining Kubernetes and cannot read the Lease. It returns the delay until the next
// poll.
func (dr *DirectoryRunner) fetchGeneration(ctx context.Context, d election.Decree) time.Duration {
	if dr.Directory.Available.Load() || d.Mine || dr.Fence.Decree().Phase != election.PhaseSealed {
		return initialPollInterval
	}
	if err := dr.Registration.ClaimAgain(ctx, d); err != nil {
		dr.Log.Debug("cannot get the current directory generation", "error", err)
	}
	return plan.LeaseEvery
}

// mirror copies the member records to Kubernetes, so that a lost directory can be rebuilt from them.
// It also imports records that exist only in Kubernetes, such as that of a server that joined through
// an older generation just before it was abandoned.
func (dr *DirectoryRunner) mirror(ctx context.Context) error {
	records, err := dr.Directory.DB.Records(ctx)
	if err != nil {
		return err
	}
	mirrored, err := dr.Directory.Authority.Mirrored(ctx)
	if err != nil {
		return err
	}
	missing, changed := compareRecords(records, mirrored)
	var gone []string
	if len(missing) > 0 {
		if err := dr.Directory.DB.Restore(ctx, missing); err != nil {
			return err
		}
		if records, err = dr.Directory.DB.Records(ctx); err != nil {
			return err
		}
		// A record that is still missing was rejected because another member has its name.
		missing, changed = compareRecords(records, mirrored)
		for _, r := range missing {
			gone = append(gone, r.Inst)
		}
	}
	if len(changed) == 0 && len(gone) == 0 {
		return nil
	}
	dr.Log.Info("mirroring member records to Kubernetes", "written", len(changed), "removed", len(gone))
	return dr.Directory.Authority.Mirror(ctx, changed, gone...)
}

// recordSelf writes this control plane's record to Kubernetes, unless one exists.
func (dr *DirectoryRunner) recordSelf(ctx context.Context) error {
	mirrored, err := dr.Directory.Authority.Mirrored(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(mirrored, func(r member.Record) bool { return r.Inst == dr.Self.Inst }) {
		return nil
	}
	key, err := dr.Registration.KeyHash()
	if err != nil {
		return err
	}
	return dr.Directory.Authority.Mirror(ctx, []member.Record{{
		Inst: dr.Self.Inst, HW: dr.Self.HW, Name: dr.Self.Node.Name, Address: dr.Self.Node.Private, Role: member.ControlPlane, Key: key,
	}})
}

// compareRecords returns the mirrored records that are missing from the directory, and the directory's
// records that are absent or different in Kubernetes.
func compareRecords(directory, mirrored []member.Record) (missing, changed []member.Record) {
	known, insts := map[string]member.Record{}, map[string]bool{}
	for _, r := range mirrored {
		r.Phase = ""
		known[r.Inst] = r
	}
	for _, r := range directory {
		if r.Inst == member.UnknownInst(r.Name) {
			continue
		}
		insts[r.Inst] = true
		if was, ok := known[r.Inst]; !ok || was != r {
			changed = append(changed, r)
		}
	}
	for _, r := range mirrored {
		if !insts[r.Inst] {
			missing = append(missing, r)
		}
	}
	slices.SortFunc(missing, func(a, b member.Record) int { return cmp.Compare(a.Inst, b.Inst) })
	return missing, changed
}
