package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
)

// pollStatus runs bootstrap status on the servers in turn. The tests break nothing, so every
// problem is a false alarm.
func pollStatus(ctx context.Context, c *cluster, res *results) {
	for i := 0; ; i++ {
		s := c.Servers()[i%servers]
		problems := statusProblems(ctx, s)
		if ctx.Err() != nil {
			return
		}
		res.update(func() { res.StatusPolls, res.MaxLoad = res.StatusPolls+1, max(res.MaxLoad, loadAverage()) })
		for _, p := range problems {
			res.incident(falseAlarm, "status on "+s.Name+": "+p)
		}
		if !pause(ctx, 15*time.Second) {
			return
		}
	}
}

func statusProblems(ctx context.Context, s *rig.Server) []string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	return problemsIn(s.Exec(ctx, "bootstrap", "status", "-o", "json"))
}

// problemsIn interprets the output and the error of bootstrap status -o json.
func problemsIn(out string, failure error) (problems []string) {
	var status struct {
		Causes  []diagnosis.Cause
		Servers []member.Status
	}
	if err := json.Unmarshal([]byte(out), &status); err != nil {
		return []string{cmp.Or(failure, err).Error()}
	}
	for _, c := range status.Causes {
		problems = append(problems, fmt.Sprintf("%s: %q", c.Kind, c.Text))
	}
	ready := 0
	for _, s := range status.Servers {
		if s.Problem != "" {
			problems = append(problems, fmt.Sprintf("%s: %q", cmp.Or(s.Name, "warning"), s.Problem))
		}
		if s.Phase == member.Ready {
			ready++
		}
	}
	switch {
	case len(problems) > 0:
	case ready != servers:
		problems = []string{fmt.Sprintf("%d of %d servers are ready", ready, servers)}
	case failure != nil:
		problems = []string{failure.Error()}
	}
	return problems
}
