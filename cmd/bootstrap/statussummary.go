package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// formed reports whether the cluster exists. Only the latest epoch counts: after a supersede,
// some servers still report the sealed cluster that was abandoned.
func (l serverList) formed() bool {
	var latest uint64
	for _, s := range l.Servers {
		latest = max(latest, s.Decree.Epoch)
	}
	return slices.ContainsFunc(l.Servers, func(s member.Status) bool {
		return s.Decree.Epoch == latest && s.Decree.State == string(election.PhaseSealed)
	})
}

// summary is the verdict on a formed cluster in which diagnosis found no problem. It says
// "healthy" exactly when status --watch exits with 0.
func (l serverList) summary() string {
	servers := l.named()
	notReady := slices.DeleteFunc(slices.Clone(servers), isReady)
	counts := fmt.Sprintf("%d of %s ready", len(servers)-len(notReady), plural(len(servers), "server"))
	if !l.well() {
		return fmt.Sprintf("Cluster is formed: %s. Not ready: %s.", counts, nameStates(notReady))
	}
	roles := map[member.Role]int{}
	for _, s := range servers {
		roles[s.Role]++
	}
	text := fmt.Sprintf("Cluster is healthy: %s (%s, %s).", counts, plural(roles[member.ControlPlane], "control plane"), plural(roles[member.Worker], "worker"))
	if starting := slices.DeleteFunc(slices.Clone(servers), isProbed); len(starting) > 0 && len(servers) > 1 {
		text += fmt.Sprintf(" The pod network has not been probed yet on %s.", plural(len(starting), "server"))
	}
	if slices.ContainsFunc(l.Servers, needsAttention) {
		text += " See the warnings below."
	}
	return text
}

// isProbed is false while a server's probes have started but have no verdict on any other server's pod.
func isProbed(s member.Status) bool {
	if s.Health == nil || s.Health.Probes == nil || s.Health.Probes.State == member.ProbesOff {
		return true
	}
	return slices.ContainsFunc(s.Health.Probes.Results, func(r member.Probe) bool { return !r.Skipped && r.Path == member.PathPod })
}

// needsAttention covers faults that leave a server ready, and that diagnosis does not report.
func needsAttention(s member.Status) bool {
	linkDown := s.Network.Link != nil && s.Network.Link.Problem != ""
	return s.HasAgent() && (s.Problem != "" || linkDown || s.Upkeep.State == member.UpkeepRolledBack || !s.Drain.Since.IsZero())
}

// nameStates lists the first few servers, each with its state and how long it has been in it.
func nameStates(servers []member.Status) string {
	const most = 3
	var names []string
	for _, s := range servers[:min(most, len(servers))] {
		state := s.Condition()
		if state == string(s.Phase) && !s.Since.IsZero() && !s.Time.IsZero() {
			state += ", " + roughly(s.Time.Sub(s.Since))
		}
		names = append(names, fmt.Sprintf("%s (%s)", cmp.Or(s.Name, "?"), state))
	}
	text := strings.Join(names, ", ")
	if len(servers) > most {
		text += fmt.Sprintf(" and %d more", len(servers)-most)
	}
	return text
}
