// Package diagnosis names what is wrong with a formed cluster, from what its servers say.
//
// Floor 1, for muster's own programs.
package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Cause is one thing that is wrong.
type Cause struct {
	Kind Kind   `json:"kind"`
	Text string `json:"text"` // what, who and since when, what still works, and what to do
}

// Kind is what programs go by.
type Kind string

// Kinds, in the order of what to do first.
const (
	DiskFull       Kind = "disk-full"
	Clock          Kind = "clock"
	Restore        Kind = "restore"
	NoControlPlane Kind = "no-control-plane"
	NoMajority     Kind = "etcd-no-majority"
	EtcdFull       Kind = "etcd-full"
	Degraded       Kind = "etcd-degraded"
	Directory      Kind = "directory"
)

// Of names the causes. Servers that did not answer have no time; listed says that the directory did.
func Of(servers []member.Status, listed bool) (causes []Cause) {
	add := func(k Kind, text string) {
		if text != "" {
			causes = append(causes, Cause{k, text})
		}
	}
	for _, s := range servers {
		if s.Health != nil && s.Health.FullDisk != "" {
			add(DiskFull, fmt.Sprintf("%s: the disk is full at %s. Free space there; until then the server cannot store anything, and its pods may be evicted.", s.Name, s.Health.FullDisk))
		}
	}
	add(Clock, clocks(servers))
	restoring := false
	for _, s := range servers {
		if s.Restore != "" {
			restoring = restoring || s.Role != member.Worker
			add(Restore, s.Name+": "+s.Restore)
		}
	}
	planes := slices.DeleteFunc(slices.Clone(servers), func(s member.Status) bool { return s.Role != member.ControlPlane })
	silent := slices.DeleteFunc(slices.Clone(planes), func(s member.Status) bool { return !s.Time.IsZero() })
	switch {
	case restoring || len(planes) == 0: // the rest follows from it
	case len(silent) == len(planes):
		add(NoControlPlane, fmt.Sprintf("All control planes are off, or cut off, or their agents are stopped: %s. %s First power them on. If they are gone for good, run bootstrap restore on a new server.", absent(silent), stillWorks))
	default:
		add(NoMajority, majority(planes))
		if slices.ContainsFunc(planes, func(s member.Status) bool { return etcdOf(s).Full }) {
			add(EtcdFull, `etcd has no space, so Kubernetes accepts no changes. `+stillWorks+` See docs/runbook.md, "etcd is full".`)
		}
		add(Degraded, degraded(planes))
		if !listed {
			add(Directory, directory(planes, silent))
		}
	}
	return causes
}

const stillWorks = "Pods on the servers that are on keep running, and so do their Services."

func etcdOf(s member.Status) member.EtcdStatus {
	if s.Health == nil || s.Health.Etcd == nil {
		return member.EtcdStatus{}
	}
	return *s.Health.Etcd
}

// majority says that too few members of etcd run, by its own list where one of them answers.
func majority(planes []member.Status) string {
	var newest member.EtcdStatus
	known := false
	for _, s := range planes {
		e := etcdOf(s)
		if e.Leader {
			return ""
		}
		if known = known || s.Health != nil && s.Health.Etcd != nil; e.Index > newest.Index {
			newest = e
		}
	}
	voters := planes
	if len(newest.Voters) > 0 {
		voters = nil
		for _, v := range newest.Voters {
			voters = append(voters, member.Status{Member: member.Member{Name: v.Name}})
			if i := slices.IndexFunc(planes, func(s member.Status) bool { return s.Address == v.Address }); i >= 0 {
				voters[len(voters)-1] = planes[i]
			}
		}
	}
	missing := slices.DeleteFunc(slices.Clone(voters), func(s member.Status) bool { return !s.Time.IsZero() && !etcdOf(s).Down })
	on, need := len(voters)-len(missing), len(voters)/2+1
	if !known || on >= need {
		return ""
	}
	first := fmt.Sprintf("First power %d of them on", need-on)
	if slices.ContainsFunc(missing, func(s member.Status) bool { return etcdOf(s).Down }) {
		first = fmt.Sprintf("First get %d of them to run (crictl ps -a and journalctl -u kubelet say why an etcd does not)", need-on)
	}
	return fmt.Sprintf("etcd has %d of %d members and needs %d, so kubectl gets no answer: %s. %s %s. If they are gone for good, run bootstrap restore on a control plane.", on, len(voters), need, absent(missing), stillWorks, first)
}

// degraded names the control planes that an etcd with a leader does without. A silent one that
// it lists may only have lost its agent.
func degraded(planes []member.Status) string {
	var newest member.EtcdStatus // one from before a restore may have a leader too
	for _, s := range planes {
		if e := etcdOf(s); e.Leader && len(e.Voters) > 0 && e.Revision >= newest.Revision {
			newest = e
		}
	}
	var missing []string
	for _, s := range planes {
		votes := slices.ContainsFunc(newest.Voters, func(v member.EtcdVoter) bool { return v.Address == s.Address })
		switch {
		case s.Time.IsZero() && !votes:
			missing = append(missing, fmt.Sprintf("%s: if it is off, power it on, or run bootstrap replace %s.", absence(s), s.Name))
		case s.Etcd != "":
			missing = append(missing, s.Name+" is joining it anew; if that takes over two minutes, its own line says why.")
		case !votes && s.Phase == member.Ready:
			missing = append(missing, s.Name+` runs, but is no member: see docs/restore.md, "Afterwards".`)
		case votes && etcdOf(s).Down && s.Upkeep.State != member.UpkeepRunning:
			missing = append(missing, "On "+s.Name+" it does not run: unless that server is booting, see crictl ps -a and journalctl -u kubelet there.")
		}
	}
	if !newest.Leader || len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("etcd works, but on at most %d of %d control planes. %s", len(planes)-len(missing), len(planes), strings.Join(missing, " "))
}

// directory is for one that did not list the members.
func directory(planes, silent []member.Status) string {
	const meanwhile = "No server can join, and upkeep waits."
	if on := len(planes) - len(silent); on <= len(planes)/2 {
		return fmt.Sprintf("The directory has %d of %d members. %s It comes back with them, or with a restore.", on, len(planes), meanwhile)
	}
	if len(silent) > 0 && slices.ContainsFunc(planes, func(s member.Status) bool { return s.Health != nil && s.Health.Directory }) {
		return "" // a silent one was asked
	}
	return `The directory does not answer. ` + meanwhile + ` Kubernetes does not need it. If this lasts, see docs/runbook.md, "The directory does not answer".`
}

func absent(servers []member.Status) string {
	var all []string
	for _, s := range servers {
		all = append(all, absence(s))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func absence(s member.Status) string {
	switch {
	case !s.Time.IsZero():
		return "the etcd of " + s.Name + " does not run"
	case s.SilentSince.IsZero():
		return s.Name + " does not answer"
	}
	return s.Name + " has been silent since at least " + s.SilentSince.UTC().Format("Jan 2 15:04:05 UTC")
}

// clocks names the servers that are more than a minute from the median. All answered within seconds.
func clocks(servers []member.Status) string {
	asked := slices.DeleteFunc(slices.Clone(servers), func(s member.Status) bool { return s.Time.IsZero() })
	slices.SortFunc(asked, func(a, b member.Status) int { return a.Time.Compare(b.Time) })
	var wrong []string
	for _, s := range asked {
		median := asked[len(asked)/2]
		if off := s.Time.Sub(median.Time); off.Abs() > time.Minute {
			wrong = append(wrong, fmt.Sprintf("%s is %s %s %s", s.Name, off.Abs().Round(time.Minute), map[bool]string{true: "ahead of", false: "behind"}[off > 0], median.Name))
		}
	}
	if len(wrong) == 0 {
		return ""
	}
	return "A clock is wrong: " + strings.Join(wrong, ", ") + ". Certificates and tokens may be refused. See timedatectl there, and give it a time server."
}
