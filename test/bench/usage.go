package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/test/rig"
)

// idle is how long a formed cluster is left alone while its processor time is
// taken.
const idle = 30 * time.Second

// usage measures what muster's processes take on a formed cluster: the agent, the directory, the
// speaker, muster-link.service and the balancer of a local endpoint, where they run.
func (b *bench) usage(ctx context.Context, r *rig.Rig) ([]result, error) {
	type kind struct {
		name              string
		server            string
		private, pss, cpu float64 // budgets
	}
	// What starts after the last node is Ready (CoreDNS, caches) is not idleness.
	if err := wait(ctx, idle); err != nil {
		return nil, err
	}
	controlPlane, worker, err := busiest(r)
	if err != nil {
		return nil, err
	}
	kinds := []kind{{"control plane", controlPlane, 35, 50, 1}}
	if b.workers > 0 {
		kinds = append(kinds, kind{"worker", worker, 25, 35, 0.5})
	}
	before := make([]sample, len(kinds))
	for i, k := range kinds {
		if err := showProcesses(ctx, r, k.server); err != nil {
			return nil, err
		}
		if before[i], err = take(ctx, r, k.server); err != nil {
			return nil, err
		}
	}
	if err := wait(ctx, idle); err != nil {
		return nil, err
	}
	var results []result
	for i, k := range kinds {
		after, err := take(ctx, r, k.server)
		if err != nil {
			return nil, err
		}
		cpu := 100 * (after.cpu - before[i].cpu).Seconds() / after.at.Sub(before[i].at).Seconds()
		results = append(results,
			result{"private memory (RssAnon) on a " + k.name, after.private, k.private, "MB"},
			result{"memory (PSS) on a " + k.name, after.pss, k.pss, "MB"},
			result{"idle processor time on a " + k.name, cpu, k.cpu, "% of a core"})
	}
	return results, nil
}

func wait(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-t.C:
		return nil
	}
}

// sample is what all processes of the agent's binary on one server have.
type sample struct {
	at           time.Time
	private, pss float64 // MB
	cpu          time.Duration
}

// take sums memory (KiB) and processor time (stat, ticks of 10 ms)
// of the processes called bootstrap, proc(5).
func take(ctx context.Context, r *rig.Rig, server string) (sample, error) {
	s, err := r.Server(server)
	if err != nil {
		return sample{}, err
	}
	const script = `for d in /proc/[0-9]*; do
	[ "$(cat $d/comm 2>/dev/null)" = bootstrap ] && awk '/^(RssAnon|Pss):/ { print $2 }' $d/status $d/smaps_rollup && sed 's/.*) //' $d/stat | cut -d' ' -f12,13
done; true`
	out, err := s.Exec(ctx, "sh", "-c", script)
	if err != nil {
		return sample{}, err
	}
	at := time.Now()
	fields := strings.Fields(out)
	if len(fields) == 0 || len(fields)%4 != 0 {
		return sample{}, fmt.Errorf("on %s no process is called bootstrap, or not all could be read: %q", server, out)
	}
	m := sample{at: at}
	for i := 0; i < len(fields); i += 4 {
		var n [4]int
		for j := range n {
			if n[j], err = strconv.Atoi(fields[i+j]); err != nil {
				return sample{}, fmt.Errorf("reading /proc of %s: %w", server, err)
			}
		}
		m.private += float64(n[0]) * 1024 / 1e6
		m.pss += float64(n[1]) * 1024 / 1e6
		m.cpu += time.Duration(n[2]+n[3]) * 10 * time.Millisecond
	}
	return m, nil
}
