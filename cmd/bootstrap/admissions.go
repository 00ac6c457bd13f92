package main

import (
	"fmt"
	"io"
	"slices"

	"github.com/mustermetal/muster/pkg/member"
)

// writeAdmissions lists the servers that may still join without asking anyone.
func writeAdmissions(w io.Writer, servers []member.Status) {
	open := openAdmissions(servers)
	const most = 4 // a console has 24 lines
	for _, a := range open[:min(most, len(open))] {
		text := fmt.Sprintf("%s is allowed to join (admitted by: %s)", a.Fingerprint, a.By)
		if a.Worker {
			text += ", as a worker"
		}
		if !a.Until.IsZero() {
			text += ", until " + a.Until.UTC().Format("2006-01-02 15:04 UTC")
		}
		if a.HW != "" {
			text += " (hardware " + a.HW + ")"
		}
		fmt.Fprintln(w, "pending admission:", oneLine(text))
	}
	if len(open) > most {
		fmt.Fprintf(w, "At least %d more admissions are pending (see bootstrap status -o json).\n", len(open)-most)
	}
}

// openAdmissions merges the control planes' lists, each of which may be a minute old.
func openAdmissions(servers []member.Status) (open []member.Admission) {
	for _, s := range servers {
		if s.Role != member.ControlPlane || s.Door == nil {
			continue
		}
		for _, a := range s.Door.Admissions {
			listed := slices.ContainsFunc(open, func(o member.Admission) bool { return o.Fingerprint == a.Fingerprint && o.By == a.By })
			joined := a.Inst != "" && slices.ContainsFunc(servers, func(m member.Status) bool { return m.Inst == a.Inst && m.Role != member.NoRole })
			if !listed && !joined {
				open = append(open, a)
			}
		}
	}
	return open
}
