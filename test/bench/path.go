package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/rig"
)

// way is when a server passed each point, since power-on. All servers have the host's clock.
type way struct {
	name                       string
	booted, began, ended, node time.Duration // the agent started; kubeadm began, and ended; Ready
}

// draw gives each server a bar, and marks the critical path: the server that ran kubeadm init,
// then the one that was Ready last.
func draw(w io.Writer, ways []way, served time.Duration) {
	const width = 60
	first, last, end := ways[0], ways[0], served
	for _, y := range ways {
		if y.began < first.began {
			first = y
		}
		if y.node > last.node {
			last = y
		}
		end = max(end, y.node)
	}
	column := func(d time.Duration) int { return int(min(d, end) * width / end) }
	for _, y := range ways {
		bar, mark := "", ' '
		for i, until := range []time.Duration{y.booted, y.began, y.ended, y.node} {
			bar += strings.Repeat("b.Kn"[i:i+1], max(0, column(until)-len(bar)))
		}
		if y == first || y == last {
			mark = '*'
		}
		fmt.Fprintf(w, "%c %-7s %-*s Ready after %.1f s\n", mark, y.name, width, bar, y.node.Seconds())
	}
	fmt.Fprintf(w, "  Service %-*s answers after %.1f s\n", width, strings.Repeat(".", column(served)), served.Seconds())
	fmt.Fprintln(w, "  b boots  . waits  K kubeadm  n pod network  * critical path")
}

// ways asks the servers of a cluster that agents formed.
func ways(ctx context.Context, r *rig.Rig, f formed) ([]way, error) {
	var all []way
	for _, s := range r.Servers() {
		// Of kubeadm's two units the one that never ran prints nothing.
		out, err := s.Exec(ctx, "systemctl", "show", "--timestamp=us+utc", "--value", "-p", "ExecMainStartTimestamp", "-p", "ExecMainExitTimestamp", layout.UnitAgent, layout.UnitKubeadmInit, layout.UnitKubeadmJoin)
		if err != nil {
			return nil, err
		}
		var at []time.Duration
		for line := range strings.Lines(out) {
			if t, err := time.Parse("Mon 2006-01-02 15:04:05.999999 MST", strings.TrimSpace(line)); err == nil {
				at = append(at, t.Sub(f.start))
			}
		}
		if len(at) < 2 {
			return nil, fmt.Errorf("%s: expected when the agent and kubeadm started, and systemctl says %q", s.Name, out)
		}
		at = append(at, time.Since(f.start)) // kubeadm may still be at work
		all = append(all, way{s.Name, at[0], at[1], at[2], f.ready[s.Name].Sub(f.start)})
	}
	return all, nil
}
