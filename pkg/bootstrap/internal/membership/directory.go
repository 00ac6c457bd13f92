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

// Times of the directory.
const (
	directoryLeadTime      = 2 * time.Minute  // bounds one attempt to start it
	DirectoryProbeInterval = 30 * time.Second // it is asked whether it still answers
	firstLookEvery         = 2 * time.Second  // until there is a Lease to keep
)

// DirectoryRunner runs the directory of a control plane, in the generation that stands.
type DirectoryRunner struct {
	*session.Session
	spec       *rollout.SpecState
	kubernetes joinAPI
}

// Run runs it until ctx ends: the Lease says which generation stands, and gives the right
// to make the next one when all copies are lost.
func (k *DirectoryRunner) Run(ctx context.Context, d election.Decree) error {
	ctx, stop := context.WithCancel(ctx)
	var joins sync.WaitGroup
	joins.Go(func() { k.approveJoins(ctx) })
	defer joins.Wait()
	defer stop()
	err := session.Retry(ctx, func(context.Context) error {
		known, err := k.Directory.DB.Generation(d.Epoch)
		k.Directory.ObserveGeneration(known)
		return err
	}, k.Directory.SetProblem)
	if err == nil {
		k.Directory.SetProblem(nil)
	}
	run := seam.DirectoryRun{Address: k.Self.Node.Private}
	run.Directory = plan.Directory{CAHash: d.Leader.CAHash, Epoch: d.Epoch, Generation: k.Directory.Generation.Load()}
	for err == nil {
		k.Directory.Running.Store(run.Generation)
		serving, stop := context.WithCancel(ctx)
		done := make(chan struct{})
		go func(run seam.DirectoryRun) {
			defer close(done)
			k.serve(serving, d, run)
		}(run)
		run, err = k.watchLease(ctx, d, run)
		stop()
		<-done
		k.Directory.Available.Store(false)
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// serve starts the directory and keeps at it: after a power cut of all,
// it answers only when a majority of them is back.
func (k *DirectoryRunner) serve(ctx context.Context, d election.Decree, run seam.DirectoryRun) {
	said := ""
	failed := func(err error) {
		k.Directory.LastError.Store(&err)
		if err.Error() != said { // a majority may be hours away
			said = err.Error()
			k.Log.Warn("directory", "error", err)
		}
	}
	for {
		err := session.Retry(ctx, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, directoryLeadTime)
			defer cancel()
			run.Peers = k.peers(d)
			return k.Directory.DB.Start(ctx, run)
		}, failed)
		if err != nil {
			return // ctx ended
		}
		k.Directory.LastError.Store(nil)
		k.Directory.SetProblem(nil)
		k.Directory.Available.Store(true)
		k.Log.Info("directory answers", "generation", run.Generation)
		said = ""
		if d.Mine || k.HasNode() {
			k.SetFlags(func(f *seam.Flags) { f.ControlPlane = true })
		}
		for err == nil {
			if session.Sleep(ctx, DirectoryProbeInterval) != nil {
				return
			}
			_, err = k.Directory.DB.Members(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		k.Directory.Available.Store(false)
		failed(err)
	}
}

// peers are the other control planes. The GO holder has none until the
// cluster is sealed, and makes the directory; later a lost one is found there.
func (k *DirectoryRunner) peers(d election.Decree) []netip.Addr {
	var out []netip.Addr
	for _, p := range k.ControlPlanes(d) {
		out = append(out, p.Address)
	}
	return out
}

// watchLease looks at the Lease until another generation must run here, or the
// same one must be made here; it returns that one. An error is the end of ctx.
func (k *DirectoryRunner) watchLease(ctx context.Context, d election.Decree, run seam.DirectoryRun) (seam.DirectoryRun, error) {
	var watch plan.LeaseWatch
	var last plan.LeaseStep
	recorded := false
	for pause := firstLookEvery; ; {
		select {
		case <-ctx.Done():
			return run, ctx.Err()
		case <-k.Directory.Changed:
		case <-time.After(pause):
		}
		if g := k.Directory.Generation.Load(); g > run.Generation {
			run.Generation, run.Make = g, false
			return run, nil
		}
		if !k.HasNode() || k.Fence.Decree().Phase != election.PhaseSealed {
			pause = k.askGeneration(ctx, d)
			continue
		}
		pause = plan.LeaseEvery
		if !recorded {
			recorded = k.recordSelf(ctx) == nil
		}
		sight, err := k.see(ctx, run)
		if err != nil {
			watch = plan.LeaseWatch{}         // it must be seen without a break
			if k.Directory.Available.Load() { // nothing is lost
				k.Log.Debug("reading the Lease", "error", err)
				err = nil
			}
			k.Directory.SetProblem(err)
			continue
		}
		sight, watch = watch.Look(sight, time.Now())
		decision := plan.DecideLease(sight)
		if decision.Step == plan.LeaseTake {
			if sight.Elsewhere = k.answersElsewhere(ctx, d); sight.Elsewhere != "" {
				sight, watch = watch.Look(sight, time.Now())
				decision = plan.DecideLease(sight)
			}
		}
		if decision.Step != last && decision.Why != "" {
			k.Log.Warn("directory", "lease", decision.Step, "why", decision.Why)
		}
		last = decision.Step
		if next, ok := k.carryOut(ctx, run, decision); ok {
			return next, nil
		}
	}
}

// carryOut does what was decided; ok says that next must run here now.
func (k *DirectoryRunner) carryOut(ctx context.Context, run seam.DirectoryRun, decision plan.LeaseDecision) (next seam.DirectoryRun, ok bool) {
	next = run
	next.Generation = decision.Lease.Generation
	next.Make = decision.Lease.Mine(k.Self.Inst)
	switch decision.Step {
	case plan.LeaseKeep:
		k.Directory.SetProblem(nil)
	case plan.LeaseFollow:
		k.Directory.SetProblem(errors.New(decision.Why))
		if next.Directory != run.Directory || next.Make != run.Make {
			k.Directory.ObserveGeneration(decision.Lease.Generation)
			return next, true
		}
	case plan.LeaseWrite:
		k.Directory.SetProblem(nil)
		written, err := k.Directory.Authority.WriteLease(ctx, decision.Lease)
		if err == nil && written {
			err = k.mirror(ctx)
		}
		if _, spec := k.spec.Read(); err == nil && written && spec.Text != "" {
			err = rollout.MirrorSpec(ctx, k.Directory.Authority, spec)
		}
		if err != nil {
			k.Log.Warn("keeping the records of members in Kubernetes", "error", err)
		}
	case plan.LeaseTake:
		k.Directory.SetProblem(errors.New(decision.Why))
		written, err := k.take(ctx, decision.Lease)
		if err != nil {
			k.Directory.SetProblem(err)
		}
		if written {
			k.Directory.ObserveGeneration(decision.Lease.Generation)
			return next, true
		}
	default:
		k.Directory.SetProblem(errors.New(decision.Why))
	}
	return run, false
}

// take swaps the Lease for the next generation; false without an error says that
// another was faster, which the next look shows. A server that was removed, and
// whose Kubernetes nobody stopped, takes none: nobody would join it.
func (k *DirectoryRunner) take(ctx context.Context, l plan.Lease) (bool, error) {
	kept, err := k.Directory.Authority.Mirrored(ctx)
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(kept, func(r member.Record) bool { return r.Inst == k.Self.Inst && r.Removed }) {
		return false, errors.New("this server was removed from the cluster, so it does not rebuild the directory: run kubeadm reset here and power it off, or reinstall it")
	}
	return k.Directory.Authority.WriteLease(ctx, l)
}

// see is what this control plane knows now.
func (k *DirectoryRunner) see(ctx context.Context, run seam.DirectoryRun) (plan.LeaseView, error) {
	s := plan.LeaseView{Inst: k.Self.Inst, Own: run.Directory, Answers: k.Directory.Available.Load()}
	err := k.kubernetes.Healthy(ctx)
	if err == nil {
		s.Lease, s.Found, err = k.Directory.Authority.Lease(ctx)
	}
	if err != nil {
		return s, fmt.Errorf("this server's directory does not answer, and its API server does not say which generation is the current one: %w", err)
	}
	return s, nil
}

// answersElsewhere asks the other control planes for their directories.
func (k *DirectoryRunner) answersElsewhere(ctx context.Context, d election.Decree) string {
	who := ""
	err := k.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error {
		_, err := k.Fabric.Calls.Members(ctx, p)
		if err == nil {
			who = p.Address.String()
		}
		return err
	})
	if err != nil {
		k.Log.Debug("asking the other control planes for their directories", "error", err)
	}
	return who
}

// askGeneration is for a control plane that is on its way into Kubernetes, and so
// cannot read the Lease: others tell it which generation stands. It returns how
// long to wait then.
func (k *DirectoryRunner) askGeneration(ctx context.Context, d election.Decree) time.Duration {
	if k.Directory.Available.Load() || d.Mine || k.Fence.Decree().Phase != election.PhaseSealed {
		return firstLookEvery
	}
	if err := k.Registration.ClaimAgain(ctx, d); err != nil {
		k.Log.Debug("asking which generation of the directory stands", "error", err)
	}
	return plan.LeaseEvery
}

// mirror keeps in Kubernetes what the directory would be made again from, and
// brings in what only Kubernetes knows: a server that joined through an older
// generation a moment before that was given up.
func (k *DirectoryRunner) mirror(ctx context.Context) error {
	records, err := k.Directory.DB.Records(ctx)
	if err != nil {
		return err
	}
	kept, err := k.Directory.Authority.Mirrored(ctx)
	if err != nil {
		return err
	}
	missing, changed := compareRecords(records, kept)
	var gone []string
	if len(missing) > 0 {
		if err := k.Directory.DB.Restore(ctx, missing); err != nil {
			return err
		}
		if records, err = k.Directory.DB.Records(ctx); err != nil {
			return err
		}
		// What it did not take, it decided otherwise: another has that name.
		missing, changed = compareRecords(records, kept)
		for _, r := range missing {
			gone = append(gone, r.Inst)
		}
	}
	if len(changed) == 0 && len(gone) == 0 {
		return nil
	}
	k.Log.Info("keeping the records of members in Kubernetes", "written", len(changed), "removed", len(gone))
	return k.Directory.Authority.Mirror(ctx, changed, gone...)
}

// recordSelf writes this control plane's own record, if Kubernetes has none.
func (k *DirectoryRunner) recordSelf(ctx context.Context) error {
	kept, err := k.Directory.Authority.Mirrored(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(kept, func(r member.Record) bool { return r.Inst == k.Self.Inst }) {
		return nil
	}
	key, err := k.Registration.KeyHash()
	if err != nil {
		return err
	}
	return k.Directory.Authority.Mirror(ctx, []member.Record{{
		Inst: k.Self.Inst, HW: k.Self.HW, Name: k.Self.Node.Name, Address: k.Self.Node.Private, Role: member.ControlPlane, Key: key,
	}})
}

// compareRecords says what the directory lacks of the records that Kubernetes
// keeps, and which records Kubernetes lacks or has otherwise.
func compareRecords(directory, kept []member.Record) (missing, changed []member.Record) {
	known, insts := map[string]member.Record{}, map[string]bool{}
	for _, r := range kept {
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
	for _, r := range kept {
		if !insts[r.Inst] {
			missing = append(missing, r)
		}
	}
	slices.SortFunc(missing, func(a, b member.Record) int { return cmp.Compare(a.Inst, b.Inst) })
	return missing, changed
}
