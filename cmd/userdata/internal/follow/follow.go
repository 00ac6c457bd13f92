// Package follow decides from the servers' status whether a formation or a rollout has finished.
package follow

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

// Status is the output of bootstrap status -o json.
type Status struct {
	Causes  []diagnosis.Cause `json:"causes"`
	Servers []member.Status   `json:"servers"`
}

// Members omits notices, nodes without an agent, and servers that have left.
func (s Status) Members() []member.Status {
	return slices.DeleteFunc(slices.Clone(s.Servers), func(m member.Status) bool { return m.Name == "" || !m.HasAgent() || m.Phase == member.Left })
}

// IsPartial reports whether the status comes from a server that is starting, or is cut off from
// most of the others.
func (s Status) IsPartial() bool {
	all := s.Members()
	responding := slices.DeleteFunc(slices.Clone(all), isSilent)
	return 2*len(responding) <= len(all) || len(all) == 1 && all[0].Phase != member.Ready
}

// now is the cluster's time. The workstation's clock may differ.
func (s Status) now() (now time.Time) {
	for _, m := range s.Servers {
		if m.Time.After(now) {
			now = m.Time
		}
	}
	return now
}

// State is the verdict on a formation or a rollout.
type State string

// All states but Running are final.
const (
	Running    State = "running"
	Complete   State = "complete"
	Deferred   State = "deferred"   // upkeep is paused, or the maintenance window is closed
	Incomplete State = "incomplete" // only unreachable servers remain
	RolledBack State = "rolled-back"
)

// Progress is a verdict with its details.
type Progress struct {
	State   State  `json:"state"`
	Reason  string `json:"reason,omitempty"`
	Done    int    `json:"done"`
	Servers int    `json:"servers"`
	// Pending describes the unfinished servers, the most informative first.
	Pending []string `json:"pending,omitempty"`
}

const (
	// probeGrace limits the wait for the first probe, which never runs in some clusters.
	probeGrace = 2 * time.Minute
	// restartGrace hides remedies for "unreachable" servers whose agents are only restarting after an apply.
	restartGrace = 30 * time.Second
	// silenceLimit is long enough for a bare-metal server to reboot.
	silenceLimit = 15 * time.Minute
)

// Formation is complete when at least expect servers exist, all work, and no problem is diagnosed.
func Formation(s Status, expect int) Progress {
	members := s.Members()
	p := Progress{State: Running, Servers: max(expect, len(members))}
	for _, c := range s.Causes {
		p.Pending = append(p.Pending, "PROBLEM: "+c.Text)
	}
	for _, m := range members {
		why := cmp.Or(notReady(m), pendingAddon(m))
		if why == "" && len(members) > 1 && awaitsProbe(m) {
			why = "waiting for the first probe of the pod network"
		}
		if why == "" {
			p.Done++
		} else {
			p.Pending = append(p.Pending, m.Name+": "+why)
		}
	}
	if len(p.Pending) == 0 && p.Done < expect {
		p.Pending = []string{fmt.Sprintf("only %d of %d servers have joined; if that is intended, pass --servers %[1]d", p.Done, expect)}
	}
	if len(p.Pending) == 0 {
		p.State = Complete
	}
	return p
}

// Rollout judges a spec revision. upkeep is the policy in that revision.
func Rollout(s Status, revision uint64, upkeep cluster.Upkeep) Progress {
	members, now := s.Members(), s.now()
	p := Progress{State: Running, Servers: len(members)}
	var active, queued, lost []string
	trying := false // host settings ignore the maintenance window
	for _, m := range members {
		if why := rolledBack(m); why != "" && cmp.Or(m.Upkeep.Revision, m.Spec.Revision) >= revision {
			p.State, p.Reason = RolledBack, cmp.Or(p.Reason, m.Name+": "+why)
			continue
		}
		trying = trying || m.Upkeep.Task == member.TaskHost
		switch why, waits := remaining(m, revision); {
		case why == "":
			p.Done++
		case !m.SilentSince.IsZero() && now.Sub(m.SilentSince) > silenceLimit:
			lost = append(lost, m.Name+": "+why)
		case waits:
			queued = append(queued, m.Name+": "+why)
		default:
			active = append(active, m.Name+": "+why)
		}
	}
	p.Pending = slices.Concat(active, lost, queued)
	switch {
	case p.State == RolledBack || len(active) > 0 || trying || s.IsPartial():
	case len(queued) > 0:
		if p.Reason = closed(upkeep, now); p.Reason != "" {
			p.State = Deferred
		}
	case len(lost) > 0:
		p.State, p.Reason = Incomplete, strings.Join(lost, "; ")
	default:
		p.State = Complete
	}
	return p
}

// rolledBack returns the reason for a rollback. An agent publishes it just after the state.
func rolledBack(m member.Status) string {
	switch {
	case m.Upkeep.State == member.UpkeepRolledBack:
		return m.Upkeep.Detail
	case m.Agent.State == member.AgentReturned:
		return join("agent upgrade", m.Agent.Detail)
	}
	return ""
}

// remaining returns what a server still has to do, and whether it is only waiting for its turn.
func remaining(m member.Status, revision uint64) (why string, queued bool) {
	u := m.Upkeep
	if (u.State == member.UpkeepWaiting || u.State == member.UpkeepNext) && m.Time.Sub(u.Since) < restartGrace {
		u.Detail = ""
	}
	switch {
	case isSilent(m):
		return notReady(m), false
	case m.Spec.Revision < revision && m.Upkeep.Revision < revision:
		return join(fmt.Sprintf("on revision %d", m.Spec.Revision), m.Spec.Lag), false
	case m.Agent.State != "" && u.Task != member.TaskHost:
		return join("agent upgrade", cmp.Or(m.Agent.Detail, m.Agent.State)), m.Agent.State == member.AgentWaits
	case u.Task.IsRollout() || u.State == member.UpkeepRolledBack:
		return join(fmt.Sprintf("%s (%s)", u.Task, u.State), u.Detail), u.State == member.UpkeepWaiting
	case m.States().ScalingDown:
		return join("leaving the cluster", m.Spared), false
	case u.Kubelet == "" || m.Agent.SHA256 == "": // it has not looked for work yet
		return join("the agent is starting", cmp.Or(m.Problem, u.Detail)), false
	}
	return cmp.Or(notReady(m), pendingAddon(m)), false
}

func closed(u cluster.Upkeep, now time.Time) string {
	if u.Paused {
		return "spec.upkeep.paused is set"
	}
	if open, next, err := u.Opens(now); err == nil && !open {
		return "the maintenance window opens at " + next.UTC().Format("2006-01-02 15:04 UTC")
	}
	return ""
}

func isSilent(m member.Status) bool { return m.Time.IsZero() }

func notReady(m member.Status) string {
	switch {
	case isSilent(m):
		return "not responding"
	case m.Condition() == string(member.Ready):
		return ""
	case m.Problem == "" && m.Waiting != "" && m.Phase == member.Waiting:
		return "waiting for " + m.Waiting
	case m.Problem == "" && m.Waiting != "":
		return join(m.Condition(), "waiting for "+m.Waiting)
	}
	return join(m.Condition(), m.Problem)
}

func pendingAddon(m member.Status) string {
	for _, a := range m.Addons {
		if a.State == member.AddonPending {
			return join("add-on "+a.Name+" is pending", a.Detail)
		}
	}
	return ""
}

func awaitsProbe(m member.Status) bool {
	if m.Health == nil || m.Health.Probes == nil || m.Health.Probes.State == member.ProbesOff || m.Time.Sub(m.Since) > probeGrace {
		return false
	}
	return !slices.ContainsFunc(m.Health.Probes.Results, func(r member.Probe) bool { return !r.Skipped && r.Path == member.PathPod })
}

func join(fact, detail string) string { return strings.TrimSuffix(fact+": "+detail, ": ") }
