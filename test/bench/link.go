package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/test/lan"
	"github.com/mustermetal/muster/test/rig/machine"
)

const (
	linkRepeats  = 5                     // runs per contender and fault
	linkInterval = 15 * time.Millisecond // between the client's requests
	// linkTimeout is below TCP's first retransmission at 1 s, so that a lost packet fails its request.
	linkTimeout = 900 * time.Millisecond
	// linkMargin is how long the client runs before a fault.
	linkMargin = 200 * time.Millisecond
	// linkAftermath is how long a fault lasts after another server has answered for the address.
	linkAftermath = 2 * time.Second
	// linkCalm is how long one server must have been the only one to answer before a run starts.
	linkCalm = 3 * time.Second
	// linkDeadline limits a run, and the start of a contender.
	linkDeadline = 2 * time.Minute
)

// linkFault is what happens to the server that holds the address.
type linkFault int

const (
	powerLoss linkFault = iota
	frozenProcess
	deadAPIServer
	plannedMove
	linkFaults // their number
)

func (f linkFault) String() string {
	return [...]string{"power loss", "frozen process", "dead API server", "planned move"}[f]
}

// link measures the failover of a layer-2 address with muster, keepalived and MetalLB. The three run
// at the same time, each on its own bridge.
func (b *bench) link(ctx context.Context) (_ []result, err error) {
	logs := filepath.Join(b.cache, "bench-link-logs")
	if err := errors.Join(os.RemoveAll(logs), os.MkdirAll(logs, 0o755)); err != nil {
		return nil, err
	}
	// Not in the cache, because the path of a socket is limited to 107 bytes.
	dir, err := os.MkdirTemp("", "muster-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	contenders := []struct {
		name  string
		setUp func(context.Context, *linkRack) (linkContender, error)
	}{{"muster", b.musterContender}, {"keepalived", keepalivedContender}, {"MetalLB", b.metalLBContender}}
	var racks []*linkRack
	for _, c := range contenders {
		r, err := newLinkRack(c.name, dir, logs)
		if err != nil {
			return nil, err
		}
		defer r.close()
		if r.contender, err = c.setUp(ctx, r); err != nil {
			return nil, fmt.Errorf("setting up %s: %w", c.name, err)
		}
		racks = append(racks, r)
	}
	var scores linkScores
	for fault := range scores {
		scores[fault] = make([]linkRuns, len(racks))
	}
	group, ctx := errgroup.WithContext(ctx)
	for i, r := range racks {
		group.Go(func() error {
			runs, err := r.measure(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w; its logs are in %s", r.name, err, logs)
			}
			for fault := range scores {
				scores[fault][i] = linkRuns{r.name, runs[fault]}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	fmt.Printf("\n"+linkMethod, linkInterval, linkRepeats)
	scores.print(os.Stdout)
	return scores.verdicts(), nil
}

// measure starts the contender and runs all faults.
func (r *linkRack) measure(ctx context.Context) (runs [linkFaults][]linkRun, err error) {
	starting, cancel := context.WithTimeout(ctx, linkDeadline)
	defer cancel()
	for _, s := range r.servers {
		if err := errors.Join(s.startAPI(), r.contender.start(starting, s)); err != nil {
			return runs, err
		}
	}
	holder, err := r.settle(starting)
	if err != nil {
		return runs, err
	}
	for fault := range linkFaults {
		for i := range linkRepeats {
			// Each run draws from its own part of the period, so that luck cannot decide a median of five.
			phase := time.Duration((float64(i) + rand.Float64()) / linkRepeats * float64(r.contender.period))
			var run linkRun
			if run, holder, err = r.run(ctx, fault, holder, phase); err != nil {
				return runs, fmt.Errorf("%v, run %d: %w", fault, i+1, err)
			}
			runs[fault] = append(runs[fault], run)
			fmt.Fprintf(os.Stderr, "bench: %s, %v, run %d of %d: gap %.2f s, %d requests failed, two MACs for %.2f s\n",
				r.name, fault, i+1, linkRepeats, run.gap.Seconds(), run.failed, run.twoMACs.Seconds())
		}
	}
	return runs, nil
}

// run injects a fault into the holder, phase after its next health check, and repairs it once the
// address has moved. It returns when the servers have settled again.
func (r *linkRack) run(ctx context.Context, fault linkFault, holder *linkServer, phase time.Duration) (run linkRun, next *linkServer, err error) {
	ctx, cancel := context.WithTimeout(ctx, linkDeadline)
	defer cancel()
	first := len(r.macs.Rounds())
	stop := r.lan.Client.Requests(linkAddress, linkInterval, linkTimeout)
	defer stop()
	if err := errors.Join(wait(ctx, linkMargin), r.contender.nextCheck(ctx, holder), wait(ctx, phase)); err != nil {
		return run, nil, err
	}
	injected := len(r.macs.Rounds())
	if err := r.inject(ctx, fault, holder); err != nil {
		return run, nil, err
	}
	if err := machine.Poll(ctx, "another server answers for the address", func() bool {
		return slices.ContainsFunc(slices.Concat(r.macs.Rounds()[injected:]...), func(mac string) bool { return mac != holder.MAC })
	}); err != nil {
		return run, nil, err
	}
	if err := wait(ctx, linkAftermath); err != nil {
		return run, nil, err
	}
	requests := stop()
	if err := logFailures(holder.log, fault, requests); err != nil {
		return run, nil, err
	}
	if run, err = judgeLinkRun(holder.Name, requests, r.macs.Rounds()[first:]); err != nil {
		return run, nil, err
	}
	if err := r.repair(ctx, fault, holder); err != nil {
		return run, nil, err
	}
	next, err = r.settle(ctx)
	run.twoMACs = lan.Overlap(r.macs.Rounds()[first:])
	return run, next, err
}

// logFailures appends the failed requests to the holder's log, where they explain a miss.
func logFailures(file string, fault linkFault, requests []lan.Request) error {
	log, err := os.OpenFile(file, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	for _, r := range requests {
		if r.Err != nil {
			fmt.Fprintf(log, "client: %v: the request of %s failed after %v: %v\n", fault, r.Began.Format("15:04:05.000"), r.Ended.Sub(r.Began), r.Err)
		}
	}
	return log.Close()
}

// judgeLinkRun evaluates the time up to the repair. A gap counts only between two responses, so it
// rejects a run in which the client did not get from the holder to another server.
func judgeLinkRun(holder string, requests []lan.Request, rounds [][]string) (run linkRun, err error) {
	answered := slices.DeleteFunc(slices.Clone(requests), func(r lan.Request) bool { return r.Err != nil })
	if len(answered) == 0 || answered[0].Server != holder || answered[len(answered)-1].Server == holder {
		return run, fmt.Errorf("the client did not move from %s to another server (%d of %d requests succeeded)", holder, len(answered), len(requests))
	}
	run.gap, run.failed = lan.Gap(requests)
	run.sent, run.stuck = len(requests), len(rounds[len(rounds)-1]) > 1
	var silent time.Duration
	for _, macs := range rounds {
		if silent += lan.ProbePeriod; len(macs) > 0 {
			silent = 0
		}
		run.noMAC = max(run.noMAC, silent)
	}
	return run, nil
}

// settle waits until one server has answered alone for linkCalm and the client reaches it. If the
// contender prefers a server, the address must have returned there.
func (r *linkRack) settle(ctx context.Context) (holder *linkServer, err error) {
	const calm = int(linkCalm / lan.ProbePeriod)
	first := len(r.macs.Rounds())
	err = machine.Poll(ctx, "one server holds the address", func() bool {
		rounds := r.macs.Rounds()[first:]
		if len(rounds) < calm || len(rounds[len(rounds)-calm]) == 0 {
			return false
		}
		macs := slices.Compact(slices.Concat(rounds[len(rounds)-calm:]...))
		i := slices.IndexFunc(r.servers, func(s *linkServer) bool { return slices.Equal(macs, []string{s.MAC}) })
		if i < 0 || r.contender.preferred != nil && r.contender.preferred != r.servers[i] {
			return false
		}
		holder = r.servers[i]
		// A speaker of MetalLB that resumes takes the address back without announcing it.
		if r.lan.Client.IP("neigh flush all") != nil {
			return false
		}
		c, name, err := r.lan.Client.Connect(linkAddress, linkTimeout)
		if err == nil {
			c.Close()
		}
		return name == holder.Name
	})
	return holder, err
}
