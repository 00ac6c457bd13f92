package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/mustermetal/muster/images/screen"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
)

// view is what can be seen of all servers at one moment.
type view struct {
	rows  []row
	ready int // nodes
}

// row is one server.
type row struct {
	name, address, role, phase, node, waits string
	since                                   time.Duration
}

// formed reports whether Kubernetes and the agents both call every server ready.
func (v view) formed() bool {
	return v.ready == len(v.rows) && !slices.ContainsFunc(v.rows, func(r row) bool { return r.phase != string(member.Ready) })
}

// watch shows the view until all nodes are Ready or the deadline is there.
func watch(ctx context.Context, r *rig.Rig, o options, start time.Time) error {
	ctx, cancel := context.WithTimeoutCause(ctx, o.deadline, fmt.Errorf("timed out after %v waiting for all nodes to be Ready", o.deadline))
	defer cancel()
	out, last := screen.New(os.Stdout), ""
	defer out.Show("")
	out.Show(assemble(r.Servers(), nil, nil).table())
	// Asking costs the servers processor time that they need to start.
	tick := time.NewTicker(2 * time.Second)
	defer tick.Stop()
	for {
		v := look(ctx, r)
		elapsed := time.Since(start).Seconds()
		count := fmt.Sprintf("%d of %d nodes are Ready, %.0f s after power-on.\n", v.ready, len(v.rows), elapsed)
		if v.formed() {
			fmt.Fprint(out, v.table()+count)
			return nil
		}
		out.Show(v.table() + count)
		if phases := v.phases(); !out.Terminal() && phases != last {
			fmt.Fprintf(out, "%4.0f s  %s\n", elapsed, phases)
			last = phases
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
	}
}

// look asks an agent and the API server, each of which may not be there yet.
func look(ctx context.Context, r *rig.Rig) view {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	said := map[string]member.Status{}
	if b, _, err := r.Status(ctx); err == nil {
		said = statuses(b)
	}
	nodes, err := r.Nodes(ctx)
	if err != nil {
		nodes = nil
	}
	return assemble(r.Servers(), said, nodes)
}

// statuses reads `bootstrap status -o json`, by address.
func statuses(b []byte) map[string]member.Status {
	var list struct{ Servers []member.Status }
	said := map[string]member.Status{}
	if json.Unmarshal(b, &list) != nil {
		return said
	}
	for _, s := range list.Servers {
		said[s.Address.String()] = s
	}
	return said
}

func assemble(servers []*rig.Server, said map[string]member.Status, nodes []rig.Node) view {
	var v view
	state := map[string]string{}
	for _, n := range nodes {
		state[n.Name] = "NotReady"
		if n.Ready {
			state[n.Name] = "Ready"
			v.ready++
		}
	}
	for _, s := range servers {
		r := row{name: s.Name, address: s.Addr.String(), node: cmp.Or(state[s.Name], "-")}
		st, ok := said[r.address]
		switch {
		case ok:
			r.role, r.phase = string(st.Role), cmp.Or(string(st.Phase), "silent")
			// A problem explains the wait, and may have several lines.
			r.waits = strings.ReplaceAll(cmp.Or(st.Problem, st.Waiting), "\n", "; ")
			if !st.Since.IsZero() && st.Time.After(st.Since) {
				r.since = st.Time.Sub(st.Since)
			}
		case s.Running():
			r.phase = "booting"
		default:
			r.phase = "off"
		}
		v.rows = append(v.rows, r)
	}
	return v
}

// table has one line per server.
func (v view) table() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "SERVER\tADDRESS\tROLE\tPHASE\tSINCE\tNODE\tWAITING FOR\n")
	for _, r := range v.rows {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%ds\t%s\t%s\n", r.name, r.address, cmp.Or(r.role, "-"), r.phase, int(r.since.Seconds()), r.node, r.waits)
	}
	_ = w.Flush() // into memory
	return regexp.MustCompile(` +\n`).ReplaceAllString(b.String(), "\n")
}

// phases is the view in one line, for a log.
func (v view) phases() string {
	var list []string
	for _, r := range v.rows {
		list = append(list, r.name+" "+r.phase)
	}
	return strings.Join(list, ", ")
}
